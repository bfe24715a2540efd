"""Measures failover when the leader is killed or suspended under writes, and checks that load alone causes no election."""
import os
import signal
import threading
import time

from .block import Block
from .client import Session, SessionExpired
from .ensemble import OURS, Ensemble, server_facts
from .flusher import longest_within, stalls_beside
from .generator import load_keys, run_load
from .process import StepFailed, started

WRITERS, RATE = 8, 50  # sessions, and writes/s of each
TIMEOUT_MS = 10_000


class Writer(threading.Thread):
    """Creates nodes at a steady rate, and records which were acknowledged and when. After a failure it resumes its session on another server."""

    def __init__(self, hosts, number, end):
        super().__init__(daemon=True)
        self._hosts, self._turn, self._end, self._path = hosts, number, end, f'/failure-{time.time_ns()}-{number}-'
        self._session = self._previous = None
        self.acknowledged, self.times, self.expired = [], [], 0

    def run(self):
        at = time.monotonic() + self._turn / RATE / WRITERS
        for number in range(1_000_000):
            time.sleep(max(0, at - time.monotonic()))
            at = max(at + 1 / RATE, time.monotonic())
            while not self._session and time.monotonic() < self._end:
                self._connect()
            if time.monotonic() >= self._end:
                break
            path = f'{self._path}{number}'
            try:
                if self._session.create(path) == 0:
                    self.times.append(time.time())
                    self.acknowledged.append(path)
            except OSError:  # It is unknown whether the node exists.
                self._session.close()
                self._previous, self._session = self._session, None

    def _connect(self):
        try:
            self._session = Session(self._hosts[self._turn % len(self._hosts)], TIMEOUT_MS, TIMEOUT_MS / 3000, self._previous)
        except SessionExpired:
            self._previous = None
            self.expired += 1
        except OSError:
            time.sleep(0.01)
        self._turn += 1


def lost(hosts, paths):
    """The number of acknowledged nodes that are missing."""
    end = time.monotonic() + 60
    while True:
        for host in hosts:
            try:
                session = Session(host, reply_timeout=10)
                if session.sync() == 0:
                    missing = sum(session.exists(path) != 0 for path in paths)
                    session.close()
                    return missing
            except OSError:
                pass
        if time.monotonic() > end:
            raise StepFailed('after the failure no server answered for 60 s')
        time.sleep(0.1)


def find_leader(ensemble):
    """The index of the server that leads."""
    leader = next((i for i in range(ensemble.servers) if server_facts(ensemble.ask(i + 1))[0] == 'leader'), None)
    if leader is None:
        raise StepFailed('no server is the leader')
    return leader


def fail_leader(ensemble, how, seconds):
    """Sends the leader a signal under load, and returns the longest time without an acknowledged write."""
    time.sleep(1.5)
    hosts = ensemble.hosts.split(',')
    end = time.monotonic() + seconds
    writers = [Writer(hosts, i, end) for i in range(WRITERS)]
    with stalls_beside(started, ensemble.directory) as stalls:
        for writer in writers:
            writer.start()
        time.sleep(3)
        leader = find_leader(ensemble)
        failed = time.time()
        os.kill(ensemble.pids[leader], how)
        for writer in writers:
            writer.join()
    if how == signal.SIGSTOP:
        os.kill(ensemble.pids[leader], signal.SIGCONT)
    times = sorted(t for writer in writers for t in writer.times)
    if not times or times[-1] < failed + 0.5:
        raise StepFailed('no write was acknowledged after the failure')
    gaps = sorted(((b - a, a) for a, b in zip(times, times[1:])), reverse=True)
    gap, before = next(((g, a) for g, a in gaps if a - 0.05 <= failed <= a + g + 0.05), (0, failed))
    other, began = next(((g, a) for g, a in gaps if a != before), (0, failed))
    stall = longest_within(stalls, began, began + other)
    if other - stall > gap:
        raise StepFailed(f'the longest gap, {1000 * other:.0f} ms, was not that of the failure: it began at '
                         f'{began - failed:+.1f} s, and the machine stalled for {1000 * stall:.0f} ms of it')
    paths = [path for writer in writers for path in writer.acknowledged]
    return {'gap_ms': round(1000 * gap), 'acked': len(paths), 'lost_acked': lost(hosts, paths),
            'expired': sum(writer.expired for writer in writers),
            'other_gap': {'ms': round(1000 * other), 'at_s': round(began - failed, 1), 'stall_ms': round(1000 * stall)}}


