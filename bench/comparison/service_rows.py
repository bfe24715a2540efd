"""The rows of a .NET service with one shared client, and their goals."""
from dataclasses import dataclass

from .rows import MINIMAL, OURS, POSTGRES, REDIS, ZOOKEEPER

NEAR, FAR = 'A .NET service', 'A .NET service on a slower network'


@dataclass(frozen=True)
class Load:
    """`load` is a load of bench/Service. Rows with the same `note` in notes.md share their servers."""
    name: str
    title: str
    load: str
    callers: int = 1
    sides: tuple = (OURS,)
    rate: int = 0

    @property
    def note(self):
        return FAR if self.name.startswith('far-') else NEAR

    @property
    def metric(self):
        return 'p50_us' if self.rate else 'ops_s'


LOCKED_COMMITS = {'advisory': 'advisory lock, update and commit', 'run-1': '`RunAsync` with one lock',
                  'run-2': '`RunAsync` with two locks', 'run-8': '`RunAsync` with eight locks'}


def _callers(n):
    return 'one caller' if n == 1 else f'{n} callers'


LOADS = {load.name: load for load in (
    *(Load(f'net-{op}-{n}', f'{op}, {_callers(n)}', op, n, (OURS, MINIMAL, REDIS, ZOOKEEPER))
      for op in ('get', 'set') for n in (512, 64, 1)),
    *(Load(f'net-{kind}-lock-{n}', f'lock with a {kind} name, {_callers(n)}', f'{kind}-lock', n,
           (OURS, REDIS, ZOOKEEPER, POSTGRES)) for n in (1, 64) for kind in ('new', 'used')),
    Load('net-handover', 'handovers among 16 clients', 'handover', 16, (OURS, ZOOKEEPER, POSTGRES)),
    Load('net-handover-300', 'handovers among 300 clients', 'handover', 300),
    Load('net-grain', 'grain state writes, 64 callers', 'grain', 64, (OURS, REDIS)),
    Load('far-get', 'get', 'get'),
    Load('far-linearizable', 'linearizable get', 'linearizable'),
    Load('far-set', 'set', 'set'),
    *(Load(f'far-{kind}-lock', f'lock with a {kind} name', f'{kind}-lock') for kind in ('new', 'used')),
    Load('far-handover', 'handovers among 16 clients', 'handover', 16),
    Load('far-commit', 'commit over own connections', 'commit'),
    *(Load(f'far-{load}', title, load) for load, title in LOCKED_COMMITS.items()),
    *(Load(f'far-set-{n}', f'set, {n:,} a second at random times', 'set', rate=n) for n in (1_000, 5_000)),
)}


@dataclass(frozen=True)
class Quotient:
    """GrainKeeper's rate in `row` ÷ that of a side in `base`. On the slower network it is a quotient of times."""
    title: str
    row: str
    goal: float
    base: str = ''
    side: str = OURS


QUOTIENTS = (
    *(Quotient(f'lock with a {kind} name ÷ set, one caller', f'net-{kind}-lock-1', 0.45, 'net-set-1')
      for kind in ('new', 'used')),
    *(Quotient(f'lock with a {kind} name ÷ Redis, 64 callers', f'net-{kind}-lock-64', 0.7, side=REDIS)
      for kind in ('new', 'used')),
    Quotient('lock with a used name ÷ set, 64 callers', 'net-used-lock-64', 0.4, 'net-set-64'),
    Quotient('handovers ÷ the recipe on ZooKeeper', 'net-handover', 3, side=ZOOKEEPER),
    Quotient('handovers among 300 ÷ 16 clients', 'net-handover-300', 0.8, 'net-handover'),
    Quotient('set ÷ a minimal client, 512 callers', 'net-set-512', 0.9, side=MINIMAL),
    Quotient('get ÷ Redis, 512 callers', 'net-get-512', 1.4, side=REDIS),
    Quotient('grain state writes ÷ Redis, 64 callers', 'net-grain', 0.7, side=REDIS),
    *(Quotient(f'lock with a {kind} name ÷ set', f'far-{kind}-lock', 2.2, 'far-set') for kind in ('new', 'used')),
    Quotient('handover ÷ set', 'far-handover', 1.3, 'far-set'),
    Quotient('linearizable ÷ plain get', 'far-linearizable', 2.2, 'far-get'),
    Quotient('commit over own connections ÷ set', 'far-commit', 4, 'far-set'),
)
