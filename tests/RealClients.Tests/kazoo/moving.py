"""Clients that must notice nothing but a pause while their ensemble is replaced by another one.

  moving.py HOSTS [SECONDS]    SECONDS is the session timeout

A holder keeps a lock, for which a contender waits. A writer counts: each number is written in a transaction, together with a
node of its own. If the writer loses its connection, it reads what has become of the transaction. After the line "stop" on
standard input, the program checks everything and prints "ok" and its figures, or "FAILED" with the reason.
The line "sessions" checks all sessions, and opens another one.
"""
import logging
import os
import sys
import threading
import time

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, OperationTimeoutError, SessionMovedError
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.retry import KazooRetry

ROOT = '/moving'
INTERRUPTED = (ConnectionLoss, OperationTimeoutError, SessionMovedError, KazooTimeoutError)


class Moving:
    def __init__(self, hosts, timeout):
        self.hosts, self.timeout = hosts, timeout
        self.problem = None
        self.stopping = threading.Event()
        self.clients = [self.connect() for _ in range(3)]
        self.holder, self.contender, self.writer = self.clients
        self.holder.create(ROOT + '/writes', b'0', makepath=True)
        self.sessions = [c.client_id[0] for c in self.clients]
        self.lock = self.holder.Lock(ROOT + '/lock', 'holder')
        self.lock.acquire()
        self.lock_path = ROOT + '/lock/' + self.lock.node
        self.lock_stat = self.holder.exists(self.lock_path)
        self.released = threading.Event()
        self.seen = 0
        self.contender.DataWatch(ROOT + '/writes')(self.see)
        self.written, self.pause, self.longest_at = 0, 0.0, 0.0
        self.threads = [threading.Thread(target=self.guard, args=(f,), daemon=True) for f in (self.contend, self.write)]
        for thread in self.threads:
            thread.start()

    def connect(self):
        # Two ensembles are in the list, and one of them refuses clients.
        retry = KazooRetry(max_tries=-1, delay=0.05, backoff=1.3, max_delay=0.3)
        client = KazooClient(self.hosts, timeout=self.timeout, connection_retry=retry, command_retry=KazooRetry(max_tries=-1, delay=0.05, max_delay=0.3))
        client.start(timeout=60)
        return client

    def fail(self, problem):
        self.problem = self.problem or problem
        self.stopping.set()

    def guard(self, work):
        try:
            work()
        except Exception as e:  # Reported in the result, because the exception of a thread would otherwise be lost.
            self.fail('%s: %s: %s' % (work.__name__, type(e).__name__, e))

    def see(self, data, stat):
        self.seen = max(self.seen, int(data or 0))

    def contend(self):
        self.contender.Lock(ROOT + '/lock', 'contender').acquire()
        if not self.released.is_set():
            self.fail('two clients had the lock')

    def write(self):
        last = time.monotonic()
        while not self.stopping.is_set():
            number = self.written + 1
            while not self.write_once(number):
                time.sleep(0.02)
            self.written = number
            now = time.monotonic()
            if now - last > self.pause:
                self.pause, self.longest_at = now - last, time.time()
            last = now
            # Leaves processor time for the servers that start.
            time.sleep(0.005)

    def write_once(self, number):
        """Writes a number; returns whether it is written, now or by an attempt whose answer was lost."""
        try:
            transaction = self.writer.transaction()
            transaction.set_data(ROOT + '/writes', b'%d' % number, version=number - 1)
            transaction.create(ROOT + '/writes/%d' % number)
            results = transaction.commit()
            errors = [r for r in results if isinstance(r, Exception)]
            if errors:
                raise RuntimeError('transaction %d failed: %r' % (number, errors))
            return True
        except INTERRUPTED:
            pass
        while True:
            try:
                self.writer.sync(ROOT)
                data, stat = self.writer.get(ROOT + '/writes')
                break
            except INTERRUPTED:
                time.sleep(0.02)
        if stat.version not in (number - 1, number) or int(data) != stat.version:
            raise RuntimeError('write %d: the node has version %d and the number %s' % (number, stat.version, data))
        return stat.version == number

    @staticmethod
    def session_of(client):
        """Returns the client's session; kazoo has none while it connects again."""
        end = time.monotonic() + 60
        while client.client_id is None and time.monotonic() < end:
            time.sleep(0.01)
        return client.client_id and client.client_id[0]

    def check_sessions(self):
        """Also replaces the fourth client, so that each move includes a session that the present ensemble created."""
        for number, client in enumerate(self.clients):
            client.retry(client.exists, ROOT)
            if self.session_of(client) != self.sessions[number]:
                self.fail('client %d has lost its session' % number)
        for client in self.clients[3:]:
            client.stop()
        newest = self.connect()
        newest.retry(newest.exists, ROOT)
        self.clients[3:], self.sessions[3:] = [newest], [self.session_of(newest)]

    def check(self):
        self.stopping.set()
        self.threads[1].join(60)
        if self.problem:
            return self.problem
        if self.threads[1].is_alive():
            return 'the writer has no connection: %s' % self.writer.state
        self.holder.sync(ROOT)
        data, stat = self.holder.get(ROOT + '/writes')
        names = sorted(int(n) for n in self.holder.get_children(ROOT + '/writes'))
        if (int(data), stat.version, names) != (self.written, self.written, list(range(1, self.written + 1))):
            return 'of %d writes the node has version %d, number %s, and %d children' % (self.written, stat.version, data, len(names))
        if [self.session_of(c) for c in self.clients] != self.sessions:
            return 'a client has another session'
        held = self.holder.exists(self.lock_path)
        if not held or (held.czxid, held.ephemeralOwner) != (self.lock_stat.czxid, self.sessions[0]):
            return 'the node of the lock is now %r, and was %r' % (held, self.lock_stat)
        end = time.monotonic() + 30
        while self.seen != self.written and time.monotonic() < end:
            time.sleep(0.01)
        if self.seen != self.written:
            return 'a watch has seen %d of %d writes' % (self.seen, self.written)
        self.released.set()
        self.lock.release()
        self.threads[0].join(30)
        return 'the contender did not get the lock' if self.threads[0].is_alive() else self.problem


def main():
    logging.basicConfig(level=logging.ERROR)
    moving = Moving(sys.argv[1], float(sys.argv[2]) if len(sys.argv) > 2 else 20.0)
    print('ready', flush=True)
    for line in sys.stdin:
        if line.strip() == 'stop':
            break
        if line.strip() == 'sessions':
            moving.guard(moving.check_sessions)
        # The writer may report a longer pause while this is printed.
        pause, moving.pause = moving.pause, 0.0
        print('written %d longest pause %.0f ms%s' % (moving.written, pause * 1000, ' FAILED ' + moving.problem if moving.problem else ''), flush=True)
    problem = moving.check()
    print('FAILED: ' + problem if problem else 'ok: %d writes, longest pause %.0f ms' % (moving.written, moving.pause * 1000), flush=True)
    # Exits without closing the sessions, because the servers may have stopped.
    os._exit(1 if problem else 0)


if __name__ == '__main__':
    main()
