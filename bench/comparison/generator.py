"""The load generator: one run, its figures, and the command that repeats it."""
import json
import os

from .process import StepFailed, run
from .rows import ETCD

KEYS = 10_000
WARM_UP = 40  # Seconds. After half of this time, three GrainKeeper servers on two processors are still compiling.


def call(setting, ensemble, arguments, timeout):
    """Runs loadgen once. Returns its JSON object, and the command without addresses and process IDs."""
    shown = [*(['--etcd'] if ensemble.side == ETCD else []), *(str(a) for a in arguments)]
    places = ['--hosts', ensemble.hosts, '--pids', ensemble.pid_list()]
    places += ['--tls', ensemble.certificate] if ensemble.certificate else []
    out = run([os.path.join(setting.tools, 'loadgen'), *places, *shown], timeout)
    try:
        found = json.loads(out)
    except ValueError:
        raise StepFailed(f'loadgen printed no result: {" ".join(shown)}: {out[-200:]}') from None
    return found, f'loadgen --hosts HOSTS --pids PIDS {"--tls FILE " if ensemble.certificate else ""}{" ".join(shown)}'


def load_keys(setting, ensemble, keys=KEYS, size=128, per_directory=100, prefix=None, timeout=400):
    """Creates the nodes that the other operations use. Existing ones stay as they are."""
    crowd = ('--clients', 16, '--pipeline', 32) if keys > per_directory else ('--clients', 1, '--pipeline', 200)
    return call(setting, ensemble, ['--op', 'load', '--keys', keys, '--size', size, '--per-directory', per_directory, *crowd, '--prefix', prefix or f'/b{size}'], timeout)


def run_load(setting, ensemble, op, clients, pipeline, *, seconds, warmup, size=128, keys=KEYS, prefix=None, extra=(), timeout=120):
    """Measures an operation. The nodes that it uses must exist."""
    # One thread of the generator is not enough for reads with many requests in flight.
    threads = 2 if clients * pipeline > 64 and op.partition(':')[0] in ('get', 'exists', 'ls', 'mixed') else 1
    found, command = call(setting, ensemble, [
        '--op', op, '--clients', clients, '--pipeline', pipeline, '--size', size, '--keys', keys, '--threads', threads,
        '--warmup', warmup, '--seconds', seconds, '--prefix', prefix or f'/b{size}', *extra], timeout)
    if not found['ops']:
        raise StepFailed(f'{op} {clients}x{pipeline}: no request succeeded: {found.get("errors", "")}')
    return found, command


def warm_up(setting, ensemble, seconds=None):
    """Warms up a server, so that the JIT compiler has optimized its hot code. The nodes must exist."""
    seconds = setting.scale(WARM_UP, 8) if seconds is None else seconds
    # Deleting the created nodes takes as long as creating them.
    for op, share in (('mixed:50', 1 / 3), ('create', 1 / 6), ('multi', 1 / 3)):
        run_load(setting, ensemble, op, 16, 32, warmup=0, seconds=round(seconds * share, 2), timeout=60 + 3 * seconds)
