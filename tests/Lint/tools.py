"""Finds the checkers in their pinned versions, or installs them in artifacts/lint."""
import shutil
import subprocess
from pathlib import Path

HERE = Path(__file__).resolve().parent
INSTALLED = HERE.parent.parent / 'artifacts' / 'lint'
PINNED = {'ruff': '0.16.9', 'mypy': '2.3.0'}
SECONDS = 600


class Failed(Exception):
    """A program is missing, or has failed. The message is for the user."""


def run(*command: str | Path) -> str:
    """Returns the standard output of a command that succeeds."""
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=SECONDS)
    except subprocess.TimeoutExpired:
        raise Failed(f'{command[0]} took longer than {SECONDS} s. Run tests/Lint/run again.') from None
    except OSError as problem:
        raise Failed(f'{command[0]} cannot be started: {problem}') from None
    if done.returncode != 0:
        raise Failed((done.stdout + done.stderr).strip() or f'{command[0]} ended with {done.returncode}.')
    return done.stdout


def _is_pinned(name: str, program: str | Path) -> bool:
    try:
        return run(program, '--version').split()[1:2] == [PINNED[name]]
    except Failed:
        return False


def python_tool(name: str) -> str | Path:
    """Returns Ruff or mypy. Another version would have other findings, so it is not used."""
    folder = INSTALLED / 'conda'
    installed = folder / 'bin' / name
    for program in (name, installed):
        if _is_pinned(name, program):
            return program

    remedy = f'Put {name} {PINNED[name]} on PATH (pipx install {name}=={PINNED[name]})'
    if not shutil.which('micromamba'):
        raise Failed(f'{name} is missing, or has another version. {remedy}, or micromamba, which then installs it.')
    shutil.rmtree(folder, ignore_errors=True)
    try:
        run('micromamba', 'create', '--yes', '--quiet', '--prefix', folder, '--override-channels',
            '--channel', 'conda-forge', 'python=3.11', *(f'{tool}=={version}' for tool, version in PINNED.items()))
    except Failed as problem:
        raise Failed(f'{problem}\nmicromamba could not install {name}. {remedy}.') from None
    return installed


def node_folder() -> Path:
    """Returns a folder with the packages of the lock file, and with copies of the scripts that import them."""
    remedy = 'ESLint and TypeScript need npm, and Node.js 20.19, 22.13, or 24 and later, on PATH.'
    if not (shutil.which('node') and shutil.which('npm')):
        raise Failed(f'node or npm is missing. {remedy}')

    folder = INSTALLED / 'npm'
    folder.mkdir(parents=True, exist_ok=True)
    for name in ('.npmrc', 'package.json', 'package-lock.json', 'eslint.config.mjs', 'types.mjs'):
        shutil.copy(HERE / name, folder)
    wanted = (HERE / 'package.json').read_bytes() + (HERE / 'package-lock.json').read_bytes()
    stamp = folder / 'node_modules' / '.installed'
    if not stamp.exists() or stamp.read_bytes() != wanted:
        try:
            run('npm', 'ci', '--prefix', folder, '--include=dev', '--no-audit', '--no-fund')
        except Failed as problem:
            raise Failed(f'{problem}\nnpm could not install the packages. {remedy}') from None
        stamp.write_bytes(wanted)
    return folder
