"""Waits for locks while the test ends the waiting sessions: see EndedSessionTests. Arguments: hosts, rounds, width."""
import logging
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

hosts, rounds, width = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
logging.disable()


def connect(timeout):
    client = KazooClient(hosts, timeout=timeout, connection_retry={'max_tries': -1, 'max_delay': 0.5})
    client.start(60)
    return client


def wait_for(condition):
    end = time.monotonic() + 90
    while not condition():
        assert time.monotonic() < end, 'no progress within 90 s'
        time.sleep(0.05)


def acquire(lock):
    try:
        return lock.acquire(timeout=90)
    except KazooException:
        return False


def play(number):
    path, victim = f'/kazoo/{number}', connect(6)
    holder, first, second = steady.Lock(path), victim.Lock(path), steady.Lock(path)
    holder.acquire()
    with ThreadPoolExecutor(2) as pool:
        first_holds = pool.submit(wait_for, lambda: acquire(first))
        wait_for(lambda: len(steady.get_children(path)) == 2)
        second_holds = pool.submit(wait_for, lambda: acquire(second))
        wait_for(lambda: len(steady.get_children(path)) == 3)
        session, states = victim.client_id[0], []
        victim.add_listener(states.append)
        os.write(1, b'END 0x%x\n' % session)
        wait_for(lambda: 'LOST' in states if number % 2 else states)
        holder.release()
        second_holds.result()
        wait_for(lambda: first_holds.done() or len(steady.get_children(path)) == 2)
        os.write(1, b'two holders\n' if first_holds.done() else b'one holder\n')
        second.release()
        first_holds.result()
    victim.stop()
    victim.close()


steady = connect(40)
with ThreadPoolExecutor(width) as players:
    list(players.map(play, range(rounds)))
