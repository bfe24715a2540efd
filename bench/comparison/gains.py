"""The goals against earlier releases. `--gains` measures them, and stores their figures."""
from dataclasses import dataclass

COMMITS = {'0.11.0': '1afc71ad', '0.10.0': '6bb95b56', '0.9.0': '6e13b3ec'}
NOTES = {release: f'Compared with {release}' for release in COMMITS}
RATE, CPU, LATENCY = 'ops_s', 'server_cpu_us_per_op', 'p50_us'


@dataclass(frozen=True)
class Gain:
    """`goal` is the factor by which `metric` of `row` should be better than in `release`."""
    row: str
    title: str
    metric: str
    goal: float
    release: str = '0.9.0'


def stored_name(row, release):
    """The row's name in the results. It differs, because these figures come from another run than its other ones."""
    return f'{row} against {release}'


def gains_of(release):
    return [gain for gain in GAINS if gain.release == release]


GAINS = (
    Gain('tx-far-services', 'three services with the attribute on the slower network, 1 client', RATE, 1.25, '0.11.0'),
    Gain('tx-far-services-16', 'the same with 16 clients', RATE, 1.25, '0.11.0'),
    Gain('tx-services-1', 'three services on loopback, 1 client', RATE, 1, '0.11.0'),
    Gain('tx-services-16', 'the same with 16 clients', RATE, 1.15, '0.11.0'),
    Gain('tx-own', 'own connections, 16 clients', RATE, 0.95, '0.11.0'),
    Gain('tx-far-services', 'three services with the attribute on the slower network, 1 client', RATE, 1.25, '0.10.0'),
    Gain('tx-awaited', "2PC that awaits the session's tree, 16 clients", RATE, 1.8),
    Gain('tx-mixed', 'the same if every other client awaits it', RATE, 1),
    Gain('tx-2pc-1', '2PC, 1 client', CPU, 1.4),
    Gain('tx-2pc-1', '', LATENCY, 1),
    Gain('tx-2pc-16', '2PC, 16 clients', CPU, 1.25),
    Gain('tx-2pc-128', '2PC, 128 clients', CPU, 1.25),
    Gain('tx-contended', '2PC, 32 clients on four nodes', RATE, 1.6),
    Gain('tx-refusals', '2PC with 1 % of refusals, 16 clients', RATE, 1),
    Gain('tx-3pc', '3PC, 16 clients', RATE, 1),
    Gain('tx-paxos', 'Paxos Commit, 16 clients', RATE, 1),
    Gain('tx-own', 'own connections, 16 clients', RATE, 0.95),
    Gain('tx-scope', 'the same with `TransactionScope`', RATE, 0.95),
    Gain('tx-services-1', 'three services, 1 client', RATE, 0.8),
    Gain('tx-services-16', 'the same with 16 clients', RATE, 0.8),
    *(Gain(f'{op}-{shape}', f'{op} {shape}', RATE, 0.97)
      for op in ('set', 'get') for shape in ('1x1', '16x1', '16x32')),
    Gain('net-used-lock-1', 'lock with a used name, one caller', RATE, 0.97),
    Gain('net-used-lock-64', 'the same with 64 callers', RATE, 0.97),
    Gain('net-handover', 'handovers among 16 clients', RATE, 0.97),
)
