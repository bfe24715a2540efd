"""The rows of the results with their goals. Measuring and reporting both use this table."""
from dataclasses import dataclass

FLOOR, OURS, ZOOKEEPER, ETCD = 'floor', 'grainkeeper', 'zookeeper', 'etcd'
NAMES = {FLOOR: 'floor', OURS: 'GrainKeeper', ZOOKEEPER: 'ZooKeeper', ETCD: 'etcd'}
PLAIN = 'plaintext'  # Only in the rows with TLS.
MINIMAL, REDIS, POSTGRES = 'minimal', 'redis', 'postgres'  # Only in the rows of a .NET service.
EARLIER = 'earlier'  # Only in the rows of gains.py.
SIDE_NAMES = {**NAMES, PLAIN: 'GrainKeeper without TLS', MINIMAL: 'with a minimal client', REDIS: 'Redis',
              POSTGRES: 'PostgreSQL', EARLIER: 'the last release'}


@dataclass(frozen=True)
class Metric:
    heading: str
    factor: float  # from the measured to the printed value
    unit: str
    more_is_better: bool = False


METRICS = {
    'ops_s': Metric('requests/s', 1, '/s', True),
    'p50_us': Metric('p50', 1e-3, 'ms'),
    'p99_us': Metric('p99', 1e-3, 'ms'),
    'client_cpu_us_per_op': Metric("client's CPU", 1, 'µs'),
    'server_cpu_us_per_op': Metric("servers' CPU", 1, 'µs'),
    'last_p50_us': Metric('time to the last watcher, p50', 1, 'µs'),
    'sessions_s': Metric('connects/s', 1, '/s', True),
    'bytes_per_session': Metric('resident memory a session', 1e-3, 'kB'),
    'idle_percent_of_core': Metric('idle CPU of all servers', 1, '% of a core'),
    'rss_mb': Metric('RSS after loading', 1, 'MB'),
    'live_bytes_per_node': Metric('live heap a node', 1, 'B'),
    'first_read_ms': Metric('kill -9, start, first read', 1e-3, 's'),
    'longest_gap_ms': Metric('longest gap without a write', 1, 'ms'),
    'lost_acked': Metric('acknowledged writes lost', 1, ''),
    'elections': Metric('elections', 1, ''),
    'back_ms': Metric('time until all are connected again', 1e-3, 's'),
    'failed': Metric('failed writes on surviving servers', 1, ''),
    'disconnects': Metric('disconnects on surviving servers', 1, ''),
    'pause_ms': Metric('longest wait of a client, median', 1, 'ms'),
    'expired': Metric('expired sessions', 1, ''),
    'slower_percent': Metric('fewer writes than without', 1, '%'),
    'peak_mib': Metric('largest RSS', 1, 'MiB'),
    'growth_percent': Metric('growth of RSS from the third to the last quarter', 1, '%'),
    'refused': Metric('submissions refused for overload', 1, ''),
    'longer_max_ms': Metric('longest write, longer than without by', 1, 'ms'),
    'requests': Metric('requests', 1, ''),
    'answered_bytes': Metric('answered', 1e-3, 'kB'),
    'allocated_bytes': Metric('allocated', 1e-3, 'kB'),
}

GROWTH, GROWTH_NOTE, MAX_GROWTH = 'growth', 'Growth of costs', 2
COUNTS = ('requests', 'answered_bytes', 'allocated_bytes')


@dataclass(frozen=True)
class Operation:
    """An operation of the load generator on three servers. `goal`: the share of the floor's speed. `note`: its heading in notes.md."""
    name: str
    title: str
    op: str
    clients: int
    pipeline: int
    goal: float
    note: str

    @property
    def metric(self):
        return 'last_p50_us' if self.op == 'watch' else 'ops_s'

    @property
    def sides(self):
        return (FLOOR, OURS, ZOOKEEPER, ETCD) if self.op in ('create', 'set', 'get', 'mixed:90', 'watch') else (FLOOR, OURS, ZOOKEEPER)


