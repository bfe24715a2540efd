#!/usr/bin/env python3
"""Measures the latency of small requests while many clients write large values, or while large subtrees are removed.

A few sessions each set and get a small node, one request at a time. They run in three phases: alone, during the large writes or removals,
and beside processes that only use processor time. The last phase shows how much of the delay is caused by competition for processors.
Prints one line of JSON for each phase, with times in milliseconds. Servers that support only ZooKeeper's protocol, including ZooKeeper, are measured without removals."""
import argparse
import json
import multiprocessing
import os
import threading
import time

from comparison.client import Session


def together(count, work):
    threads = [threading.Thread(target=work, args=(i,)) for i in range(count)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def write_large(options, number, end, written):
    value = os.urandom(options.size)

    def write(i):
        session, path = Session(options.hosts[i % len(options.hosts)]), f'/beside-large-{number}-{i}'
        session.create(path)
        while time.time() < end:
            if session.set(path, value) != 0:
                raise ConnectionError(f'a value of {options.size} bytes was refused')
            with written.get_lock():
                written.value += 1

    together(options.clients, write)


def create_trees(options):
    session = Session(options.hosts[0])
    for tree in range(options.removals):
        session.create(f'/beside-tree-{tree}')
        for first in range(1, options.nodes, 5_000):
            if session.create_all([f'/beside-tree-{tree}/node-{n}' for n in range(first, min(first + 5_000, options.nodes))], b'x' * 20) != 0:
                raise ConnectionError('a multi was refused')


def remove_trees(options, begin, end, took):
    session = Session(options.hosts[-1])
    for tree in range(options.removals):
        time.sleep(max(0, begin + (tree + .5) * (end - begin) / options.removals - time.time()))
        at = time.time()
        if session.remove_tree(f'/beside-tree-{tree}', options.nodes) != 0:
            raise ConnectionError('a removal was refused')
        took.append(time.time() - at)


def burn(end):
    while time.time() < end:
        sum(range(10_000))


def measure(options, begin, end):
    """Returns the durations of each set and of the get that follows it."""
    waits = []

    def loop(i):
        session, path = Session(options.hosts[i % len(options.hosts)]), f'/beside-small-{i}'
        session.create(path)
        while (at := time.time()) < end:
            session.set(path, b'x' * 20)
            between = time.time()
            session.get(path)
            if at >= begin:
                waits.append((between - at, time.time() - between))
            time.sleep(options.pause)

    together(options.loops, loop)
    return waits


def processor_time(pids):
    ticks = 0
    for pid in pids:
        with open(f'/proc/{pid}/stat', encoding='ascii') as stat:
            ticks += sum(map(int, stat.read().rsplit(')', 1)[1].split()[11:13]))
    return ticks / os.sysconf('SC_CLK_TCK')


def spread(values):
    values = sorted(values)
    return {name: round(1000 * values[min(len(values) - 1, int(part * len(values)))], 1) for name, part in (('p50', .5), ('p90', .9), ('p99', .99), ('max', 1))}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('hosts', type=lambda text: text.split(','), help='HOST:PORT,…')
    parser.add_argument('--pids', type=lambda text: text.split(','), default=[], help='of the servers: tells their processor time for each large write')
    parser.add_argument('--phases', default='alone,crowd,burn2', help='with commas: alone, crowd, removals, and burnN with N processes (default: %(default)s)')
    parser.add_argument('--seconds', type=float, default=20, help='of each phase')
    parser.add_argument('--warm', type=float, default=5, help='seconds before each that do not count')
    parser.add_argument('--loops', type=int, default=6, help='sessions with small requests')
    parser.add_argument('--processes', type=int, default=2, help='of the crowd')
    parser.add_argument('--clients', type=int, default=20, help='of each of its processes')
    parser.add_argument('--size', type=int, default=900_000, help='bytes of their values')
    parser.add_argument('--pause', type=float, default=0, help='seconds between two pairs of small requests')
    parser.add_argument('--removals', type=int, default=5, help='subtrees that are removed')
    parser.add_argument('--nodes', type=int, default=100_000, help='of each of them')
    options = parser.parse_args()
    for phase in options.phases.split(','):
        if phase == 'removals':
            create_trees(options)
        begin = time.time() + options.warm
        end = begin + options.seconds
        written = multiprocessing.Value('q', 0)
        if phase == 'crowd':
            beside = [multiprocessing.Process(target=write_large, args=(options, n, end, written)) for n in range(options.processes)]
        elif phase == 'removals':
            beside = [threading.Thread(target=remove_trees, args=(options, begin, end, took := []))]
        else:
            beside = [multiprocessing.Process(target=burn, args=(end,)) for _ in range(int(phase.removeprefix('burn')) if phase != 'alone' else 0)]
        before = processor_time(options.pids)
        for process in beside:
            process.start()
        waits = measure(options, begin, end)
        for process in beside:
            process.join()
        result = {'phase': phase, 'set': spread(w[0] for w in waits), 'get': spread(w[1] for w in waits), 'both': spread(map(sum, waits)), 'pairs': len(waits)}
        if phase == 'crowd':
            result['large_per_s'] = round(written.value / (options.warm + options.seconds), 1)
            if options.pids:
                result['cpu_ms_per_large'] = round(1000 * (processor_time(options.pids) - before) / max(1, written.value), 1)
        if phase == 'removals':
            result['removals'] = [round(1000 * t, 1) for t in took]
        print(json.dumps(result), flush=True)


if __name__ == '__main__':
    main()
