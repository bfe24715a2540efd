"""A session of ZooKeeper's client protocol that waits for each reply."""
import socket
import struct

CREATE, EXISTS, GET, SET, SYNC, MULTI, REMOVE_RECURSIVE = 1, 3, 4, 5, 9, 14, 503
OPEN_ACL = struct.pack('>iii5si6s', 1, 31, 5, b'world', 6, b'anyone')


class SessionExpired(ConnectionError):
    """The server does not know the session that the client tries to resume."""


class Session:
    """Not thread-safe. `previous` is the session that this connection resumes. `reply_timeout` is the maximum wait for a reply, in seconds."""

    def __init__(self, address, timeout_ms=20_000, reply_timeout=60, previous=None):
        host, port = address.rsplit(':', 1)
        self.socket = socket.create_connection((host, int(port)), min(30, reply_timeout))
        try:
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.socket.settimeout(reply_timeout)
            number, password = previous.identity if previous else (0, bytes(16))
            self.socket.sendall(struct.pack('>iiqiqi16s', 44, 0, 0, timeout_ms, number, 16, password))
            granted, number, _, password = struct.unpack('>iqi16s', self.receive()[4:36])
            self.identity = number, password
            if granted <= 0:
                raise SessionExpired(f'{address} does not know the session')
        except OSError:
            self.close()
            raise
        self.xid = 0

    def receive(self):
        length, = struct.unpack('>i', self.take(4))
        return self.take(length)

    def take(self, length):
        data = bytearray()
        while len(data) < length:
            part = self.socket.recv(length - len(data))
            if not part:
                raise ConnectionError('the server has closed the connection')
            data += part
        return data

    def ask(self, operation, path, *fields):
        """Sends a request that begins with a path, and returns the error code of its reply."""
        path = path.encode()
        return self.request(operation, struct.pack('>i', len(path)), path, *fields)

    def request(self, operation, *fields):
        """Sends a request and returns the error code of its reply."""
        self.xid += 1
        body = b''.join(fields)
        self.socket.sendall(struct.pack('>iii', 8 + len(body), self.xid, operation) + body)
        return struct.unpack('>iqi', self.receive()[:16])[2]

    def create(self, path):
        return self.ask(CREATE, path, struct.pack('>i', 0), OPEN_ACL, struct.pack('>i', 0))

    def create_all(self, paths, value):
        """Creates nodes in one transaction."""
        parts = ((struct.pack('>i?ii', CREATE, False, -1, len(path)), path, struct.pack('>i', len(value)), value, OPEN_ACL, struct.pack('>i', 0)) for path in map(str.encode, paths))
        return self.request(MULTI, *(field for part in parts for field in part), struct.pack('>i?i', -1, True, -1))

    def remove_tree(self, path, limit):
        """Removes a node with all nodes below it. ZooKeeper has no such request."""
        return self.ask(REMOVE_RECURSIVE, path, struct.pack('>i', limit))

    def set(self, path, value):
        return self.ask(SET, path, struct.pack('>i', len(value)), value, struct.pack('>i', -1))

    def get(self, path):
        return self.ask(GET, path, b'\0')

    def exists(self, path):
        return self.ask(EXISTS, path, b'\0')

    def sync(self):
        return self.ask(SYNC, '/')

    def close(self):
        self.socket.close()
