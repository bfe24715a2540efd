"""The rows of transactions with their goals: the throughput of a load divided by that of another one."""
from dataclasses import dataclass

TREES, DATABASES, GRAINS = 'Transactions over trees', 'Transactions over own connections', 'Transactions over grains'
CLUSTER, SERVICES = 'Transactions over a separate cluster', 'Transactions across services'
CARTS, FAR_SERVICES = 'Carts', 'Services on a slower network'
WORKS, FAR_WORKS = 'Works with one database', 'Works on a slower network'


@dataclass(frozen=True)
class Ratio:
    """`load` and `base` are loads of `bench ratios`. Rows with the same `note` in notes.md share their servers."""
    name: str
    title: str
    load: str
    base: str
    goal: float | None
    note: str


def _works(prefix, note, where):
    for name, title, load, base, goal in (
            ('run', '`RunAsync` with one database ÷ its plain transaction', 'run', 'local', 0.75),
            ('begins', '`Begins` with one database ÷ its plain transaction', 'begins', 'endpoint', 0.75),
            ('last', 'a grain with the last database ÷ with a prepared one', 'last-grain', 'grain', 0.9)):
        yield Ratio(f'{prefix}-{name}-1', f'{title}{where}, 1 client', f'{load}-1', f'{base}-1', goal, note)
        yield Ratio(f'{prefix}-{name}-16', 'the same with 16 clients', f'{load}-16', f'{base}-16', goal, note)


RATIOS = {ratio.name: ratio for ratio in (
    Ratio('tx-2pc-1', '2PC over two trees ÷ plain writes, 1 client', '2pc-1', 'set-1', None, TREES),
    Ratio('tx-2pc-16', '2PC over two trees ÷ plain writes, 16 clients', '2pc-16', 'set-16', None, TREES),
    Ratio('tx-3pc', '3PC ÷ 2PC, 16 clients', '3pc-16', '2pc-16', 0.6, TREES),
    Ratio('tx-paxos', 'Paxos Commit ÷ 2PC, 16 clients', 'paxos-16', '2pc-16', 0.6, TREES),
    Ratio('tx-2pc-128', '2PC over two trees ÷ plain writes, 128 clients', '2pc-128', 'set-128', None, TREES),
    Ratio('tx-awaited', "2PC that awaits the session's tree ÷ 2PC, 16 clients", 'awaited-16', '2pc-16', None, TREES),
    Ratio('tx-mixed', 'the same if every other client awaits it', 'mixed-16', '2pc-16', None, TREES),
    Ratio('tx-contended', '2PC of 32 clients on four nodes ÷ 2PC, 16 clients', 'contended-32', '2pc-16', None, TREES),
    Ratio('tx-refusals', '2PC with 1 % of refusals ÷ 2PC, 16 clients', 'refused-16', '2pc-16', None, TREES),
    Ratio('tx-guard', 'guarded ÷ plain transactions in one database, 16 clients',
          'guarded-16', 'local-16', 0.6, DATABASES),
    Ratio('tx-own', 'own connections ÷ bare prepared transactions, 16 clients', 'own-16', 'bare-16', 0.7, DATABASES),
    Ratio('tx-scope', 'the same with `TransactionScope`', 'scope-16', 'bare-16', 0.5, DATABASES),
    Ratio('tx-grains', "transfers between new grains ÷ Orleans' transactions, 16 clients",
          'new-grains-16', 'orleans-16', 2, GRAINS),
    Ratio('tx-old-grains', 'the same after 1,000 transactions of each grain', 'old-grains-16', 'orleans-16', 2, GRAINS),
    Ratio('tx-eight-grains', "eight accounts in random order ÷ Orleans' transactions with ordered keys, 16 clients",
          'eight-grains-16', 'eight-orleans-16', 1.2, GRAINS),
    Ratio('tx-hot-grain', 'the same with one account in every transfer',
          'hot-grains-16', 'hot-orleans-16', 0.8, GRAINS),
    Ratio('tx-outbox', "two grains and a row in one commit ÷ Orleans' commit and then an insert, 16 clients",
          'outbox-16', 'dual-16', 0.6, CLUSTER),
    Ratio('tx-services-1', 'three services ÷ their databases enlisted in one process, 1 client',
          'services-1', 'enlisted-1', 0.7, SERVICES),
    Ratio('tx-services-16', 'the same with 16 clients', 'services-16', 'enlisted-16', 0.7, SERVICES),
    Ratio('tx-services-local-1', 'three services ÷ the same with plain local commits, 1 client',
          'services-1', 'unsafe-1', None, SERVICES),
    Ratio('tx-services-local-16', 'the same with 16 clients', 'services-16', 'unsafe-16', None, SERVICES),
    Ratio('tx-far-services', 'three services with the attribute on the slower network ÷ plain local commits, 1 client',
          'attributes-1', 'unsafe-1', None, FAR_SERVICES),
    Ratio('tx-far-services-16', 'the same with 16 clients', 'attributes-16', 'unsafe-16', None, FAR_SERVICES),
    *_works('tx-work', WORKS, ''),
    *_works('tx-work-far', FAR_WORKS, ' on the slower network'),
    Ratio('tx-carts', 'orders with three calls to one service, 128 callers ÷ 32 callers',
          'carts-128', 'carts-32', 0.8, CARTS),
    Ratio('tx-carts-continued', 'the same with `Continues`', 'continued-carts-128', 'continued-carts-32', 0.8, CARTS),
)}
