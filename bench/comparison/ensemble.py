"""Servers of one side, started by start.sh."""
import os
import re
import shutil
import signal
import socket
import time

from .process import StepFailed, run
from .rows import ETCD, FLOOR, OURS, ZOOKEEPER

# Each side has its own ports: for clients, and 100 and 200 higher for the servers.
PORTS = {OURS: 0, ZOOKEEPER: 20, FLOOR: 40, ETCD: 60}


def _command_line(pid):
    try:
        with open(f'/proc/{pid}/cmdline', 'rb') as f:
            return f.read().replace(b'\0', b' ').decode(errors='replace')
    except OSError:
        return ''


def processes_under(directory):
    """Returns the processes with a command line that names a file in the directory, even if their pid files are missing."""
    mark = directory.rstrip('/') + '/'
    return [int(p) for p in os.listdir('/proc') if p.isdigit() and int(p) != os.getpid() and mark in _command_line(p)]


def is_running(pid):
    """Whether any thread of the process is running. The main thread may have exited while others still hold the sockets."""
    try:
        for task in os.listdir(f'/proc/{pid}/task'):
            with open(f'/proc/{pid}/task/{task}/stat') as f:
                if f.read().rpartition(')')[2].split()[0] not in 'ZX':
                    return True
    except OSError:
        return os.path.exists(f'/proc/{pid}/task')
    return False


def memory_kb(pid, field='VmRSS'):
    try:
        with open(f'/proc/{pid}/status') as f:
            for line in f:
                if line.startswith(field + ':'):
                    return int(line.split()[1])
    except OSError:
        pass
    return 0


def processor_seconds(pid):
    with open(f'/proc/{pid}/stat') as f:
        user, system = f.read().rpartition(')')[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf('SC_CLK_TCK')


class Ensemble:
    """A context manager that stops its servers and removes their data on exit, also after an error."""

    def __init__(self, setting, side, servers, tick=2000, lines=(), env=None, tls=False):
        self.side, self.servers, self.tick, self.lines = side, servers, tick, tuple(lines)
        self.script = os.path.join(setting.root, 'bench', 'start.sh')
        self.base = setting.base + PORTS[side]
        self.env = {'SERVER': side, 'ADMINBASE': str(self.base + 80), 'TLS': '1' if tls else '',
                    **({'GK_PROGRAM': setting.server} if setting.other else {}), **(env or {})}
        self.directory = os.path.join(setting.directory, f'{side}-{os.getpid()}-{time.monotonic_ns() % 1_000_000_000}')
        self.pids, self.hosts, self.version = [], '', ''
        self.certificate = os.path.join(self.directory, 'own.pem') if tls else None
        self.trust = os.path.join(self.directory, 'trust.pem') if tls else None

    def __enter__(self):
        os.makedirs(self.directory)
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_):
        self.close()

    def start(self, wait=True, lines=None, timeout=150):
        """Starts the servers that are down. New configuration lines apply only to those."""
        if lines is not None:
            self.lines = tuple(lines)
        out = run([self.script, self.servers, self.base, self.directory, self.tick, *self.lines], timeout, env={**self.env, 'NOWAIT': '' if wait else '1'})
        found = re.search(r'PIDS=(\S+) HOSTS=(\S+)', out)
        if not found:
            raise StepFailed(f'{self.script} printed no PIDS and HOSTS: {out[-200:]}')
        self.pids, self.hosts = [int(p) for p in found[1].split(',')], found[2]
        if wait and not self.version:
            self.version = self.ask(1).partition('\n')[0].partition(':')[2].strip() or 'unknown'

    def ask(self, server, word='srvr', timeout=2):
        """Returns a server's answer to a four-letter word; empty if it does not answer in time."""
        try:
            with socket.create_connection(('127.0.0.1', self.base + server - 1), timeout) as s:
                s.settimeout(timeout)
                s.sendall(word.encode())
                parts = []
                while part := s.recv(65536):
                    parts.append(part)
                return b''.join(parts).decode(errors='replace')
        except OSError:
            return ''

    def rss_kb(self):
        return [memory_kb(p) for p in self.pids]

    def pid_list(self):
        return ','.join(str(p) for p in self.pids)

    def data(self, server=1):
        return os.path.join(self.directory, str(server), 'data')

    def kill(self):
        """Kills all servers to simulate a crash, and keeps their data."""
        self._end(signal.SIGKILL)
        for i in range(1, self.servers + 1):
            pid_file = os.path.join(self.directory, str(i), 'pid')
            if os.path.exists(pid_file):
                os.remove(pid_file)

    def _end(self, how):
        left = set(processes_under(self.directory))
        self._signal(left, how)
        deadline = time.monotonic() + 15
        # An exiting process loses its command line before it closes its sockets, so the wait uses its process id.
        while left := {p for p in left if is_running(p)} | set(processes_under(self.directory)):
            if time.monotonic() > deadline:
                self._signal(left, signal.SIGKILL)
            time.sleep(0.02)

    @staticmethod
    def _signal(pids, how):
        for pid in pids:
            for number in (how, signal.SIGCONT):  # A stopped process handles a signal only after SIGCONT.
                try:
                    os.kill(pid, number)
                except ProcessLookupError:
                    pass

    def close(self):
        self._end(signal.SIGKILL)
        shutil.rmtree(self.directory, ignore_errors=True)


def server_facts(text):
    """Parses mode and epoch from GrainKeeper's or ZooKeeper's answer to srvr."""
    facts = dict(line.split(': ', 1) for line in text.splitlines() if ': ' in line)
    return facts.get('Mode'), (int(facts['Zxid'], 16) >> 32 if 'Zxid' in facts else None)