class FailoverBlock(Block):
    def __init__(self, row, how):
        self.rows, self._how = (row,), getattr(signal, how)

    def run(self, setting, recorder):
        os.sync()  # The removal of the previous row's data can stall flushes.
        with Ensemble(setting, recorder.side, 3) as ensemble:
            recorder.version = ensemble.version
            recorder.measure(self.rows[0], lambda: self._measure(setting, ensemble))

    def _measure(self, setting, ensemble):
        kill, ours = self._how == signal.SIGKILL, ensemble.side == OURS
        # ZooKeeper needs twenty seconds to detect a suspended leader.
        seconds = setting.scale(8, 6) if kill else setting.scale(14 if ours else 35, 10 if ours else 30)
        failures = []
        for number in range(setting.scale(4 if kill else 3 if ours else 1, 1)):
            if number and not kill:  # After a suspended leader, the next round starts new servers.
                ensemble.close()
                os.makedirs(ensemble.directory)
            if number:
                ensemble.start()
            failures.append(fail_leader(ensemble, self._how, seconds))
        gaps = sorted(f['gap_ms'] for f in failures)
        return {
            'longest_gap_ms': gaps[len(gaps) // 2] if kill else gaps[-1], 'gaps_ms': gaps, **{k: sum(f[k] for f in failures) for k in ('acked', 'lost_acked', 'expired')},
            'other_gaps': [f['other_gap'] for f in failures],
        }, f'{WRITERS} sessions with {RATE} creates/s each, {self._how.name} of the leader after 3 of {seconds} s'


class Witness(threading.Thread):
    """Polls the state of all servers once a second, and records every change of the epoch or the leader."""

    def __init__(self, ensemble):
        super().__init__(daemon=True)
        self._ensemble, self._stopped = ensemble, threading.Event()
        self.events, self.polls, self.silent = [], 0, 0
        self._known, self._epochs = {}, set()

    def run(self):
        while not self._stopped.wait(1):
            self.look()

    def look(self):
        for server in range(1, self._ensemble.servers + 1):
            self.polls += 1
            facts = server_facts(self._ensemble.ask(server, timeout=5))
            if facts[0] is None:
                self.silent += 1
                continue
            self._epochs.add(facts[1])
            if self._known.setdefault(server, facts) != facts:
                self.events.append(f'{time.strftime("%H:%M:%S")} server {server}: {self._known[server]} to {facts}')
                self._known[server] = facts

    def elections(self):
        epochs = self._epochs - {None}
        return max(max(epochs, default=0) - min(epochs, default=0), min(1, len(self.events)))

    def stop(self):
        self._stopped.set()
        self.join()


class SteadyBlock(Block):
    """Full load without a failure."""
    rows = ('steady',)
    sides = (OURS,)

    def rounds(self, setting):
        return 1

    def run(self, setting, recorder):
        with Ensemble(setting, recorder.side, 3) as ensemble:
            recorder.version = ensemble.version
            recorder.measure('steady', lambda: self._measure(setting, ensemble))

    @staticmethod
    def _measure(setting, ensemble):
        parts, part = setting.scale(setting.steady_minutes, 3), setting.scale(60, 2)
        kinds = (('set', 128), ('mixed:50', 128), ('multi', 128), ('ephemeral', 128), ('set', 4096))
        for size in (128, 4096):
            load_keys(setting, ensemble, size=size)
        witness = Witness(ensemble)
        witness.look()
        witness.start()
        requests, errors = 0, {}
        try:
            for i in range(parts):
                op, size = kinds[i % len(kinds)]
                found, _ = run_load(setting, ensemble, op, 16, 32, size=size, warmup=0, seconds=part, timeout=part + 90)
                requests += found['ops']
                for code, count in found.get('errors', {}).items():
                    errors[code] = errors.get(code, 0) + count
        finally:
            witness.stop()
        witness.look()
        return {
            'elections': witness.elections(), 'events': witness.events[:20], 'ops_s': requests / parts / part, 'polls': witness.polls, 'silent_polls': witness.silent,
            **({'errors': errors} if errors else {}),
        }, f'loadgen --clients 16 --pipeline 32, {parts} × {part} s: ' + ', '.join(f'{op} of {size} B' for op, size in kinds)
