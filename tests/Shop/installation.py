"""The shop's processes. Their commands, settings and alarms are read from the manual."""
import base64
import collections
import http.client
import json
import os
import pathlib
import re
import signal
import subprocess
import threading
import time

from harness import Postgres, free_ports

ROOT = pathlib.Path(__file__).resolve().parents[2]
SERVER = ROOT / 'src/Silo/bin/Release/net10.0/GrainKeeper.Silo'
GK = ROOT / 'src/Console/bin/Release/net10.0/gk'
SERVERS = {f'server{n}': f'127.0.0.{n}' for n in (1, 2, 3)}
ITEMS, STOCK, ARCHIVE = 12, 1_000_000, 500
REGULARS = [f'customer{n}' for n in range(20)]

# Before the upgrade, a node with data must exist before its first lock (upgrade.md). The other customers come later.
EARLY_REGULARS = REGULARS[:10]

# The alarms' times are divided by this number, because some would need half an hour to clear.
ALARM_SPEED = 10


def manual(page):
    return (ROOT / 'docs/use' / page).read_text()


def wait_for(what, find, seconds=180):
    until = time.monotonic() + seconds
    while not (found := find()):
        assert time.monotonic() < until, f'not within {seconds} s: {what}'
        time.sleep(1)
    return found


def start_thread(work, *arguments):
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


