"""The databases of a caller that cannot prepare, and the means to stop one of its commits."""
import contextlib
import random
import re
import socket
import sqlite3
import subprocess
import threading
import time

from harness import Postgres


class Moments:
    """A file "before" or "after" asks for a pause at the next COMMIT, which renames it, and waits until it is gone."""

    def __init__(self, folder):
        self.folder, self.paused = folder, folder / 'paused'

    def request(self, side):
        (self.folder / side).touch()

    def pause(self, side):
        """Returns whether this commit has paused."""
        try:
            (self.folder / side).rename(self.paused)
        except FileNotFoundError:
            return False
        while self.paused.exists():
            time.sleep(0.01)
        return True

    def resume(self):
        self.paused.unlink(missing_ok=True)


class Proxy:
    """Pauses the COMMIT of an order, or its answer. Then it delivers that late, or cuts the connection."""

    def __init__(self, port, target, moments):
        self.listener, self.target, self.moments = socket.create_server(('127.0.0.1', port)), target, moments
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            threading.Thread(target=self.serve, args=[self.listener.accept()[0]], daemon=True).start()

    def serve(self, client):
        has_order, is_committing = threading.Event(), threading.Event()

        def request(data):
            if b'insert into orders' in data:
                has_order.set()
            if not has_order.is_set() or not re.search(rb'COMMIT[;\0]', data):
                return False
            has_order.clear()
            is_committing.set()
            return self.moments.pause('before')

        def answer(data):
            if not is_committing.is_set() or b'COMMIT\0' not in data:
                return False
            is_committing.clear()
            return self.moments.pause('after')

        with client, contextlib.suppress(OSError), socket.create_connection(('127.0.0.1', self.target)) as server:
            answers = threading.Thread(target=self.copy, args=(server, client, answer), daemon=True)
            answers.start()
            self.copy(client, server, request)
            answers.join()

    @staticmethod
    def copy(source, target, pause):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while (data := source.recv(65536)) and not (pause(data) and random.random() < 0.5):
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)


class Sqlite:
    """The database runs in the processes that open its file, and the caller pauses its own commits."""
    processes, errors = ('silo1', 'caller'), sqlite3.Error

    def __init__(self, folder):
        self.file = folder / 'orders.db'
        self.connection_string = f'Data Source={self.file}'

    def sql(self, text):
        with contextlib.closing(sqlite3.connect(self.file, timeout=10, isolation_level=None)) as connection:
            return [str(row[0]) for row in connection.execute(text)]

    def is_locked(self):
        try:
            return bool(self.sql('begin exclusive'))
        except sqlite3.OperationalError:
            return True

    def crash(self):
        """The death of its processes is the crash."""

    def close(self):
        """No server runs."""


class StockPostgres:
    """PostgreSQL with its default settings, behind the proxy, and perhaps behind PgBouncer."""
    processes, errors = (), subprocess.CalledProcessError

    def __init__(self, folder, ports, moments, is_pooled):
        (folder := folder / 'orders').mkdir()
        self.server, self.pooler = Postgres(folder, ports['orders'], settings=''), None
        self.server.start()
        self.sql = self.server.sql
        self.connection_string = f'Host=127.0.0.1:{ports["proxy"]};Username=test;Database=postgres'
        if is_pooled:
            self.start_pooler(folder, ports['pooler'])
        Proxy(ports['proxy'], ports['pooler' if is_pooled else 'orders'], moments)

    def start_pooler(self, folder, port):
        (folder / 'pgbouncer.ini').write_text('\n'.join([
            '[databases]', f'postgres = host=127.0.0.1 port={self.server.port} user=test',
            '[pgbouncer]', 'listen_addr = 127.0.0.1', f'listen_port = {port}', 'unix_socket_dir =', 'auth_type = any',
            'pool_mode = transaction', 'server_round_robin = 1', 'server_login_retry = 1', 'logfile = pgbouncer.log']))
        self.pooler = subprocess.Popen(['/usr/sbin/pgbouncer', '-q', 'pgbouncer.ini'], cwd=folder,
                                       user=self.server.user)
        self.connection_string += ';No Reset On Close=true'

    def is_locked(self):
        return bool(self.sql("select pid from pg_stat_activity where state like 'idle in transaction%'"))

    def crash(self):
        self.server.stop()
        self.server.start()

    def close(self):
        if self.pooler:
            self.pooler.kill()
            self.pooler.wait()
        self.server.stop()
