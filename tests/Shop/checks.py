"""What must hold during the year, and at its end."""
import collections
import json
import re
import socket
import struct
import time

from installation import ALARM_SPEED, ARCHIVE, ITEMS, REGULARS, SERVERS, STOCK, start_thread, wait_for

RESTARTS = {'leader_outage', 'total_outage', 'stop_in_outage', 'upgrade', 'disk', 'certificates'}
CRASHES = {'kill', 'suspension', 'stop_in_outage'}
OUTAGES = CRASHES | {'database_outage', 'total_outage'}

# The events that justify an alarm, and the seconds for which its rule remembers them.
CAUSES = {name: (RESTARTS, 0) for name in ('Down', 'NoLeader', 'NotServing', 'PeerAway', 'LearnerBehind')} | {
    'Restarts': (RESTARTS, 1_800), 'Elections': (RESTARTS, 600), 'CertificateExpires': ({'certificates'}, 0),
    'Quota': ({'backlog_of_nodes', 'backlog_of_bytes'}, 0)}

# These depend on the machine's other work, so they may fire at any time.
MACHINE_ALARMS = {'SlowDisk', 'SlowRequests', 'DiskFullSoon'}
MAX_STALL = 90
MAX_HEAP_GROWTH = 2 << 20

# A client deletes its rows after 64 different locks. Those of an ended session stay for an hour.
ROWS_OF_SESSION = 64 + 16


def expect_equal(what, actual, expected):
    wrong = {key: (actual.get(key), expected.get(key)) for key in {*actual, *expected}
             if actual.get(key, 0) != expected.get(key, 0)}
    assert not wrong, f'{len(wrong)} wrong {what}, as (actual, expected): {dict(sorted(wrong.items())[:10])}'


