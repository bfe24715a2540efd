"""Large trees and many clients."""
import os
import re
import resource
import shutil
import signal
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

from .block import Block, in_turn
from .capacity import NO_SNAPSHOTS
from .ensemble import OURS, Ensemble
from .failures import TIMEOUT_MS, find_leader
from .generator import call, load_keys, run_load
from .process import StepFailed, run
from .summary import median

SPARE_FILES = 2_000  # File descriptors that a process needs besides those of its connections.


class ManySessionsBlock(Block):
    """50,000 sessions connect. Then the leader dies, and all of them reconnect."""
    rows = ('reconnect',)

    def run(self, setting, recorder):
        sessions = setting.scale(50_000, 300)
        per_process = resource.getrlimit(resource.RLIMIT_NOFILE)[1] - SPARE_FILES
        # Many systems limit a process to 20,000 open files. Two servers then cannot hold all connections, so four are started, of which three survive.
        with Ensemble(setting, recorder.side, 3 if sessions <= 2 * per_process else 4) as ensemble:
            recorder.version = ensemble.version
            recorder.measure('reconnect', lambda: self._measure(setting, ensemble, sessions, generators=-(-sessions // per_process)))

    @staticmethod
    def _measure(setting, ensemble, sessions, generators):
        each = -(-sessions // generators)
        leader = ensemble.pids[find_leader(ensemble)]
        time.sleep(setting.scale(10, 0.5))  # The runtimes are still compiling startup code, which uses several megabytes.
        before, began = sum(ensemble.rss_kb()), time.monotonic()
        # A second wave of expired sessions would occur within five session timeouts.
        arguments = ['--op', 'reconnect', '--clients', each, '--timeout', TIMEOUT_MS, '--hold', setting.scale(5 * TIMEOUT_MS // 1000, 4)]
        with ThreadPoolExecutor(generators) as pool, ExitStack() as stack:
            stack.callback(ensemble.kill)  # After an interruption, the generators exit only when the servers have stopped.
            running = [pool.submit(call, setting, ensemble, arguments, 150) for _ in range(generators)]
            while not any(r.done() for r in running) and connections(ensemble) < each * generators:
                time.sleep(0.2)
            connecting = time.monotonic() - began
            time.sleep(setting.scale(5, 1))
            held = sum(ensemble.rss_kb())
            os.kill(leader, signal.SIGKILL)
            parts, commands = zip(*(r.result() for r in running))
        if missing := sum(part['missing'] for part in parts):
            raise StepFailed(f'{missing} sessions are still not connected')
        return {
            'sessions_s': each * generators / connecting, 'bytes_per_session': (held - before) * 1024 / each / generators, 'servers': ensemble.servers,
            'back_ms': max(part['back_ms'] for part in parts), **{k: sum(part[k] for part in parts) for k in ('expired', 'attempts')},
        }, f'{generators} × {commands[0]}, then SIGKILL of the leader'


def connections(ensemble):
    """The number of connections that all servers have, without those of this query."""
    counts = (re.search(r'^Connections: (\d+)', ensemble.ask(server), re.MULTILINE) for server in range(1, ensemble.servers + 1))
    return sum(int(count[1]) - 1 for count in counts if count)


class LargeTreeBlock(Block):
    """Measures the restart of one server with a large tree, and its throughput during a snapshot. ZooKeeper is not measured: it would need a heap of 5 GB for 10,000,000 nodes."""
    sides = (OURS,)

    def __init__(self, millions, has_snapshot_row):
        self._millions = millions
        self.rows = (f'restart-{millions}m', f'snapshot-{millions}m')[:2 if has_snapshot_row else 1]

    def rounds(self, setting):
        return 1

    def run(self, setting, recorder):
        nodes = self._millions * setting.scale(1_000_000, 50_000)
        # The benchmark holds a copy of the tree too.
        if nodes * 600 > os.sysconf('SC_PHYS_PAGES') * os.sysconf('SC_PAGE_SIZE'):
            raise StepFailed(f'{nodes:,} nodes need {nodes * 600 >> 30} GiB of memory')
        recorder.measure(self.rows[0], lambda: restart_time(setting, nodes))
        for row in self.rows[1:]:
            recorder.measure(row, lambda: snapshot_cost(setting, nodes))


def restart_time(setting, nodes):
    arguments = ['restart', '--nodes', nodes, '--runs', setting.scale(3, 1)]
    with tempfile.TemporaryDirectory(dir=setting.directory) as directory:
        out = run(['dotnet', setting.benchmarks, *arguments, '--dir', directory], 1_800)
    found = re.search(r'median: ([\d.]+) s .*, (\d+) MB resident', out)
    if not found:
        raise StepFailed(f'the restart benchmark printed no median: {out[-200:]}')
    return {'first_read_ms': 1000 * float(found[1]), 'rss_mb': int(found[2])}, 'bench ' + ' '.join(map(str, arguments))


def snapshot_cost(setting, nodes):
    """Puts two servers with the same tree under load in turn, and suspends the idle one. Both have enough log for a snapshot, but only one writes it."""
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(dir=setting.directory))
        run(['dotnet', setting.benchmarks, 'restart', '--nodes', nodes, '--tail', nodes, '--runs', 0, '--dir', directory], 1_800)
        servers = []
        for number, lines in enumerate(([NO_SNAPSHOTS], [])):
            server = Ensemble(setting, OURS, 1, lines=lines)
            server.base += number
            server.env['ADMINBASE'] = str(server.base + 80)
            stack.callback(server.close)
            os.makedirs(os.path.dirname(server.data()))
            (shutil.move if servers else shutil.copytree)(os.path.join(directory, 'data'), server.data())
            os.sync()
            server.start()
            load_keys(setting, server)
            run_load(setting, server, 'set', 16, 1, warmup=0, seconds=setting.scale(15, 1))
            os.kill(server.pids[0], signal.SIGSTOP)
            servers.append(server)
        rounds = []
        for number in range(setting.scale(40, 2)):
            found = {}
            for server in in_turn(servers, number):
                with resumed(server):
                    found[server], command = run_load(setting, server, 'set', 16, 1, warmup=0.3, seconds=0.7)
            rounds.append([found[server] for server in servers])
        if not setting.quick and not os.path.exists(os.path.join(servers[1].data(), 'trees', 'root', 'snapshot.tmp')):
            raise StepFailed('no snapshot was in progress at the end')
    return {
        'slower_percent': max(0, 100 * (1 - median([during['ops_s'] / without['ops_s'] for without, during in rounds]))),
        **{f'{name}_{k}': median([pair[i][k] for pair in rounds]) for i, name in enumerate(('without', 'with')) for k in ('ops_s', 'p99_us')},
    }, f'{len(rounds)} × {command}'


@contextmanager
def resumed(server):
    os.kill(server.pids[0], signal.SIGCONT)
    try:
        yield
    finally:
        os.kill(server.pids[0], signal.SIGSTOP)
