"""The events of a year. Events overlap unless they need the same thing."""
import collections
import contextlib
import json
import math
import random
import re
import shutil
import signal
import threading
import time

from installation import ITEMS, REGULARS, SERVER, SERVERS, manual, start_thread, wait_for

Event = collections.namedtuple('Event', 'run needs times follows_upgrade')
EVENTS = {}


def event(*needs, times=1, follows_upgrade=False):
    return lambda run: EVENTS.setdefault(run.__name__, Event(run, needs, times, follows_upgrade)).run


class Year:
    def __init__(self, shop, customers):
        self.shop, self.customers, self.periods, self.upgraded = shop, customers, [], threading.Event()

        # A host cannot start or deregister without a majority, so such a step holds "majority".
        self.locks = {name: threading.Lock() for name in ('load', 'instances', 'servers', 'database', 'majority')}

    def run(self, names, seed, seconds):
        """Starts the events in groups of three, a few seconds apart, and returns when all have ended."""
        dice, began = random.Random(seed), time.monotonic()
        names = dice.sample(names, len(names))
        if 'upgrade' in names:
            # The last release must have stored data, and met some events.
            early = [n for n, name in enumerate(names) if name != 'upgrade' and not EVENTS[name].follows_upgrade][:3]
            names = [names[n] for n in sorted(range(len(names)), key=lambda n: n not in early)]
            first = next(n for n, name in enumerate(names) if name == 'upgrade' or EVENTS[name].follows_upgrade)
            names[names.index('upgrade')], names[first] = names[first], 'upgrade'
        else:
            self.finish_upgrade()
        interval = 0.9 * seconds / math.ceil(len(names) / 3)
        for thread in [start_thread(self.run_event, name, n // 3 * interval + dice.uniform(5, 15), dice.random())
                       for n, name in enumerate(names)]:
            thread.join()
        time.sleep(max(0, began + seconds - time.monotonic()))

    def run_event(self, name, delay, seed):
        time.sleep(delay)
        if EVENTS[name].follows_upgrade:
            self.upgraded.wait()
        with contextlib.ExitStack() as held:
            for need in filter(EVENTS[name].needs.__contains__, self.locks):
                held.enter_context(self.locks[need])
            self.shop.log(f'{name} begins, after {len(self.customers.amounts)} orders')
            try:
                with self.period(name):
                    EVENTS[name].run(self, self.shop, random.Random(seed))
            except Exception as error:
                self.shop.fail(f'{name}: {error!r}')
            self.shop.log(f'{name} has ended')
        if name == 'upgrade':
            self.finish_upgrade()

    def finish_upgrade(self):
        self.customers.regulars = REGULARS
        self.upgraded.set()

    @contextlib.contextmanager
    def period(self, name):
        self.periods.append(period := [name, math.inf])
        try:
            yield
        finally:
            period[1] = time.monotonic()

    def has_seen(self, names, seconds):
        """Whether one of these events runs, or has ended in the last seconds."""
        return any(name in names and end > time.monotonic() - seconds for name, end in self.periods)

    def expect_alarm(self, name):
        try:
            wait_for(f'the alarm {name}', lambda: name in self.shop.alarms(), 60)
        except AssertionError as error:
            self.shop.fail(str(error))

    def choose_busy_instance(self, dice):
        """Sends an instance a slow order, so that a fault finds it between the reads and the writes."""
        name = dice.choice(sorted(self.shop.editions))
        start_thread(lambda: self.customers.order(name, item=0, delay=2))
        time.sleep(1)
        return name

    @event('instances', times=3)
    def deployment(self, shop, dice):
        """Replaces each instance by one of the other edition, so the second deployment is a rollback."""
        for name in dice.sample(sorted(shop.editions), 3):
            with self.locks['majority']:
                shop.start_instance(f'shop{shop.starts + 1}', 3 - shop.editions.pop(name))
                shop.end(name)

    @event('instances', 'majority')
    def stop(self, shop, dice):
        shop.end(name := self.choose_busy_instance(dice))
        shop.start_instance(name, shop.editions[name])

    @event('instances', times=2)
    def kill(self, shop, dice):
        shop.end(name := self.choose_busy_instance(dice), signal.SIGKILL)
        time.sleep(dice.uniform(0, 15))
        with self.locks['majority']:
            shop.start_instance(name, shop.editions[name])

    @event('instances', times=2)
    def suspension(self, shop, dice):
        process = shop.processes[self.choose_busy_instance(dice)]
        process.send_signal(signal.SIGSTOP)
        with self.customers.ordering(1, 1, item=0):
            time.sleep(dice.uniform(13, 17))
        process.send_signal(signal.SIGCONT)
        time.sleep(10)

    @event('load', follows_upgrade=True)
    def backlog_of_nodes(self, shop, dice):
        self.fill_quota(shop, dice, 'nodes', 150)

    @event('load', follows_upgrade=True)
    def backlog_of_bytes(self, shop, dice):
        self.fill_quota(shop, dice, 'bytes', 30_000)

    def fill_quota(self, shop, dice, unit, space):
        """Lowers the quota, because the manual's would take hours to fill. The shop must then free itself."""
        customers = self.customers
        used = json.loads(shop.gk('listquota', '/shop', '-o', 'json'))[0][unit]['used']
        shop.gk('setquota', '/shop', f'--{unit}-hard', used + space)
        try:
            with self.period('pause'), customers.ordering(3, 0.3):
                refused = customers.errors['QuotaExceededException']
                shop.configure(Paused=1)
                wait_for('a full quota', lambda: customers.errors['QuotaExceededException'] > refused + 10, 300)
                with self.locks['instances'], self.locks['majority']:
                    self.expect_alarm('Quota')
                    self.stop(shop, dice)
                shop.configure(Paused=0)
            backlog = set(customers.amounts)
            wait_for('the end of the backlog', lambda: backlog <= self.charged(), 240)
        finally:
            shop.gk(*shop.usual_quota)
            shop.configure(Paused=0)

    def charged(self):
        with self.locks['database']:
            return set(map(int, self.shop.database.sql('select id from outbox')))

    @event('load')
    def busy_account(self, shop, dice):
        """Orleans' own transactions read the account at the same time."""
        name, until = dice.choice(self.customers.regulars), time.monotonic() + 30
        with self.customers.ordering(8, 1, customer=name, account=name):
            while time.monotonic() < until:
                shop.get('proxy', f'/accounts/{name}')
                time.sleep(0.5)

    @event('load')
    def night(self, shop, dice):
        """Idle connections and the caches of service discovery expire."""
        self.customers.are_awake = False
        time.sleep(90)
        self.customers.are_awake = True

    @event('instances', times=2)
    def configuration(self, shop, dice):
        price = dice.choice([price for price in range(10, 100) if price != shop.settings['Price']])
        shop.configure(Price=price)
        shop.gk('shell', user=shop.team, text=''.join(f'set /catalog/Items/{n % ITEMS} {price}\n' for n in range(200)))
        expected = {'price': price, 'banner': str(price)}.items()
        wait_for('the new price', lambda: all(expected <= shop.get(name, '/catalog').items() for name in shop.editions))

    @event('database', times=2)
    def database_outage(self, shop, dice):
        shop.database.stop(dice.choice(['immediate', 'fast']))
        time.sleep(dice.uniform(10, 30))
        shop.database.start()

    @event('servers', times=2)
    def leader_outage(self, shop, dice):
        shop.processes[name := shop.leader()].send_signal(signal.SIGSTOP)
        time.sleep(dice.choice([0, 8]))
        shop.end(name, signal.SIGKILL)
        self.expect_alarm('Down')
        shop.start_servers(name)

    @event('servers', 'majority')
    def total_outage(self, shop, dice):
        """Lasts longer than the clients' QueueTimeout."""
        first, *others = dice.sample(sorted(SERVERS), 3)
        for name in SERVERS:
            shop.end(name, signal.SIGKILL)
        time.sleep(25)
        shop.launch_servers(first)
        self.expect_alarm('NoLeader')
        shop.start_servers(*others)

    @event('instances', 'servers', 'majority')
    def stop_in_outage(self, shop, dice):
        """The instance cannot deregister."""
        name, servers = self.choose_busy_instance(dice), dice.sample(sorted(SERVERS), 2)
        for server in servers:
            shop.end(server, signal.SIGKILL)
        shop.end(name)
        shop.start_servers(*servers)
        shop.start_instance(name, shop.editions[name])

    @event('servers')
    def upgrade(self, shop, dice):
        shop.gk('backup', 'before-upgrade.gk')
        shop.gk('status', '-a')
        shop.program = SERVER
        for name in sorted(SERVERS, key=shop.leader().__eq__):
            shop.end(name)
            shop.start_servers(name)
            time.sleep(dice.uniform(0, 10))

    @event('servers')
    def disk(self, shop, dice):
        shop.end(name := dice.choice(sorted(SERVERS)), signal.SIGKILL)
        shutil.rmtree(shop.folder / name)
        shop.start_servers(name)

    @event('servers', follows_upgrade=True)
    def certificates(self, shop, dice):
        """One certificate is about to expire, and is renewed. Then the authority and all certificates are replaced."""
        def install(name, *sources):
            (shop.folder / 'next.pem').write_text('\n'.join((shop.folder / s).read_text() for s in sources))
            (shop.folder / 'next.pem').replace(shop.folder / f'certs/{name}.pem')

        host = dice.choice(sorted(SERVERS.values()))
        age_certificate(shop, f'certs/{host}.pem')
        install(host, 'aged.pem', 'aged.key')
        self.expect_alarm('CertificateExpires')
        shop.gk('certs', 'renew')
        wait_for('the end of the alarm', lambda: 'CertificateExpires' not in shop.alarms(), 60)
        clients = ['admin', 'shop', 'billing']
        shop.gk('certs', 'init', '--dir', 'new', '--servers', *SERVERS.values(), '--clients', *clients)
        install('ca', 'certs/ca.pem', 'new/ca.pem')
        time.sleep(10)
        for name in [*SERVERS.values(), *clients]:
            install(name, f'new/{name}.pem')
        time.sleep(10)
        install('ca', 'new/ca.pem')
        time.sleep(6)

        # Only new connections use the new files.
        shop.end(name := shop.leader())
        shop.start_servers(name)
        shop.gk('status', '-a')

    @event('majority', follows_upgrade=True)
    def drill(self, shop, dice):
        """Follows the manual. The copy must have every payment from before the backup."""
        page = shop.localize(manual('recovery.md').split('## Practise a restore')[1].split('\n## ')[0])
        page = page.replace('super:DIGEST', shop.gk('digest', 'super', text='drill\n').strip())
        lines, user = re.findall('^ {7}(.*)', page, re.M), {'GK_AUTH': 'digest:super:drill'}
        backup, serve, restore, listing = [line.split()[1:] for line in lines if ' ' in line]
        (shop.folder / 'drill.cfg').write_text('\n'.join(line for line in lines if ' ' not in line))
        charged = self.charged()
        shop.gk(*backup)
        shop.launch('drill', SERVER, *serve)
        shop.gk(*restore, user=user)
        assert shop.gk(*listing, user=user).split() == ['billing', 'shop', 'zookeeper']
        states = shop.export('/shop/orleans/services', *listing[:-2], user=user)
        shop.end('drill')
        shutil.rmtree(shop.folder / 'drill.data')
        accounts = collections.Counter(
            key for state in states.values() for key in {*','.join(re.findall(r'\[([\d,]+)]', state)).split(',')})
        missing = {key for key in charged if accounts[str(key)] != 2}
        assert not missing, f'the copy lacks the payments {sorted(missing)[:10]}'


def age_certificate(shop, file):
    """Writes aged.pem and aged.key: the same certificate on the last day of its year."""
    start = time.strftime('%y%m%d%H%M%SZ', time.gmtime(time.time() - 364 * 86_400))
    (shop.folder / 'issued').write_text('')
    (shop.folder / 'openssl.cfg').write_text(
        '[own]\ndatabase=issued\nserial=serial\npolicy=names\ncopy_extensions=copy\n[names]\ncommonName=supplied\n')
    for command in (f'pkey -in {file} -out aged.key',
                    f'x509 -in {file} -x509toreq -copy_extensions copy -key aged.key -out aged.csr',
                    'ca -batch -config openssl.cfg -name own -cert certs/ca.pem -keyfile certs/ca.key -md sha256 '
                    f'-rand_serial -outdir . -notext -startdate {start} -days 1 -in aged.csr -out aged.pem'):
        shop.run('openssl', *command.split())
