"""A process that only flushes. If it stalls when the servers do, the cause is the machine."""
import contextlib
import json
import os
import select
import sys
import time

INTERVAL, MIN_STALL = 0.005, 0.02  # seconds
BLOCK, BLOCKS = b'x' * 512, 8_192


@contextlib.contextmanager
def stalls_beside(started, directory):
    """Yields a list that contains the stalls after the block, each with the time of its beginning and its end."""
    stalls = []
    with started([sys.executable, __file__, os.path.join(directory, 'flusher')]) as child:
        child.stdout.readline()
        yield stalls
        stalls.extend(json.loads(child.communicate(timeout=60)[0]))


def longest_within(stalls, began, ended):
    """The longest part of a stall between two times, in seconds."""
    return max([0, *(min(end, ended) - max(begin, began) for begin, end in stalls)])


def main(path):
    """Flushes until the input is closed. A late wake-up counts as a stall too."""
    file = os.open(path, os.O_CREAT | os.O_RDWR, 0o600)
    os.write(file, BLOCK * BLOCKS)
    os.fsync(file)
    print('ready', flush=True)
    stalls, count, last = [], 0, time.time()
    while not select.select([sys.stdin], [], [], INTERVAL)[0]:
        os.pwrite(file, BLOCK, count % BLOCKS * len(BLOCK))
        os.fdatasync(file)
        count, before, last = count + 1, last, time.time()
        if last - before > MIN_STALL:
            stalls.append((before, last))
    print(json.dumps(stalls))


if __name__ == '__main__':
    main(sys.argv[1])
