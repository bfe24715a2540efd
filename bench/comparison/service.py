"""Measures the rows of a .NET service. Each side has its own process of bench/Service."""
import dataclasses
import json
import os
import pathlib
import select
import tempfile
from contextlib import ExitStack

from .block import Block, Recorder, in_turn
from .deployed import start
from .ensemble import Ensemble, processor_seconds, server_facts
from .postgres import Postgres
from .process import StepFailed, started
from .rows import DEPLOYED, MINIMAL, OURS, PLAIN, POSTGRES, REDIS, ZOOKEEPER
from .service_rows import FAR, LOADS, LOCKED_COMMITS, NEAR, Load
from .tools import build_service

ONE_WAY_US, FLUSH_US = 500, 1_500
RELAY_OFFSET = 10
SQL_RELAY = 90 - RELAY_OFFSET
TLS = 'TLS'
GROUPS = {
    **{group: [load for load in LOADS.values() if load.note == group] for group in (NEAR, FAR)},
    TLS: [Load(row.name, row.title, row.op, row.pipeline, row.sides) for row in DEPLOYED.values() if row.is_dotnet],
}


def slow_down(stack, setting, switch, *further_ports):
    """Starts the relays, whose delays last while `switch` exists. Returns the setting and environment of an ensemble.

    The logs are in memory, so that the three simulated disks do not delay each other."""
    tools, ports = setting.tools, [setting.base + kind + i for kind in (100, 200) for i in (1, 2, 3)]
    ports += [setting.base + SQL_RELAY, *further_ports]
    memory = stack.enter_context(tempfile.TemporaryDirectory(prefix='gk-bench-', dir='/dev/shm'))
    try:
        os.close(os.open(f'{memory}/probe', os.O_CREAT | os.O_DIRECT))
    except OSError:
        raise StepFailed('simulated flushes need direct I/O in /dev/shm: use Linux 6.6 or later') from None
    stack.enter_context(started([f'{tools}/slowlink', switch, ONE_WAY_US, RELAY_OFFSET, *ports]))
    return dataclasses.replace(setting, directory=memory), {
        'RELAY_OFFSET': str(RELAY_OFFSET), 'LD_PRELOAD': f'{tools}/slowdisk.so',
        'SLOW_SWITCH': str(switch), 'SLOW_FLUSH_US': str(FLUSH_US)}


class Deployment(ExitStack):
    """The servers and services that some loads need. They start at their first use."""

    def __init__(self, setting, group):
        super().__init__()
        self._setting, self._group, self._ensembles, self.services = setting, group, {}, {}
        self._database = 'Host=127.0.0.1'
        self.switch = pathlib.Path(setting.directory, 'slow')
        self.callback(self.switch.unlink, missing_ok=True)

    def start_postgres(self):
        postgres = self.enter_context(Postgres(self._setting, FLUSH_US if self._group == FAR else 0))
        self._database = postgres.connection + ';GSS Encryption Mode=Disable'
        postgres.execute('create table counts as select generate_series(0, 15) as id, 0 as n')
        for name in 'ab':
            postgres.execute(f'create database {name} template postgres')

    def run(self, load, side, seconds):
        """Returns the figures of a load, and its command."""
        if side not in self.services:
            self.services[side] = self._start_service(side)
        service, pids = self.services[side]
        command = json.dumps({'load': load.load, 'callers': load.callers, 'seconds': seconds, 'rate': load.rate,
                              'sql_port': self._setting.base + SQL_RELAY})
        before = sum(map(processor_seconds, pids))
        if service.poll() is None:
            print(command, file=service.stdin, flush=True)
        if not (select.select([service.stdout], [], [], 60 + seconds)[0] and (line := service.stdout.readline())):
            service.kill()
            raise StepFailed(f'the service with {side} printed no result for {command}')
        figures = json.loads(line)
        if pids:
            figures['server_cpu_us_per_op'] = 1e6 * (sum(map(processor_seconds, pids)) - before) / figures['ops']
        return figures, command

    def _start_service(self, side):
        base, pids, files = self._setting.base, [], []
        ports = [base + 91]
        if side == REDIS:
            server = ['redis-server', '--bind', '127.0.0.1', '--port', *ports, '--save', '', '--logfile', os.devnull]
            pids = [self.enter_context(started(server)).pid]
        elif side != POSTGRES:
            ensemble = self._ensemble(OURS if side == MINIMAL else side)

            # The shared client uses the first server, which is a follower.
            servers = sorted((1, 2, 3), key=lambda i: server_facts(ensemble.ask(i))[0] == 'leader')
            ports, pids = [ensemble.base + i + (200 if side in (OURS, PLAIN) else -1) for i in servers], ensemble.pids
            files = [ensemble.trust, ensemble.certificate] if ensemble.certificate else []
        hosts = ','.join(f'127.0.0.1:{port}' for port in ports)
        silo = base + (92 if side == OURS else 93)
        arguments = [OURS if side == PLAIN else side, hosts, silo, self._database, *files]
        return self.enter_context(started(['dotnet', self._setting.service, *arguments])), pids

    def _ensemble(self, side):
        if side not in self._ensembles:
            setting, env = slow_down(self, self._setting, self.switch) if self._group == FAR else (self._setting, None)
            lines = () if side == ZOOKEEPER else ('balanceLeaders=false',)
            self._ensembles[side] = self.enter_context(
                start(setting, side, lines) if self._group == TLS else Ensemble(setting, side, 3, lines=lines, env=env))
        return self._ensembles[side]


class ServiceBlock(Block):
    """Each round measures all loads of a group on all sides, because the goals compare rows too."""
    rows = tuple(load.name for loads in GROUPS.values() for load in loads)

    def measure(self, setting, results, wanted):
        rounds = setting.rounds_of(5)
        for group, loads in GROUPS.items():
            cells = [(load, side) for load in loads if load.name in wanted
                     for side in load.sides if side not in setting.missing]
            try:
                if not all(results.has(load.name, side, rounds - 1) for load, side in cells):
                    self._measure(setting, results, cells, rounds, group)
            except StepFailed as problem:
                for load, side in cells:
                    Recorder(results, setting, side, 0, wanted).fail(load.name, problem)

    @staticmethod
    def _measure(setting, results, cells, rounds, group):
        build_service(setting)
        with Deployment(setting, group) as deployment:
            if any(side == POSTGRES or load.load in ('commit', *LOCKED_COMMITS) for load, side in cells):
                deployment.start_postgres()

            # The runtimes compile in several tiers. Without the delays they reach the last one sooner.
            passes = setting.scale(3, 1)
            for load, side in cells * passes:
                seconds = setting.scale(45 if side in (OURS, PLAIN, ZOOKEEPER) else 18, 1) / passes
                deployment.run(load, side, seconds / sum(s == side for _, s in cells))
            deployment.switch.touch()
            for number in range(rounds):
                for load, side in in_turn(cells, number):
                    seconds = setting.scale(1 if group == FAR else 0.6, 0.2)
                    Recorder(results, setting, side, number, ()).take(
                        load.name, lambda: deployment.run(load, side, seconds))