_WRITES = {(1, 1): (0.85, 'Writes of one client'), (16, 1): (0.75, 'Writes of 16 and 64 clients'), (64, 1): (0.75, 'Writes of 16 and 64 clients'),
           (16, 32): (0.6, 'Writes with 512 requests in flight')}
_READS = {(1, 1): (0.9, 'Reads'), (16, 1): (0.95, 'Reads'), (64, 1): (0.95, 'Reads'), (16, 32): (0.8, 'Reads')}


def _operations():
    titles = {'multi': 'multi of 4', 'ls': 'ls of 100 nodes'}
    for goals, ops in ((_WRITES, ('create', 'set', 'multi', 'ephemeral', 'seq')), (_READS, ('get', 'exists', 'ls'))):
        for (clients, pipeline), (goal, note) in goals.items():
            # The less usual operations are measured only with 16x1 and 16x32 (clients x pipeline), where they differ most.
            for op in ops if (clients, pipeline) in ((16, 1), (16, 32)) else [op for op in ops if op in ('create', 'set', 'get')]:
                yield Operation(f'{op}-{clients}x{pipeline}', f'{titles.get(op, op)} {clients}x{pipeline}', op, clients, pipeline, goal, note)
    yield Operation('mixed-16x32', '90 % get, 10 % set 16x32', 'mixed:90', 16, 32, 0.65, 'Reads and writes')
    for watchers, goal in ((100, 0.85), (1000, 0.9)):
        yield Operation(f'watch-{watchers}', f'last of {watchers:,} watchers', 'watch', watchers, 1, goal, 'Watches')


OPERATIONS = {operation.name: operation for operation in _operations()}


@dataclass(frozen=True)
class Goal:
    """`against` states whether the limit is a multiple of ZooKeeper's figure or an absolute value. `take` selects the round that is compared with it."""
    metric: str
    limit: float
    against: str | None = None
    take: str = 'median'


@dataclass(frozen=True)
class Row:
    name: str
    title: str
    goals: tuple
    note: str
    sides: tuple = (OURS, ZOOKEEPER)


ROWS = {row.name: row for row in (
    Row('sessions', '5,000 sessions, 3 servers', (Goal('sessions_s', 3, ZOOKEEPER), Goal('bytes_per_session', 8_000), Goal('idle_percent_of_core', 2)), 'Sessions'),
    Row('memory', '1,000,000 nodes of 128 B, 1 server', (Goal('rss_mb', 0.5, ZOOKEEPER), Goal('live_bytes_per_node', 350)), 'Memory'),
    Row('restart', 'the same', (Goal('first_read_ms', 0.35, ZOOKEEPER),), 'Restart'),
    *(Row(f'snapshot-{clients}x1', f'the same, set {clients}x1 during snapshots', (Goal('longer_max_ms', 20, take='max'),), 'Snapshots') for clients in (1, 16)),
    Row('restart-10m', '10,000,000 nodes of 128 B, 1 server', (Goal('first_read_ms', 4_000),), 'Restart', (OURS,)),
    Row('snapshot-10m', 'the same, set 16x1 during a snapshot', (Goal('slower_percent', 5),), 'Snapshots', (OURS,)),
    Row('restart-30m', '30,000,000 nodes of 128 B, 1 server', (Goal('first_read_ms', 12_000),), 'Restart', (OURS,)),
    Row('leader-kill', 'SIGKILL of the leader, 3 servers', (Goal('longest_gap_ms', 250), Goal('lost_acked', 0, take='sum')), 'Failures of the leader'),
    Row('reconnect', '50,000 sessions, then SIGKILL of the leader',
        (Goal('sessions_s', 3, ZOOKEEPER), Goal('bytes_per_session', 8_000), Goal('back_ms', 1, ZOOKEEPER), Goal('expired', 0, take='sum')), 'Sessions'),
    Row('leader-hang', 'SIGSTOP of the leader, 3 servers', (Goal('longest_gap_ms', 1_200, take='max'), Goal('lost_acked', 0, take='sum')), 'Failures of the leader'),
    *(Row(f'stay-{name}', f'{title} under kazoo, Curator and the C client, 3 servers',
          (Goal('failed', 0, take='sum'), Goal('disconnects', 0, take='sum'), Goal('pause_ms', pause)),
          'Clients during a change of the leader')
      for name, title, pause in (('kill', 'leader kills', 100), ('transfer', 'planned transfers', 30))),
    Row('steady', 'at least 10 minutes of full load, 3 servers', (Goal('elections', 0, take='sum'),), 'Failures of the leader', (OURS,)),
    Row('steady-transactions', 'at least 10 minutes of 2PC at full speed, 3 servers of 1 GiB',
        (Goal('peak_mib', 1_024), Goal('growth_percent', 10), Goal('refused', 0)), 'Memory of transactions', (OURS,)),
)}


