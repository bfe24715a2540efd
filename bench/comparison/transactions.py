"""Measures the rows of transactions."""
import contextlib
import dataclasses
import json
import math
import pathlib
import select
import threading
import time
import urllib.request

from .against import TurnResults
from .block import Block, Recorder
from .ensemble import Ensemble, server_facts
from .postgres import Postgres
from .process import StepFailed, run, started
from .ratios import CARTS, CLUSTER, DATABASES, FAR_SERVICES, FAR_WORKS, GRAINS, RATIOS, SERVICES, TREES, WORKS
from .rows import OURS, ROWS
from .service import FLUSH_US, RELAY_OFFSET, SQL_RELAY, slow_down
from .summary import is_met, median

ADMINISTRATOR = {'SUPER_DIGEST': 'super:cL126Z+IU/oqNpdKfBqjqSGtCms='}
HTTP_RELAYS, STOCK_RELAY = 60, 94 - RELAY_OFFSET

# The server's runtime configuration, for the benchmark program when it is a server with grains.
SERVER_RUNTIME = {'DOTNET_gcServer': '1', 'DOTNET_ThreadPool_UnfairSemaphoreSpinLimit': '0',
                  'DOTNET_HillClimbing_Disable': '1', 'DOTNET_TC_CallCountThreshold': 'c8'}


def places_of(ensemble, postgres=None, servers=None):
    gateways = ','.join(f'127.0.0.1:{ensemble.base + 200 + i}' for i in servers or range(1, ensemble.servers + 1))
    database = ['--postgres', postgres.connection] if postgres else []
    return ['--servers', gateways, '--pids', ensemble.pid_list(), *database]


def client_of(program, ensemble, postgres, stock=None):
    """Returns the command of `bench ratios`. On the slower network, its services call each other through relays."""
    relays = [f'GK_BENCH_RELAYS={ensemble.base + HTTP_RELAYS}', f'RELAY_OFFSET={RELAY_OFFSET}']
    last = [f'GK_BENCH_STOCK={stock.connection}'] if stock else []
    return ['env', *(relays if postgres and postgres.relay else []), *last, 'dotnet', program, 'ratios']


def follower_of(ensemble):
    for server in range(1, ensemble.servers + 1):
        if server_facts(ensemble.ask(server))[0] == 'follower':
            return server
    raise StepFailed('no server of the ensemble is a follower')


def run_loads(setting, ensemble, loads, rounds, seconds, warmup, postgres=None, stock=None):
    """Runs loads in turn. Returns their figures by load and round, and the command."""
    options = ['--loads', ','.join(loads), '--rounds', rounds, '--seconds', seconds, '--warmup', warmup]
    places = places_of(ensemble, postgres)
    timeout = 120 + len(loads) * (warmup + rounds * (seconds + 2))
    client = client_of(setting.benchmarks, ensemble, postgres, stock)
    lines = map(json.loads, run([*client, *options, *places], timeout).splitlines())
    command = f'bench ratios {" ".join(map(str, options))}'
    return {(line.pop('load'), line.pop('round')): line for line in lines}, command


@contextlib.contextmanager
def waiting_client(program, places, loads, seconds):
    """Yields a function that measures a load, always in the same processes."""
    def measure(load):
        if client.poll() is None:
            print(load, file=client.stdin, flush=True)
        if not (select.select([client.stdout], [], [], timeout)[0] and (line := client.stdout.readline())):
            raise StepFailed(f'bench ratios printed no result for {load}: see its error above')
        return {key: value for key, value in json.loads(line).items() if key not in ('load', 'round')}, command

    options = ['--loads', ','.join(loads), '--rounds', 0, '--seconds', seconds, '--warmup', 0, '--follow']
    command, timeout = f'bench ratios {" ".join(map(str, options))}', 120 + seconds
    with started([*program, *options, *places]) as client:
        yield measure


def warmup_of(setting, loads):
    """The seconds of each load until the servers have compiled their code, most of which the loads share."""
    return round((setting.warmup or setting.scale(30 + 20 * len(loads), 6)) / len(loads), 1)


