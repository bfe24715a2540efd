"""writer.py HOST:PORT...: one kazoo session for each server, which sets its own node. See comparison/stay.py."""
import logging
import os
import sys
import threading
import time

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

INTERVAL = 0.02


def report(server, event):
    os.write(1, f'{server} {time.monotonic_ns()} {event}\n'.encode())


def write(server, host):
    client = KazooClient(host, timeout=30, connection_retry={'max_tries': -1, 'max_delay': 0.2})
    client.start()
    client.add_listener(lambda state: report(server, 'disconnect') if state == 'SUSPENDED' else None)
    path = client.create('/kazoo-', sequence=True)
    while True:
        began = time.monotonic_ns()
        try:
            report(server, f'ok {began} {client.set(path, b"x").version}')
        except KazooException:
            report(server, f'error {began}')
        time.sleep(INTERVAL)


logging.disable(logging.CRITICAL)
for numbered in enumerate(sys.argv[1:]):
    threading.Thread(target=write, args=numbered, daemon=True).start()
sys.stdin.read()
os._exit(0)
