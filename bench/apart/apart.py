"""Shared code of the scripts in this directory: the network of relay.c, servers in its namespaces, and kazoo clients."""
import atexit
import contextlib
import ctypes
import http.client
import logging
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

HERE = pathlib.Path(__file__).resolve().parent
PROGRAM = pathlib.Path(os.environ.get('GK_PROGRAM', HERE.parents[1] / 'src/Silo/bin/Release/net10.0/GrainKeeper.Silo'))
GK = HERE.parents[1] / 'src/Console/bin/Release/net10.0/gk'
CLIENT, SILO, GATEWAY, ADMIN = 2181, 2888, 3888, 8080
TIMEOUT = 60  # seconds


class Network:
    """Namespaces 1, 2, … with the addresses 10.77.0.1, 10.77.0.2, … The script enters the last one."""

    def __init__(self, count, folder):
        self.count, self.folder, self.relay, self.control = count, folder, None, None

    def __enter__(self):
        subprocess.run(['cc', '-O2', '-o', self.folder / 'relay', HERE / 'relay.c'], check=True)
        self.relay = subprocess.Popen([self.folder / 'relay', str(self.count - 1), self.folder / 'network'], stdout=subprocess.PIPE)
        try:
            if not self.relay.stdout.readline():
                sys.exit('the relay does not start: it needs root and /dev/net/tun')
            self.control = open(self.folder / 'network', 'w')
            self.enter(self.count)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.relay.terminate()
        self.relay.wait()

    def command(self, *words):
        print(*words, file=self.control, flush=True)

    @staticmethod
    def enter(number):
        with open(f'/run/netns/apart{number}') as namespace:
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), 0):
                sys.exit(f'cannot enter the network namespace {number}')

    @contextlib.contextmanager
    def inside(self, number):
        """Threads and processes that this thread starts in the block stay in that namespace."""
        self.enter(number)
        try:
            yield
        finally:
            self.enter(self.count)


class Server:
    """A server process in the namespace with its number."""

    def __init__(self, number, server_id, folder, lines):
        self.number, self.id, self.folder, self.process, self.program, self.before_start = number, server_id, folder / str(number), None, PROGRAM, None
        self.folder.mkdir()
        (self.folder / 'zoo.cfg').write_text('\n'.join([f'dataDir={self.folder}/data', f'admin.serverPort={ADMIN}', f'admin.serverAddress={self.address}', 'maxClientCnxns=0', *lines]))

    @property
    def address(self):
        return f'10.77.0.{self.number}'

    def start(self):
        with open(self.folder / 'log', 'a') as log:
            self.process = subprocess.Popen(
                ['nsenter', f'--net=/run/netns/apart{self.number}', self.program, 'serve', '--id', str(self.id), '--config', self.folder / 'zoo.cfg'], stdout=log, stderr=log, preexec_fn=self.before_start)

    def kill(self):
        if self.process.poll() is not None:
            sys.exit(f'server {self.number} has ended with {self.process.returncode}: see {self.folder}/log')
        self.end()

    def end(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def get(self, path):
        """Returns the status and text of a response from the admin port; status 0 if the server does not respond."""
        try:
            with contextlib.closing(http.client.HTTPConnection(self.address, ADMIN, timeout=2)) as connection:
                connection.request('GET', path)
                response = connection.getresponse()
                return response.status, response.read().decode()
        except (OSError, http.client.HTTPException):
            return 0, ''

    def serves(self):
        return self.get('/readyz')[0] == 200


class Writer(threading.Thread):
    """Creates numbered nodes, one at a time. A create with an unknown outcome is not counted."""

    def __init__(self, name, client, pause=0.002):
        super().__init__(daemon=True)
        self.client, self.parent, self.pause, self.is_stopping, self.last, self.longest = client, f'/{name}', pause, False, time.monotonic(), 0
        self.acknowledged = {}  # The name of each node, and the wall clock at its acknowledgement.
        self.client.create(self.parent)

    def run(self):
        from kazoo.exceptions import KazooException
        number = 0
        while not self.is_stopping:
            number += 1
            try:
                self.client.create(f'{self.parent}/{number}', b'x' * 100)
            except (KazooException, self.client.handler.timeout_exception):
                continue
            self.acknowledged[str(number)] = time.time()
            now = time.monotonic()
            self.longest, self.last = max(self.longest, now - self.last), now
            time.sleep(self.pause)


def until(condition, what):
    """Returns the seconds until the condition holds. Exits if that takes too long."""
    begun = time.monotonic()
    while not condition():
        if time.monotonic() - begun > TIMEOUT:
            sys.exit(f'after {TIMEOUT} s: {what}')
        time.sleep(0.02)
    return time.monotonic() - begun


def connect(hosts, **options):
    from kazoo.client import KazooClient
    client = KazooClient(hosts=hosts, timeout=10, connection_retry={'max_tries': -1, 'delay': 0.05, 'max_delay': 0.5}, **options)
    client.start(TIMEOUT)
    atexit.unregister(client.handler.stop)  # After a failure, this exit handler would wait forever for a watch that waits for the servers.
    return client


def fill(hosts, parent, nodes):
    """Creates nodes with 1 KB of data."""
    if nodes:
        client = connect(hosts)
        for folder in range(0, nodes, 1000):
            client.ensure_path(f'{parent}/{folder}')
            for created in [client.create_async(f'{parent}/{folder}/{n}', os.urandom(1000)) for n in range(min(1000, nodes - folder))]:
                created.get(TIMEOUT)
        client.stop()


def write_secret(path):
    path.write_text(os.urandom(32).hex())
    path.chmod(0o600)


def run_alone(parser, run):
    """Calls run(options, folder) with a temporary folder, which is kept after a failure. Returns its exit code."""
    parser.add_argument('--keep', action='store_true', help='keep the directory with data and logs')
    options = parser.parse_args()
    logging.disable()  # Clients report each lost connection.
    if 'APART_ALONE' not in os.environ:
        # A separate mount namespace protects the network namespaces of other running instances of relay.c.
        os.execvpe('unshare', ['unshare', '--mount', sys.executable, *sys.argv], {**os.environ, 'APART_ALONE': '1'})
    signal.signal(signal.SIGTERM, lambda *_: sys.exit('terminated'))
    folder, code = pathlib.Path(tempfile.mkdtemp(prefix=f'{parser.prog}-')), 1
    try:
        code = run(options, folder)
        return code
    finally:
        if code or options.keep:
            print(f'data and logs are in {folder}', file=sys.stderr)
        else:
            shutil.rmtree(folder)