@contextlib.contextmanager
def servers_of(setting, group):
    """Starts the ensemble of a group of rows, and PostgreSQL with and without prepare if they need it."""
    with contextlib.ExitStack() as stack:
        env, postgres, stock = ADMINISTRATOR, None, None
        if group in (WORKS, FAR_WORKS):
            far = (FLUSH_US, setting.base + STOCK_RELAY) if group == FAR_WORKS else ()
            stock = stack.enter_context(Postgres(setting, *far, prepares=False))
        if group in (FAR_SERVICES, FAR_WORKS):
            postgres = stack.enter_context(Postgres(setting, FLUSH_US, relay=setting.base + SQL_RELAY))
            switch = pathlib.Path(setting.directory, 'always-slow')
            switch.touch()
            relays = (setting.base + port for port in (HTTP_RELAYS + 1, HTTP_RELAYS + 2, STOCK_RELAY))
            setting, slow = slow_down(stack, setting, switch, *relays)
            env = {**env, **slow}
        elif group != TREES:
            postgres = stack.enter_context(Postgres(setting))
        if group == GRAINS:
            postgres.execute('create table states (key text primary key, version bigint, data bytea); '
                             'alter table states alter data set storage external')
            env = {**env, **SERVER_RUNTIME, 'GK_PROGRAM': setting.benchmarks.removesuffix('.dll'),
                   'GK_BENCH_STORAGE': f'{postgres.connection};Max Auto Prepare=4;Maximum Pool Size=32'}
        with Ensemble(setting, OURS, 3, env=env) as ensemble:
            yield ensemble, postgres, stock


class RatiosBlock(Block):
    """Each round measures all loads of a group, so that a ratio compares figures that are seconds apart."""
    rows = tuple(RATIOS)

    def measure(self, setting, results, wanted):
        recorders = [Recorder(results, setting, OURS, number, wanted) for number in range(setting.rounds_of(5))]
        for group in (TREES, DATABASES, GRAINS, CLUSTER, SERVICES, FAR_SERVICES, WORKS, FAR_WORKS, CARTS):
            ratios = [r for r in RATIOS.values() if r.note == group and recorders[-1].needs(r.name)]
            try:
                if ratios and isinstance(results, TurnResults):
                    self._take_turns(setting, group, ratios, recorders, results)
                elif ratios:
                    self._measure(setting, group, ratios, recorders)
            except StepFailed as problem:
                for ratio in ratios:
                    recorders[-1].fail(ratio.name, problem)

    @staticmethod
    def _take_turns(setting, group, ratios, recorders, results):
        """Measures one figure at a time, so that the other commit can be measured in between."""
        loads = list(dict.fromkeys(ratio.load for ratio in ratios))
        with servers_of(setting, group) as (ensemble, postgres, stock), contextlib.ExitStack() as stack:
            seconds, warmup = setting.seconds or setting.scale(2, 1), warmup_of(setting, loads)
            if group == TREES:
                # Only the client of this checkout has all loads.
                program = client_of(dataclasses.replace(setting, other=None).benchmarks, ensemble, postgres)
                measure = stack.enter_context(waiting_client(program, places_of(ensemble), loads, seconds))
                warmup /= 2
            else:
                # A session keeps its server, so a random one would favor one version in all rounds.
                places = places_of(ensemble, postgres, [follower_of(ensemble)])
                program = client_of(setting.benchmarks, ensemble, postgres, stock)
                measure = stack.enter_context(waiting_client(program, places, loads, seconds))

            # The warm-up takes turns too. Otherwise the first commit would finish compiling during that of the second.
            for load in loads * 2 * math.ceil(warmup / seconds / 2):
                measure(load)
                results.end_figure()
            for recorder in recorders:
                recorder.version = ensemble.version
                for ratio in ratios:
                    recorder.measure(ratio.name, lambda load=ratio.load: measure(load))

    @staticmethod
    def _measure(setting, group, ratios, recorders):
        loads = list(dict.fromkeys(load for ratio in ratios for load in (ratio.base, ratio.load)))
        warmup, seconds = warmup_of(setting, loads), setting.scale(2.5, 1)
        if group == CLUSTER:
            # These silos compile their code in the same process as the callers, which takes longer.
            warmup *= 2
        if group == CARTS:
            # Only orders that begin and end in the measured time count, and one of 128 takes about a second.
            warmup, seconds = warmup / 2, setting.scale(20, 5)
        seconds = setting.seconds or seconds
        with servers_of(setting, group) as (ensemble, postgres, stock):
            found, command = run_loads(setting, ensemble, loads, len(recorders), seconds, warmup, postgres, stock)
        for number, recorder in enumerate(recorders):
            recorder.version = ensemble.version
            for ratio in ratios:
                own, base = found[ratio.load, number], found[ratio.base, number]['ops_s']
                if not base:
                    raise StepFailed(f'the load {ratio.base} has completed nothing in a round')
                figures = {'ratio': own['ops_s'] / base, 'base_ops_s': base, **own}
                recorder.measure(ratio.name, lambda figures=figures: (figures, command))