@dataclass(frozen=True)
class Deployed:
    """A load on three servers with TLS. A goal without a limit only shows its figure."""
    name: str
    title: str
    op: str
    clients: int
    pipeline: int
    goals: tuple
    note: str
    is_dotnet: bool = False

    @property
    def sides(self):
        # The .NET client does not connect to ZooKeeper.
        return (PLAIN, OURS) if self.is_dotnet else (PLAIN, OURS, ZOOKEEPER)


DEPLOYED = {row.name: row for row in (
    *(Deployed(f'tls-{op}-16x{pipeline}', f'{op} 16x{pipeline}', op, 16, pipeline, (Goal('ops_s', 0.8, PLAIN),), 'TLS')
      for op in ('get', 'set') for pipeline in (1, 32)),
    Deployed('tls-lock', 'handovers of one lock among 16 clients', 'lock', 16, 1,
             (Goal('ops_s', 3, ZOOKEEPER),), 'Locks'),
    Deployed('tls-steady', '1,000 writes/s at random times', 'steady', 16, 256,
             (Goal('p50_us', 0.5, ZOOKEEPER), Goal('p99_us', 0.5, ZOOKEEPER)), 'Writes at a steady rate'),
    *(Deployed(f'tls-dotnet-{op}{suffix}', f'.NET client, {op}, {title}', op, 1, callers,
               (Goal('ops_s', 0.8, PLAIN), Goal('client_cpu_us_per_op', None)), 'TLS', is_dotnet=True)
      for op in ('get', 'set') for suffix, title, callers in (('', '128 callers', 128), ('-1', 'one caller', 1))),
)}


@dataclass(frozen=True)
class Series:
    """`grows` is the exponent of the work per operation: 0 if the work is independent of x, 1 if it is proportional to x."""
    label: str
    grows: int = 0


@dataclass(frozen=True)
class Curve:
    name: str
    title: str
    x: str
    op: str
    series: dict


_GET_SET = {'get': Series('get'), 'set': Series('set')}

CURVES = {c.name: c for c in (
    Curve('curve-connections', 'Connections, 1 request in flight of each, 3 servers', 'connections', 'op', _GET_SET),
    Curve('curve-value-size', 'Value size, 16x1, 3 servers', 'bytes of a value', 'op', {'get': Series('get', 1), 'set': Series('set', 1)}),
    Curve('curve-children', 'Children of one node, 1 server', 'children', 'op', {'ls': Series('ls, 4x1', 1), 'create': Series('create them, 200 in flight')}),
    Curve('curve-tree-size', 'Nodes in the tree, 16x32, 1 server', 'nodes', 'op', _GET_SET),
    Curve('curve-servers', 'Servers in the ensemble, 16x32', 'servers', 'op', {'get': Series('get'), 'set': Series('set', 1)}),
    Curve('curve-watches', 'Watchers of one node, 3 servers', 'watchers', 'notification', {'watch': Series('change, then all are notified')}),
    Curve('curve-trees', 'Trees, 16 sessions with 32 in flight over all of them, native client, 3 servers', 'trees', 'op', {'set': Series('set')}),
)}