class Installation:
    def __init__(self, folder, program):
        ports = free_ports()
        self.folder, self.program, self.ports = folder, program, collections.defaultdict(lambda: next(ports))
        self.processes, self.editions, self.failures, self.starts = {}, {}, [], 0
        self.database, self.began = Postgres(folder, self.ports['sql']), time.monotonic()
        self.settings, self.prices, self.is_closed = {'Price': 10, 'Paused': 0}, set(), False
        self.settings_lock, self.launch_lock = threading.Lock(), threading.Lock()
        self.administrator = {
            'GK_SERVER': ','.join(f'{host}:{self.ports["3888"]}' for host in SERVERS.values()),
            'GK_CLUSTER': 'first', 'GK_TLS_TRUST': 'certs/ca.pem', 'GK_TLS_CERT': 'certs/admin.pem'}
        self.team = self.administrator | {'GK_TLS_CERT': 'certs/shop.pem', 'GK_DEFAULT_ACL': 'inherit'}
        self.team['GK_SERVER'] += '/shop'

    def log(self, text):
        print(f'{time.strftime("%T")} {time.monotonic() - self.began:5.0f} s  {text}\n', end='', flush=True)

    def fail(self, text):
        self.failures.append(text)
        self.log(f'FAILED: {text}')

    def run(self, *command, variables=None, text=''):
        result = subprocess.run([str(word) for word in command], cwd=self.folder, env=os.environ | (variables or {}),
                                input=text, capture_output=True, text=True, timeout=300)
        assert result.returncode == 0, f'{command[1:]}: {result.stdout}{result.stderr}'
        return result.stdout

    def gk(self, *arguments, user=None, text=''):
        return self.run(GK, '--timeout', 240, *arguments, variables=user or self.administrator, text=text)

    def export(self, path, *options, user=None):
        """Returns the data of each node."""
        nodes = map(json.loads, self.gk(*options, 'export', path, '-', user=user).splitlines())
        return {n['path']: base64.b64decode(n.get('data', '')).decode(errors='replace') for n in nodes if 'path' in n}

    def request(self, name, path, body=None, seconds=120):
        """Returns the status and the text of the answer; the status 0 if none arrives."""
        connection = http.client.HTTPConnection(SERVERS.get(name, '127.0.0.1'), self.ports[name], timeout=seconds)
        try:
            connection.request(
                'POST' if body else 'GET', path, body and json.dumps(body), {'Content-Type': 'application/json'})
            response = connection.getresponse()
            return response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return 0, repr(error)
        finally:
            connection.close()

    def get(self, name, path):
        status, text = self.request(name, path)
        return json.loads(text) if status == 200 else None

    def open(self):
        self.database.start()
        self.database.sql(f'''
            create table stock as select item, {STOCK} as count from generate_series(0, {ITEMS - 1}) item;
            create table customers (name text primary key, spent int);
            create table orders (id int primary key, amount int);
            create table outbox (id int primary key, amount int);
            create table revenues as select seller, 0 as amount from generate_series(0, 3) seller;
            create table pages (seller int, page int);
            create table receipts (id int);
            create table invoices (time bigint, amount int)''')
        self.found_ensemble()
        nodes = ['settings', 'catalog', 'catalog/Items', 'customers', *(f'customers/{c}' for c in EARLY_REGULARS)]
        nodes += [f'catalog/Items/{n}{rest}' for n in range(ITEMS) for rest in (' 10', '/Name tea')]

        # A quota's reserve is a share of its limit, so the team needs some data.
        nodes += ['archive', *(f'archive/{n} {"a" * 400}' for n in range(ARCHIVE))]
        self.gk('shell', user=self.team, text=''.join(f'create /{node}\n' for node in nodes))
        self.configure()
        settings = json.loads(self.localize(manual('production.md').split('```json')[1].split('```')[0]))
        levels = {'Default': 'Warning', 'GrainKeeper': 'Information'}
        settings |= {'postgres': self.database.connection_string, 'Logging': {'LogLevel': levels}}
        (self.folder / 'appsettings.json').write_text(json.dumps(settings))
        for number in (1, 2, 3):
            self.start_instance(f'shop{number}', 1)
        self.launch_host('proxy', 1)
        self.start_prometheus()
        wait_for('the proxy serves', lambda: self.get('proxy', '/catalog'))

    def localize(self, text):
        for letter, host in zip('abc', SERVERS.values()):
            text = text.replace(f'{letter}.example', host)
        text = text.replace('../certs', 'certs').replace('/etc/grainkeeper', f'{self.folder}/certs')
        return re.sub(r'\b(2281|[23][89]88)\b', lambda port: str(self.ports[port[0]]), text)

    def found_ensemble(self):
        """bash expands the page's commands. The check for production runs at the end, after the upgrade."""
        page = self.localize(manual('production.md').split('## Connect')[0])
        recorder = r'''apt-get() { :; }; scp() { :; }; ssh() { [[ $2 != cat* ]] || cat >server$id.cfg; }
                       gk() { printf '%s\t' "$@"; echo; }'''
        for line in self.run('bash', '-ec', '\n'.join([recorder, *re.findall('^    (.*)', page, re.M)])).splitlines():
            words = line.split('\t')[:-1]
            if words[0] == 'init':
                self.launch_servers(*SERVERS)
            if words[0] == 'setquota' and words[1] == '/shop':
                self.usual_quota = words
            if words[0] != 'check':
                self.gk(*words)

    def start_prometheus(self):
        def shorten(match):
            return f'{match[1]}{int(match[2]) * {"s": 1, "m": 60, "h": 3600}[match[3]] // ALARM_SPEED}s'

        rules = re.sub(r'(for: |\[)(\d+)([smh])\b', shorten, manual('monitoring/alerts.yml'))
        targets = json.dumps([f'{host}:{self.ports["metrics"]}' for host in SERVERS.values()])
        settings = re.sub(r'targets: .*', f'targets: {targets}', manual('monitoring/prometheus.yml'))
        (self.folder / 'alerts.yml').write_text(rules)
        (self.folder / 'prometheus.yml').write_text(settings.replace('15s', '4s') + 'global: {evaluation_interval: 4s}')
        self.launch('prometheus', 'prometheus', '--config.file=prometheus.yml', '--storage.tsdb.path=prometheus',
                    f'--web.listen-address=127.0.0.1:{self.ports["prometheus"]}')
        wait_for('Prometheus serves', lambda: self.get('prometheus', '/api/v1/alerts'))

    def alarms(self):
        alerts = self.get('prometheus', '/api/v1/alerts')['data']['alerts']
        return {a['labels']['alertname'].removeprefix('GrainKeeper') for a in alerts if a['state'] == 'firing'}

    def configure(self, **changes):
        with self.settings_lock:
            self.settings |= changes
            self.prices.add(self.settings['Price'])
            self.gk('set', '/settings', json.dumps(self.settings), user=self.team)

    def launch(self, name, *command):
        with self.launch_lock, open(self.folder / f'{name}.log', 'a') as log:
            assert not self.is_closed
            # Servers read settings from variables with this prefix.
            variables = {key: value for key, value in os.environ.items() if not key.startswith('GRAINKEEPER_')}
            process = self.processes[name] = subprocess.Popen(
                command, cwd=self.folder, env=variables | {'TMPDIR': self.folder}, stdout=log, stderr=log)
        start_thread(self.supervise, name, process)

    def supervise(self, name, process):
        """Restarts a process that ends by itself, so that the run can find further faults."""
        code = process.wait()
        if self.processes.get(name) is process:
            self.fail(f'{name} has stopped by itself, with the exit code {code}')
            time.sleep(10)
            if self.processes.get(name) is process:
                self.launch(name, *process.args)

    def launch_servers(self, *names):
        for name in names:
            host = SERVERS[name]
            settings = [f'dataDir={self.folder}/{name}', f'secureClientPortAddress={host}',
                        f'admin.serverAddress={host}', f'admin.serverPort={self.ports[name]}',
                        f'metricsProvider.httpHost={host}', f'metricsProvider.httpPort={self.ports["metrics"]}']
            self.launch(name, self.program, 'serve', '--config', f'{name}.cfg',
                        *(word for setting in settings for word in ('--set', setting)))

    def start_servers(self, *names):
        self.launch_servers(*names)
        wait_for('all servers are ready', lambda: all(self.request(name, '/readyz')[0] == 200 for name in SERVERS))

    def leader(self):
        return wait_for('a leader', lambda: [s for s in SERVERS if self.request(s, '/readyz?role=leader')[0] == 200])[0]

    def launch_host(self, name, edition, *settings):
        self.launch(name, ROOT / f'tests/Shop/bin/{edition}/net10.0/GrainKeeper.Shop', *settings,
                    f'--urls=http://127.0.0.1:{self.ports[name]}', '--hostBuilder:reloadConfigOnChange=false')

    def start_instance(self, name, edition):
        self.launch_host(name, edition, f'--silo={self.ports[name, "silo"]}', f'--migrate={self.starts == 0}')
        self.editions[name] = edition
        self.starts += 1
        wait_for(f'{name} serves', lambda: self.get(name, '/catalog'))

    def end(self, name, number=signal.SIGTERM, seconds=60):
        process = self.processes.pop(name)
        process.send_signal(number)
        try:
            if process.wait(seconds) != 0 and number == signal.SIGTERM:
                self.fail(f'{name} has stopped with the exit code {process.returncode}')
        except subprocess.TimeoutExpired:
            self.fail(f'{name} has not stopped within {seconds} s')
            process.kill()

    def close(self):
        with self.launch_lock:
            self.is_closed = True
        for name in list(self.processes):
            self.end(name, signal.SIGKILL)
        self.database.stop()