def metric_sum(ensemble, name):
    """The sum of a metric over all servers."""
    total = 0
    for server in range(1, ensemble.servers + 1):
        address = f'http://127.0.0.1:{int(ensemble.env["ADMINBASE"]) + server}/metrics'
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(address, timeout=30) as answer:
                lines = [line for line in answer.read().decode().splitlines() if line.startswith(name)]
        except OSError as problem:
            raise StepFailed(f'server {server} does not report its metrics: {problem}') from None
        if not lines:
            raise StepFailed(f'server {server} has no metric {name}')
        total += sum(float(line.split()[1]) for line in lines)
    return total


class SteadyTransactionsBlock(Block):
    """2PC at full speed, with the heap of a container of 1 GiB. A transaction that does not commit fails the row."""
    rows = ('steady-transactions',)
    sides = (OURS,)
    PARTS = 40

    def rounds(self, setting):
        return 1

    def run(self, setting, recorder):
        seconds = setting.scale(60 * setting.steady_minutes, 40)

        # Memory grows until the first transactions are forgotten, which must happen in the first half.
        lines = [f'transactions.retention={min(600, seconds // 2) * 1000}']
        env = {**ADMINISTRATOR, 'DOTNET_GCHeapHardLimit': hex(768 << 20)}
        with Ensemble(setting, OURS, 3, lines=lines, env=env) as ensemble:
            recorder.version = ensemble.version
            recorder.measure(self.rows[0], lambda: self._measure(setting, ensemble, seconds))

    def _measure(self, setting, ensemble, seconds):
        samples, done = [], threading.Event()

        def sample():
            began = time.monotonic()
            while not done.wait(seconds / self.PARTS):
                samples.append([kb / 1024 for kb in ensemble.rss_kb()])
                print(f'{time.monotonic() - began:5.0f} s, resident MiB:', *map(round, samples[-1]), flush=True)

        sampler = threading.Thread(target=sample)
        sampler.start()
        try:
            found, command = run_loads(setting, ensemble, ['2pc-128'], 4, seconds / 4, 0)
        finally:
            done.set()
            sampler.join()
        quarter = len(samples) // 4
        third, last = samples[-2 * quarter:-quarter], samples[-quarter:]
        growth = max(median(s[i] for s in last) / median(s[i] for s in third) for i in range(ensemble.servers))
        figures = {
            'peak_mib': max(map(max, samples)), 'growth_percent': 100 * (growth - 1),
            'refused': metric_sum(ensemble, 'grainkeeper_transactions_overloads'),
            'ops_s_by_quarter': [line['ops_s'] for line in found.values()],
            'longest_ms': max(line['max_us'] for line in found.values()) / 1000}
        missed = [goal.metric for goal in ROWS[self.rows[0]].goals if not is_met(goal, figures[goal.metric])]
        print(f'missed: {", ".join(missed)}' if missed else 'met: the memory is flat, and nothing was refused')
        return figures, f'{command}, with {ensemble.lines[0]}'
