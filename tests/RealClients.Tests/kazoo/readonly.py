#!/usr/bin/env python3
"""A kazoo client without and with read_only=True while an ensemble has no quorum, and after the quorum has returned.

    readonly.py HOSTS PATH     (only one server of HOSTS runs; PATH exists and holds "before")
    readonly.py HOSTS PATH --copy     (the servers follow another ensemble, which has PATH; prints "ok")

Prints "READ-ONLY" if all checks without a quorum succeed. Then waits for a line on standard input, which reports that the quorum has returned, and prints "ok" once it can write.
"""
import sys
import time

from kazoo import exceptions as errors
from kazoo.client import KazooClient, KeeperState

DEADLINE = 90.0


def wait_for(condition, what):
    end = time.monotonic() + DEADLINE
    while time.monotonic() < end:
        if condition():
            return
        time.sleep(0.02)
    raise AssertionError('not within %.0f s: %s' % (DEADLINE, what))


def refused(call, error):
    try:
        call()
    except error:
        return
    raise AssertionError(error.__name__ + ' expected')


def read_copy(hosts, path):
    client = KazooClient(hosts=hosts, timeout=6.0, read_only=True)
    client.start(DEADLINE)
    assert client.client_state == KeeperState.CONNECTED_RO, client.client_state
    wait_for(lambda: client.exists(path), 'the node is copied')
    refused(lambda: client.set(path, b'changed'), errors.NotReadOnlyCallError)
    client.stop()
    print('ok')


def main(hosts, path):
    # The client without read_only starts first, so that its timeout elapses while the read-only client is tested.
    ordinary = KazooClient(hosts=hosts, timeout=4.0)
    given_up = time.monotonic() + 6
    connected = ordinary.start_async()

    client = KazooClient(hosts=hosts, timeout=6.0, read_only=True)
    client.start(timeout=DEADLINE)
    assert client.client_state == KeeperState.CONNECTED_RO, client.client_state
    assert client.get(path)[0] == b'before'
    assert path[1:] in client.get_children('/')
    assert client.exists(path + '/none') is None
    for call in (lambda: client.set(path, b'x'), lambda: client.create(path + '/x', b''), lambda: client.delete(path), lambda: client.sync(path)):
        refused(call, errors.NotReadOnlyCallError)
    assert client.get(path)[0] == b'before', 'a refused write changes nothing, and the connection goes on'
    assert not connected.wait(max(0, given_up - time.monotonic())), 'a client that must write is connected to a server without a quorum'
    ordinary.stop()
    ordinary.close()
    print('READ-ONLY', flush=True)
    assert sys.stdin.readline().strip() == 'back'

    wait_for(lambda: client.client_state == KeeperState.CONNECTED, 'the client is at a server that takes writes')
    client.retry(client.set, path, b'written')
    assert client.retry(client.get, path)[0] == b'written'
    client.stop()
    print('ok', flush=True)


if __name__ == '__main__':
    (read_copy if '--copy' in sys.argv else main)(*sys.argv[1:3])