class Checks:
    def __init__(self, year):
        self.year, self.shop, self.customers, self.sql = year, year.shop, year.customers, year.shop.database.sql
        self.fired, self.stalls = set(), collections.Counter()

    def run(self, check, *arguments):
        try:
            check(*arguments)
        except Exception as error:
            if not self.shop.is_closed:
                self.shop.fail(f'{check.__name__}: {error!r}')

    def numbers(self, query):
        return [int(row or 0) for row in self.sql(query)]

    def table(self, name, key=int):
        return {key(row.split('|')[0]): int(row.split('|')[1]) for row in self.sql(f'table {name}')}

    def alarms_have_causes(self):
        before = set()
        while True:
            now = self.shop.alarms()
            for name in now - before:
                self.shop.log(f'alarm {name}')
                events, memory = CAUSES.get(name, ((), 0))
                if name not in MACHINE_ALARMS and not self.year.has_seen(events, 20 + memory / ALARM_SPEED):
                    self.shop.fail(f'the alarm {name} has no cause')
            self.fired |= (before := now)
            time.sleep(2)

    def catalog_is_always_served(self):
        """Also during deployments and outages. Only a crashed instance stays listed, until its session expires."""
        while not self.shop.is_closed:
            if self.customers.are_awake:
                status, text = self.shop.request('proxy', '/catalog')
                if status == 200:
                    assert json.loads(text)['items'] == ITEMS and json.loads(text)['price'] in self.shop.prices, text
                else:
                    assert self.year.has_seen(CRASHES, 20), f'HTTP {status} {text}'
            time.sleep(0.02 if self.year.has_seen({'configuration'}, 0) else 0.3)

    def work_continues(self):
        """Outside of outages, no order, payment or billing waits for longer than MAX_STALL."""
        waits = {}
        while not self.shop.is_closed:
            unpaid = set(self.customers.amounts) - self.year.charged()
            with self.year.locks['database']:
                oldest = {'billing': self.numbers('select count(*) from invoices')[0]}
            if not self.year.has_seen({'pause'}, 0):
                oldest |= {'payment': min(unpaid, default=None), 'order': min({*self.customers.unanswered} or [None])}
            step = 0 if self.year.has_seen(OUTAGES, 0) else 5
            waits = {work: waits.get(work, -step) + step for work in oldest.items() if work[1] is not None}
            for (kind, key), seconds in waits.items():
                self.stalls[kind] = max(self.stalls[kind], seconds)
                if seconds == MAX_STALL and step:
                    self.shop.fail(f'the {kind} {key} has waited for {seconds} s without an outage')
            time.sleep(5)

    def heap(self, name):
        """Returns the bytes that survive a full collection. A server collects when a trace asks it to."""
        if name not in SERVERS:
            return self.shop.get(name, '/memory')
        provider = 'Microsoft-Windows-DotNETRuntime\0'
        request = struct.pack('<II?IQII', 1, 1, False, 1, 0x800000, 4, len(provider))
        request += provider.encode('utf-16-le') + bytes(4)
        port, = self.shop.folder.glob(f'dotnet-diagnostic-{self.shop.processes[name].pid}-*')
        with socket.socket(socket.AF_UNIX) as trace:
            trace.settimeout(60)
            trace.connect(str(port))
            trace.sendall(b'DOTNET_IPC_V1\0' + struct.pack('<HBBH', 20 + len(request), 2, 3, 0) + request)
            assert trace.recv(28)[17] == 0, f'{name} refuses the trace'
            time.sleep(1)
            metrics = self.shop.request(name, '/metrics')[1]
        size, free = (sum(map(float, re.findall(rf'^dotnet_gc_last_collection_heap_{part}\S* (\S+)', metrics, re.M)))
                      for part in ('size', 'fragmentation'))
        assert size > 0, f'{name} does not report its heap'
        return int(size - free)

    def memory_has_stopped_growing(self, seconds):
        """Compares the least values of the last two thirds of a calm period, because buffers and caches vary."""
        assert (aging := self.shop.request(min(self.shop.editions), '/age', seconds=600))[0] == 200, aging
        names, samples, began = [*SERVERS, *self.shop.editions, 'proxy'], [], time.monotonic()
        orders = len(self.customers.amounts)
        for ninth in range(4, 10):
            time.sleep(max(0, began + seconds * ninth / 9 - time.monotonic()))
            samples.append([self.heap(name) for name in names])
        heaps = {name: (min(sizes[:3]), min(sizes[3:])) for name, sizes in zip(names, zip(*samples))}
        self.shop.log(f'heaps in KiB, and their growth in {(len(self.customers.amounts) - orders) // 3} orders: '
                      + ', '.join(f'{name} {a >> 10} {b - a >> 10:+}' for name, (a, b) in heaps.items()))
        assert all(after - before < MAX_HEAP_GROWTH for before, after in heaps.values()), heaps

    def work_ends(self):
        wait_for('all answers', lambda: not self.customers.unanswered)
        wait_for('all payments', lambda: set(self.customers.amounts) <= self.year.charged())

    def orders_are_those_acknowledged(self):
        assert self.customers.amounts, 'no order was accepted'
        assert (prices := {o['amount'] / o['count'] for o in self.accepted()}) <= self.shop.prices, prices
        expect_equal('orders', self.table('orders'), self.customers.amounts)
        expect_equal('rows of the outbox', self.table('outbox'), self.customers.amounts)

    def payments_have_seen_earlier_rows(self):
        revenues, paid = (self.sql(f'select sum(amount) from {table}') for table in ('revenues', 'outbox'))
        assert revenues == paid, f'the revenues are {revenues}, but the payments {paid}'
        assert not (twice := self.sql('select * from pages group by seller, page having count(*) > 1')), twice

    def failures_of_orders_were_transient(self):
        assert not self.customers.errors['HTTP 500'], self.customers.errors

    def quota_has_refused_no_payment(self):
        """A backlog could also end by luck, when the servers delete the nodes of unused locks."""
        assert not (refusal := re.search('A payment will be repeated.*quota.*', self.logs(), re.I)), refusal[0]

    def items_arrive_twice_only_after_faults(self):
        logs = self.logs()
        twice, recovered = logs.count('is already charged'), logs.count('because the program did not finish it')
        self.shop.log(f'{twice} items arrived twice; workers finished {recovered} transactions')
        repeated = sum(attempts > 1 for attempts in self.customers.attempts.values())
        assert twice <= repeated + self.interruptions(), twice

    def logs(self):
        return ''.join(log.read_text() for log in self.shop.folder.glob('shop*.log'))

    def interruptions(self):
        """A fault can interrupt the payment of each instance."""
        return 3 * sum(name in OUTAGES | RESTARTS | {'deployment', 'stop', 'pause'} for name, _ in self.year.periods)

    def accepted(self):
        return [self.customers.orders[key] | {'amount': amount} for key, amount in self.customers.amounts.items()]

    def each_order_is_charged_once(self):
        entries, balances = collections.Counter(), collections.Counter()
        for order in self.accepted():
            for account, sign in (order['account'], -1), (f'seller{order["item"] % 4}', 1):
                entries[account, order['id']] += 1
                balances[account] += sign * order['amount']
        accounts = {key: self.shop.get('proxy', f'/accounts/{key}') for key in {*balances, *REGULARS}}
        assert all(accounts.values()), f'cannot read {[key for key in accounts if not accounts[key]]}'
        expect_equal('entries', collections.Counter((k, n) for k, a in accounts.items() for n in a['orders']), entries)
        expect_equal('balances', {key: account['balance'] for key, account in accounts.items()}, balances)

    def stock_and_spending_add_up(self):
        stock, spent = dict.fromkeys(range(ITEMS), STOCK), collections.Counter()
        for order in self.accepted():
            stock[order['item']] -= order['count']
            spent[order['customer']] += order['amount']
        expect_equal('items', self.table('stock'), stock)
        expect_equal('customers', self.table('customers', str), spent)

    def receipts_and_invoices_add_up(self):
        total = sum(self.customers.amounts.values())
        wait_for(f'invoices of {total}', lambda: self.numbers('select sum(amount) from invoices') == [total], 60)
        wait_for('all receipts', lambda: not self.sql('select id from outbox except table receipts'), 60)
        expected = dict.fromkeys(self.customers.amounts, 1)
        expect_equal('receipts', collections.Counter(self.numbers('table receipts')), expected)

    def each_period_is_billed_at_most_once(self):
        """The second edition moves the schedule by 5 s, which must not repeat a run."""
        periods = collections.Counter(self.numbers('select time / 30 * 30 from invoices'))
        expect_equal('runs', periods, dict.fromkeys(periods, 1))
        shifts = self.numbers('select time % 30 from invoices order by time')
        assert {shifts[-1]} == {5 * (edition - 1) for edition in self.shop.editions.values()}, shifts

    def nothing_is_locked(self):
        expect_equal('prepared transactions', collections.Counter(self.sql('select gid from pg_prepared_xacts')), {})
        assert (unfinished := json.loads(self.shop.gk('tx', 'list', '-o', 'json'))) == [], unfinished

    def only_needed_nodes_remain(self):
        """Each kind of node has a limit that does not depend on the number of orders. So no lock is left either."""
        grains = len(REGULARS) + 5
        limits = {
            r'/customers/customer\d+': len(REGULARS), r'/catalog/.*': 1 + 2 * ITEMS, r'/services/orders/.*': 3,
            r'/queues/payments/takers/.*': 3, r'/schedules/billing/leader/.*': 3, r'/leaders/receipts/.*': 3,
            r'/locks/invoices/.*': 1, r'/orleans/services/.*': 3 + 2 * grains, r'/archive/.*': ARCHIVE,
            r'/orleans/clusters/.*': 5 + 2 * grains + 2 * self.shop.starts,
            # A record that a worker has finished stays for ten minutes.
            r'/grainkeeper/transactions/[^/]*': self.interruptions(),
            r'/\w*|/(queues|schedules)(/\w+){1,2}|/(services|leaders|locks|orleans|grainkeeper)/\w+': 25, '.*': 0}
        for _ in range(15):
            kinds = collections.defaultdict(list)
            for path in self.shop.gk('ls', '-R', '/', user=self.shop.team).split():
                kinds[next(kind for kind in limits if re.fullmatch(kind, path))].append(path)
            if not (excess := {k: (len(paths), paths[:10]) for k, paths in kinds.items() if len(paths) > limits[k]}):
                return self.shop.log(f'{sum(map(len, kinds.values()))} nodes remain')
            time.sleep(10)
        raise AssertionError(excess)

    def rows_of_locks_are_bounded(self):
        """Makes the rows two hours older. A new instance then deletes those of ended sessions, if it can in 2 s."""
        query, shop = 'select count(*) from grainkeeper_locks group by left(holder, 16)', self.shop
        shop.log(f'rows of locks for each session: {(sessions := self.numbers(query))}')
        assert max(sessions) <= ROWS_OF_SESSION, sessions
        for name in sorted(shop.editions):
            shop.end(name)
            self.sql('update grainkeeper_locks set used_at = used_at - 7200')
            shop.start_instance(name, shop.editions[name])
            start_thread(self.customers.order, name).join(60)
            if len(self.numbers(query)) <= len(shop.editions):
                return
        raise AssertionError(f'rows of ended sessions remain: {self.numbers(query)}')

    def profiles_outlast_their_locks(self):
        """A repeated order may count again."""
        nodes = self.shop.export('/shop')
        for name in REGULARS:
            attempts = [self.customers.attempts[o['id']] for o in self.accepted() if o['customer'] == name]
            visits = json.loads(nodes.get(f'/customers/{name}') or '{}').get('visits', 0)
            assert len(attempts) <= visits <= sum(attempts), f'{name} has {visits} visits for {len(attempts)} orders'

    def ensemble_is_ready_for_production(self):
        self.shop.gk('status', '-a')
        findings = json.loads(self.shop.gk('check', '-o', 'json'))['findings']

        # The servers of this test have their data in a temporary directory.
        assert {finding['item'] for finding in findings} <= {'storage'}, findings

    def alarms_have_cleared(self):
        alarms = self.shop.alarms
        wait_for(f'the end of {alarms()}', lambda: alarms() <= MACHINE_ALARMS, 30 + 1_800 // ALARM_SPEED)

    def run_final(self):
        # The check of rows restarts instances, which would release what they have left locked. So it comes late.
        for check in (self.work_ends, self.orders_are_those_acknowledged, self.failures_of_orders_were_transient,
                      self.quota_has_refused_no_payment, self.items_arrive_twice_only_after_faults,
                      self.each_order_is_charged_once, self.stock_and_spending_add_up,
                      self.payments_have_seen_earlier_rows,
                      self.receipts_and_invoices_add_up, self.each_period_is_billed_at_most_once,
                      self.only_needed_nodes_remain, self.nothing_is_locked, self.profiles_outlast_their_locks,
                      self.rows_of_locks_are_bounded, self.ensemble_is_ready_for_production, self.alarms_have_cleared):
            self.run(check)
