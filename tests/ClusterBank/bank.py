"""The processes of the bank: three servers, PostgreSQL, silos and a caller."""
import collections
import http.client
import json
import os
import pathlib
import secrets
import signal
import socket
import subprocess
import time

from harness import Postgres, free_ports

ROOT = pathlib.Path(__file__).resolve().parents[2]
BANK = os.environ.get('GK_BANK', ROOT / 'tests/ClusterBank/bin/Release/net10.0/GrainKeeper.ClusterBank')
SERVER = os.environ.get('GK_PROGRAM', ROOT / 'src/Silo/bin/Release/net10.0/GrainKeeper.Silo')
GK = os.environ.get('GK', ROOT / 'src/Console/bin/Release/net10.0/gk')
SERVERS, SILOS = ('server1', 'server2', 'server3'), ('silo1', 'silo2', 'silo3')


class Bank:
    may_end = 'silo', 'caller'

    def __init__(self, folder, earlier=None):
        ports = free_ports()
        self.folder, self.processes, self.ports = folder, {}, collections.defaultdict(lambda: next(ports))
        self.servers, self.secret = ','.join(f'127.0.0.1:{self.ports[s]}' for s in SERVERS), secrets.token_hex(24)
        self.database = Postgres(folder, self.ports['sql'])
        self.sql = self.database.sql
        self.earlier, self.old = earlier, {*SILOS, 'caller'} if earlier else set()

    def gk(self, *arguments):
        return subprocess.check_output([GK, '--server', self.servers, '--timeout', '120', *arguments], text=True)

    def open(self):
        self.database.start()
        self.sql('create table transfers (id text primary key); '
                 'create table totals (account text primary key, amount bigint); '
                 'create table days (account text, day bigint); create index on days (account, day); '
                 'create table decisions (id text, account text, exclusive bool, ticket bigint, readers bigint); '
                 'create table states (key text primary key, version bigint, data bytea)')
        self.start(*SERVERS)
        self.gk('create', '/receipts')
        self.start(*SILOS)
        self.start('caller')

    def close(self):
        for name in list(self.processes):
            self.end(name, signal.SIGKILL)
        self.database.stop()

    def command(self, name):
        ports = self.ports
        if name.startswith('server'):
            ensemble = SERVERS if name in SERVERS else [name]
            settings = [f'dataDir={self.folder}/{name}', f'secret={self.secret}', 'admin.enableServer=false', *(
                f'server.{s[-1]}=127.0.0.1:{ports[s, 1]}:{ports[s, 2]};127.0.0.1:{ports[s]}' for s in ensemble)]
            return [SERVER, 'serve', '--id', name[-1], *(word for setting in settings for word in ('--set', setting))]
        return [self.earlier if name in self.old else BANK,
                f'--urls=http://127.0.0.1:{ports[name]}', f'--GrainKeeper:Servers={self.servers}',
                '--GrainKeeper:SessionTimeout=10s', '--GrainKeeper:ConnectTimeout=180s',
                '--Logging:LogLevel:Default=Warning', '--hostBuilder:reloadConfigOnChange=false',
                f'--postgres={self.database.connection_string}',
                *([f'--port={ports[name, 1]}', f'--gateway={ports[name, 2]}'] if name.startswith('silo') else [])]

    def launch(self, name):
        with open(self.folder / f'{name}.log', 'a') as log:
            self.processes[name] = subprocess.Popen(self.command(name), cwd=self.folder, stdout=log, stderr=log)

    def start(self, *names):
        for name in names:
            self.launch(name)
        self.wait_for(f'start of {names}', lambda: all(map(self.is_ready, self.processes)))

    def is_ready(self, name):
        return 'Mode:' in self.status(name) if name.startswith('server') else self.get(name, '')

    def leader(self):
        return self.wait_for('leader', lambda: [s for s in SERVERS if 'Mode: leader' in self.status(s)])[0]

    def end(self, name, number):
        self.processes[name].send_signal(number)
        self.processes[name].wait(120)
        del self.processes[name]

    def wait_for(self, what, find):
        """Restarts the silos that Orleans ends because they were declared dead."""
        until = time.monotonic() + 180
        while not (found := find()):
            assert time.monotonic() < until, f'no {what} within 180 s'
            for name in [name for name, process in self.processes.items() if process.poll() is not None]:
                assert name.startswith(self.may_end), f'{name} has ended by itself'
                self.launch(name)
            time.sleep(0.5)
        return found

    def status(self, server):
        try:
            with socket.create_connection(('127.0.0.1', self.ports[server]), 30) as connection:
                connection.sendall(b'srvr')
                return connection.makefile().read()
        except OSError:
            return ''

    def get(self, name, path):
        connection = http.client.HTTPConnection('127.0.0.1', self.ports[name], timeout=30)
        try:
            connection.request('GET', '/' + path)
            response = connection.getresponse()
            return json.load(response) if response.status == 200 else None
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def transfers(self, process='*'):
        """Returns the kind, accounts and amount of each transfer, and the outcomes that callers have received."""
        lines = [line.split() for file in self.folder.glob(f'{process}.transfers')
                 for line in file.read_text().split('\n')[:-1]]
        return {w[0]: w[2:] for w in lines if w[1] == 'begun'}, {w[0]: w[1] for w in lines if w[1] != 'begun'}

    def commits(self):
        begun, outcomes = self.transfers()
        return sum(begun[key][0] == 'enlisted' and outcome == 'Committed' for key, outcome in outcomes.items())

    def is_quiet(self):
        logs = [self.transfers(process.pid) for process in self.processes.values()]
        return all(len(begun) == len(ended) for begun, ended in logs) and not self.sql('table pg_prepared_xacts')
