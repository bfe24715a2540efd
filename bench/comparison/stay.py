"""Counts what unchanged ZooKeeper clients of the surviving servers notice of a change of the leader.

Each program in bench/writers has one session for each server, and prints a line for each event until its input ends:
SERVER NS ok BEGAN_NS VERSION, SERVER NS error BEGAN_NS, or SERVER NS disconnect. Times are those of CLOCK_MONOTONIC.
"""
import base64
import hashlib
import os
import secrets
import signal
import subprocess
import threading
import time
import urllib.request
from collections import Counter
from contextlib import ExitStack

from .block import Block
from .ensemble import OURS, Ensemble, is_running, server_facts
from .failures import find_leader
from .process import StepFailed, run
from .summary import median

JARS = ('curator-client', 'curator-framework', 'zookeeper', 'zookeeper-jute', 'guava', 'slf4j-api', 'slf4j-nop')
SERVERS = 3


class Writer:
    """A context manager for one client program. It collects the events of each session."""

    def __init__(self, name, command):
        self.name, self.events = name, [[] for _ in range(SERVERS)]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        threading.Thread(target=self._read, daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._process.kill()
        self._process.wait()

    def _read(self):
        for line in self._process.stdout:
            server, at, kind, *numbers = line.split()
            self.events[int(server)].append((int(at), kind, *map(int, numbers)))

    def has_written(self, server, since):
        """Whether the session's last event is a successful write that began after a time."""
        if self._process.poll() is not None:
            raise StepFailed(f'the writer of {self.name} has ended with {self._process.returncode}')
        last = self.events[server][-1:]
        return bool(last) and last[0][1] == 'ok' and last[0][2] > since


def writer_commands(setting):
    """Builds the client programs, and returns their commands by name."""
    source, program = os.path.join(setting.root, 'bench', 'writers'), os.path.join(setting.tools, 'writer')
    classes = ':'.join([setting.tools, *(f'/usr/share/java/{jar}.jar' for jar in JARS)])
    try:
        run(['gcc', '-O2', '-DTHREADED', '-o', program, f'{source}/writer.c', '-lzookeeper_mt', '-pthread'], 120)
        run(['javac', '-cp', classes, '-d', setting.tools, f'{source}/Writer.java'], 120)
        run(['/usr/bin/python3', '-c', 'import kazoo'], 60)
    except (StepFailed, OSError) as problem:
        raise StepFailed(f'install libzookeeper-mt-dev, libcurator-framework-java, default-jdk-headless and '
                         f'python3-kazoo: {problem}') from None
    return {
        'kazoo': ['/usr/bin/python3', f'{source}/writer.py'], 'c': [program],
        'curator': ['java', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-cp', classes, 'Writer']}


def wait_until(condition, what):
    end = time.monotonic() + 60
    while not condition():
        if time.monotonic() > end:
            raise StepFailed(f'waited 60 s for {what}')
        time.sleep(0.05)


def wait_for_writes(writers, servers):
    since = time.monotonic_ns()
    wait_until(lambda: all(w.has_written(s, since) for w in writers for s in servers), 'writes of all sessions')


def disturbance(events, since):
    """Returns a session's failed writes, disconnects and longest wait for a successful write in ms, after a time."""
    counts, longest, waiting, version = Counter(), 0, None, None
    for at, kind, *numbers in events:
        if kind != 'disconnect':
            waiting = waiting or numbers[0]
        if at > since:
            # A version that does not follow the last one shows a write that was lost or applied twice.
            counts['failed'] += kind == 'error' or kind == 'ok' and version is not None and numbers[1] != version + 1
            counts['disconnects'] += kind == 'disconnect'
            longest = max(longest, at - waiting) if kind == 'ok' else longest
        if kind != 'disconnect':
            waiting, version = (None, numbers[1]) if kind == 'ok' else (waiting, None)
    return counts, longest / 1e6


def transfer(ensemble, successor, password):
    """Does what gk move-leader does, without a process whose start would compete for the processors."""
    request = urllib.request.Request(
        f'http://127.0.0.1:{int(ensemble.env["ADMINBASE"]) + 1}/api/tree/leader?tree=root&server={successor + 1}', b'',
        {'Authorization': f'digest super:{password}', 'Content-Type': 'application/octet-stream'})
    try:
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10).close()
    except OSError as problem:
        raise StepFailed(f'the transfer failed: {problem}') from None


class StayBlock(Block):
    """One round of the block has all changes of the leader. --rounds sets their number."""
    rows = ('stay-kill', 'stay-transfer')

    def rounds(self, setting):
        return 1

    def run(self, setting, recorder):
        commands, password = writer_commands(setting), secrets.token_hex(16)
        digest = base64.b64encode(hashlib.sha1(f'super:{password}'.encode()).digest()).decode()
        os.sync()
        with ExitStack() as stack:
            ensemble = Ensemble(setting, recorder.side, SERVERS, env={'SUPER_DIGEST': f'super:{digest}'})
            recorder.version = stack.enter_context(ensemble).version
            hosts = ensemble.hosts.split(',')
            writers = [stack.enter_context(Writer(name, [*command, *hosts])) for name, command in commands.items()]
            for row in self.rows:
                recorder.measure(row, lambda: self._measure(setting, ensemble, writers, row == 'stay-kill', password))

    @staticmethod
    def _measure(setting, ensemble, writers, kills, password):
        counts, pauses = Counter(failed=0, disconnects=0), []
        # ZooKeeper cannot transfer its leadership. Its planned change is a stop of the leader.
        how = signal.SIGKILL if kills else None if ensemble.side == OURS else signal.SIGTERM
        # ZooKeeper's pauses last seconds, so ten of them suffice for a comparison.
        for _ in range(setting.rounds or setting.scale(50 if ensemble.side == OURS else 10, 2)):
            wait_for_writes(writers, range(SERVERS))
            time.sleep(2.1)  # A new server still compiles code, and the HTTP route caches the leader for 2 s.
            leader, since = find_leader(ensemble), time.monotonic_ns()
            survivors = [server for server in range(SERVERS) if server != leader or not how]
            if how:
                os.kill(ensemble.pids[leader], how)
            else:
                transfer(ensemble, (leader + 1) % SERVERS, password)
            time.sleep(0.3)
            others = [server + 1 for server in survivors if server != leader]
            wait_until(lambda: any(server_facts(ensemble.ask(s))[0] == 'leader' for s in others), 'another leader')
            wait_for_writes(writers, survivors)
            found = [disturbance(writer.events[server], since) for writer in writers for server in survivors]
            pauses.append(round(max(pause for _, pause in found), 1))
            for of_session, _ in found:
                counts.update(of_session)
            if how:
                wait_until(lambda: not is_running(ensemble.pids[leader]), 'the end of the old leader')
                ensemble.start()
        return {**counts, 'pause_ms': median(pauses), 'pauses_ms': sorted(pauses)}, (
            f'{len(pauses)} × {how.name if how else "transfer"}; kazoo, Curator and the C client on each server, '
            'each with a write every 20 ms')
