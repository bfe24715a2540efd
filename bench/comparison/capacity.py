"""1,000,000 nodes on one server: memory, restarts, and writes during snapshots."""
import os
import re
import threading
import time

from .block import Block
from .client import Session
from .ensemble import OURS, Ensemble
from .generator import load_keys, run_load
from .process import StepFailed, run

NO_SNAPSHOTS = 'snapCount=1000000000'


class CapacityBlock(Block):
    rows = ('memory', 'restart', 'snapshot-1x1', 'snapshot-16x1')

    def run(self, setting, recorder):
        nodes = setting.scale(1_000_000, 20_000)
        with Ensemble(setting, recorder.side, 1) as ensemble:
            recorder.version = ensemble.version
            _, command = load_keys(setting, ensemble, nodes)
            time.sleep(setting.scale(10, 1))
            loaded = sum(ensemble.rss_kb()) / 1024
            if recorder.needs_any('memory', 'restart'):
                restarts = [restart(ensemble) for _ in range(2)]
                time.sleep(setting.scale(10, 1))
                restarted = sum(ensemble.rss_kb()) / 1024
                recorder.measure('restart', lambda: ({'first_read_ms': sum(restarts) / len(restarts), 'best_ms': min(restarts), 'worst_ms': max(restarts)},
                                                     'kill -9, start.sh, get until it succeeds'))
                recorder.measure('memory', lambda: ({
                    'rss_mb': loaded, 'rss_restarted_mb': restarted, 'live_bytes_per_node': live_heap(setting, ensemble, nodes)}, command))
            for row, clients in (('snapshot-1x1', 1), ('snapshot-16x1', 16)):
                recorder.measure(row, lambda clients=clients: snapshots(setting, ensemble, nodes, clients))


def restart(ensemble):
    """Kills the server with SIGKILL and restarts it. Returns the time from the start to the first successful read, in milliseconds."""
    ensemble.kill()
    os.sync()
    time.sleep(1)
    began = time.monotonic()
    ensemble.start(wait=False)
    while time.monotonic() < began + 150:
        try:
            session = Session(ensemble.hosts, reply_timeout=1)
            found = session.get('/b128/d0000/k0000000') == 0
            session.close()
            if found:
                return 1000 * (time.monotonic() - began)
        except OSError:
            pass
        time.sleep(0.002)
    raise StepFailed('no read succeeded for 150 s after the start')


def live_heap(setting, ensemble, nodes):
    """Returns the bytes of live objects per node, after a full garbage collection. Uses the class histogram for ZooKeeper, and a process that loaded the same tree for GrainKeeper."""
    if ensemble.side == OURS:
        out = run(['dotnet', setting.benchmarks, 'restart', '--nodes', nodes, '--bytes', 128, '--tail', 1000, '--runs', 1,
                   '--dir', os.path.join(ensemble.directory, 'live')], 240)
        found = re.search(r'(\d+) B a node', out)
        if not found:
            raise StepFailed(f'the restart benchmark printed no live heap: {out[-200:]}')
        return int(found[1])
    out = run(['jcmd', ensemble.pids[0], 'GC.class_histogram'], 120)
    total = re.search(r'^Total\s+\d+\s+(\d+)', out, re.MULTILINE)
    if not total:
        raise StepFailed(f'jcmd printed no total: {out[-200:]}')
    return int(total[1]) / nodes


class SnapshotWatch(threading.Thread):
    """Counts the snapshots that a server completes, by their names in its data directory."""

    def __init__(self, directory):
        super().__init__(daemon=True)
        self._directory, self._stopped = directory, threading.Event()
        self._before = self._names()
        self._seen = set()

    def _names(self):
        return {os.path.join(folder, f) for folder, _, files in os.walk(self._directory) for f in files if re.fullmatch(r'snapshot\.[0-9a-f]+', f)}

    def run(self):
        while not self._stopped.wait(0.1):
            self._seen |= self._names()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self._stopped.set()
        self.join()

    def count(self):
        return len(self._seen - self._before)


def snapshots(setting, ensemble, nodes, clients):
    """Compares the slowest write under the same load without snapshots and with continuous snapshots. The two starts differ only in snapCount."""
    kept = {}
    for name, every in (('without', NO_SNAPSHOTS), ('with', f'snapCount={setting.scale(1000 * clients, 200 * clients)}')):
        ensemble.kill()
        ensemble.start(lines=(every,))
        with SnapshotWatch(ensemble.data()) as watch:
            # The runtimes compile code and collect garbage during the first seconds.
            found, command = run_load(setting, ensemble, 'set', clients, 1, keys=nodes, warmup=setting.scale(8, 1), seconds=setting.scale(10, 1))
        kept.update({f'{name}_{k}': found[k] for k in ('max_us', 'p999_us', 'p50_us', 'ops_s')})
    kept['snapshots'] = watch.count()
    kept['longer_max_ms'] = max(0, kept['with_max_us'] - kept['without_max_us']) / 1000
    if not kept['snapshots']:
        raise StepFailed('no snapshot was completed during the run')
    return kept, f'start.sh … {NO_SNAPSHOTS} | {every}; ' + command
