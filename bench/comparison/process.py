"""Runs child processes, and kills them after a timeout or an interruption."""
import contextlib
import os
import signal
import subprocess


class StepFailed(Exception):
    """A step of a measurement failed or timed out. The message names the step and the reason."""


@contextlib.contextmanager
def started(command):
    """Runs a command in the background, with pipes for its input and output."""
    with subprocess.Popen([str(c) for c in command], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as child:
        try:
            yield child
        finally:
            child.kill()


def run(command, timeout, env=None, check=True, accept=()):
    """Runs a command in its own process group and returns its standard output. Kills the whole group after a timeout or an interruption."""
    child = subprocess.Popen([str(c) for c in command], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                             start_new_session=True, env={**os.environ, **(env or {})})
    name = os.path.basename(str(command[0]))
    try:
        out, err = child.communicate(timeout=timeout)
    except BaseException as problem:
        try:
            os.killpg(child.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        child.communicate()
        if isinstance(problem, subprocess.TimeoutExpired):
            raise StepFailed(f'{name} took longer than {timeout:.0f} s: {" ".join(str(c) for c in command[1:])}') from None
        raise
    if check and child.returncode != 0 and child.returncode not in accept:
        raise StepFailed(f'{name} ended with {child.returncode}: {" ".join(str(c) for c in command[1:])}: {(err or out).strip()[-300:]}')
    return out
