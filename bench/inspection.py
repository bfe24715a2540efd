#!/usr/bin/python3
"""Measures the longest write while the queries of `gk du` and `gk locks` run without a pause on a large tree.

usage: bench/inspection.py [NODES]     # needs curl, and a Release build of src/Silo

One server keeps its files in /dev/shm, so that the disk adds no delay. Nine tenths of the nodes are children of one
node, and the others are locks, each with a holder and two waiters.
"""
import json
import pathlib
import socket
import struct
import subprocess
import sys
import tempfile
import time
import urllib.request

SERVER = pathlib.Path(__file__).parent.parent / "src/Silo/bin/Release/net10.0/GrainKeeper.Silo"
NODES = int(sys.argv[1]) if len(sys.argv) > 1 else 5_000_000
SEQUENTIAL, EPHEMERAL = 2, 1


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def sized(data):
    return struct.pack(">i", len(data)) + data


def create(path, flags=0):
    acl = struct.pack(">ii", 1, 31) + sized(b"world") + sized(b"anyone")
    return struct.pack(">i?i", 1, False, -1) + sized(path.encode()) + sized(b"") + acl + struct.pack(">i", flags)


class Session:
    """A minimal client, because kazoo needs minutes for millions of nodes."""

    def __init__(self, port):
        self.file = socket.create_connection(("127.0.0.1", port)).makefile("rwb")
        self.ask(struct.pack(">iqiq", 0, 0, 40_000, 0) + sized(bytes(16)))

    def ask(self, frame):
        self.file.write(sized(frame))
        self.file.flush()
        return self.file.read(struct.unpack(">i", self.file.read(4))[0])

    def multi(self, operations):
        reply = self.ask(struct.pack(">ii", 1, 14) + operations + struct.pack(">i?i", -1, True, -1))
        assert struct.unpack_from(">ii", reply, 12) == (0, 1), reply[:40]

    def timed_write(self, size):
        start = time.perf_counter()
        self.ask(struct.pack(">ii", 1, 5) + sized(b"/wide") + sized(bytes(size)) + struct.pack(">i", -1))
        return 1000 * (time.perf_counter() - start)


def collector_pauses(admin):
    lines = urllib.request.urlopen(f"{admin}/metrics").read().decode().splitlines()
    return 1000 * sum(float(line.split("}")[-1].split()[0 if "}" in line else 1])
                      for line in lines if line.startswith("dotnet_gc_pause_time"))


def measure(session, admin, name, command, size=1):
    """Writes once a millisecond while a command runs."""
    paused, start, times = collector_pauses(admin), time.perf_counter(), []
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as running:
        while running.poll() is None:
            times.append(session.timed_write(size))
            time.sleep(0.001)
    assert running.returncode == 0
    times.sort()
    print(f"{name:24} {time.perf_counter() - start:5.1f} s {len(times):6} writes, "
          f"99 % within {times[len(times) * 99 // 100]:.1f} ms, the longest {times[-1]:.1f} ms; "
          f"garbage collection {collector_pauses(admin) - paused:.0f} ms in all", flush=True)


def run(port, admin):
    subprocess.run(["curl", "-sf", "--retry", "60", "--retry-delay", "1", "--retry-all-errors", f"{admin}/readyz"])
    session = Session(port)
    session.multi(create("/wide") + create("/locks"))
    for _ in range(NODES * 9 // 10 // 5_000):
        session.multi(create("/wide/n", SEQUENTIAL) * 5_000)
    for first in range(0, NODES // 40, 1_000):
        session.multi(b"".join(create(f"/locks/{n}") + create(f"/locks/{n}/lock-", SEQUENTIAL | EPHEMERAL) * 3
                               for n in range(first, first + 1_000)))

    # Larger writes cause the first garbage collections after the load, which shows their pauses without a query.
    measure(session, admin, "after the load", ["sleep", "8"], size=8_000)
    measure(session, admin, "no query", ["sleep", "4"])
    for query in ["du?path=/", "du?path=/wide", "locks?path=/"] * 3:
        measure(session, admin, "10 x " + query, ["curl", "-sf"] + [f"{admin}/api/{query}"] * 10)
    print(json.load(urllib.request.urlopen(f"{admin}/api/du"))["usage"]["total"])


with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
    client, http = free_port(), free_port()
    config = pathlib.Path(folder, "zoo.cfg")
    config.write_text(f"dataDir={folder}/data\nadmin.serverPort={http}\n"
                      f"server.1=127.0.0.1:{free_port()}:{free_port()};127.0.0.1:{client}\n")
    with subprocess.Popen([SERVER, "serve", "--id", "1", "--config", config], stdout=subprocess.DEVNULL) as server:
        try:
            run(client, f"http://127.0.0.1:{http}")
        finally:
            server.kill()
