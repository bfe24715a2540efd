"""The database servers of tests/Databases/try. Each has the databases orders and stock, which the user shop changes."""
import os
import pathlib
import re
import shutil
import signal
import subprocess
import time

from harness import POSTGRES

DATABASES = 'orders', 'stock'
TABLE = 'CREATE TABLE orders (id char(32) PRIMARY KEY)'
MYSQLD = os.environ.get('GRAINKEEPER_MYSQLD')


def wait_for(what, condition, seconds=120):
    end = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < end, f'{what} has not happened within {seconds} s'
        time.sleep(0.1)
    return result


class Server:
    running = []

    def __init__(self, folder, port, host='127.0.0.1'):
        self.folder, self.port, self.host, self.process = folder, port, host, None

    def start(self, *options):
        with open(f'{self.folder}.log', 'a') as log:
            self.process = subprocess.Popen([*self.command(), *options], stdout=log, stderr=log, user=self.user,
                                            cwd=self.folder.parent, start_new_session=True)
        Server.running.append(self)
        wait_for(f'the start of {self.folder}', lambda: self.sql('SELECT 1', check=False))
        return self

    def stop(self, crashes=False):
        self.process.send_signal(self.signals[crashes])
        self.process.wait(120)
        Server.running.remove(self)

    def remove(self):
        self.stop(crashes=True)
        shutil.rmtree(self.folder)

    def run(self, *command, check=True):
        done = subprocess.run([*map(str, command)], user=self.user, cwd=self.folder.parent, text=True,
                              capture_output=True)
        assert done.returncode == 0 or not check, f'{command}: {done.stdout}{done.stderr}'
        return done.stdout.splitlines()

    def copy(self, name, port):
        self.run('cp', '-a', self.folder, name)
        return type(self)(self.folder.parent / name, port)

    def orders(self):
        return [set(self.sql('SELECT id FROM orders', database)) for database in DATABASES]


class Postgres(Server):
    name, user, signals = 'PostgreSQL', 'postgres' if os.getuid() == 0 else None, (signal.SIGINT, signal.SIGQUIT)
    programs = pathlib.Path(os.environ.get('GRAINKEEPER_POSTGRES', POSTGRES))

    def initialize(self):
        self.run(self.programs / 'initdb', '-D', self.folder, '-Nk', '-U', 'admin', '--wal-segsize=1', '-A', 'trust')
        (self.folder / 'pg_hba.conf').write_text(
            'host all shop all scram-sha-256\nhost all,replication admin all trust\nlocal all admin trust\n')
        return self

    def create(self, password):
        self.initialize().start().sql(f"CREATE ROLE shop LOGIN PASSWORD '{password}'")
        for database in DATABASES:
            self.sql(f'CREATE DATABASE {database}')
            self.sql(f'{TABLE}; GRANT INSERT ON orders TO shop', database)
        return self

    def command(self):
        return [self.programs / 'postgres', '-D', self.folder, '-p', str(self.port), '-h', self.host, '-k', '',
                '--max_prepared_transactions=100', '--shared_buffers=16MB']

    def address(self):
        return '-h', self.host, '-p', self.port, '-U', 'admin'

    def sql(self, text, database='postgres', check=True):
        return self.run(self.programs / 'psql', *self.address(), '-XAtqc', text, database, check=check)

    def prepared(self):
        return self.sql('SELECT gid FROM pg_prepared_xacts')

    def back_up(self, name, *options):
        self.run(self.programs / 'pg_basebackup', *self.address(), '-D', name, '-c', 'fast', '-N', *options)
        return Postgres(self.folder.parent / name, self.port)

    def disconnect_programs(self):
        self.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'shop'")

    def connection_strings(self, *others):
        hosts = ','.join(f'{server.host}:{server.port}' for server in (self, *others))
        target = ';Target Session Attributes=primary' if others else ''
        return [f'Host={hosts}{target};Username=shop;Database={d};GSS Encryption Mode=Disable' for d in DATABASES]


class MySql(Server):
    name, user, signals = 'MySQL' if MYSQLD else 'MariaDB', Postgres.user, (signal.SIGTERM, signal.SIGKILL)

    def settings(self):
        return ['--no-defaults', f'--datadir={self.folder}', '--innodb-buffer-pool-size=32M',
                *(['--mysqlx=OFF', '--innodb-redo-log-capacity=8M'] if MYSQLD else ['--innodb-log-file-size=8M'])]

    def initialize(self):
        self.run(*([MYSQLD, *self.settings(), '--initialize-insecure'] if MYSQLD else [
            'mariadb-install-db', *self.settings(), '--auth-root-authentication-method=normal', '--skip-test-db']))
        return self

    def create(self, password):
        self.initialize().start().sql(f"CREATE USER shop IDENTIFIED BY '{password}'; CREATE USER replica; "
                                      'GRANT REPLICATION SLAVE ON *.* TO replica'
                                      + ('; GRANT XA_RECOVER_ADMIN ON *.* TO shop' if MYSQLD else ''))
        manual = (pathlib.Path(__file__).resolve().parents[2] / 'docs/use/transactions-programs.md').read_text()
        for database in DATABASES:
            self.sql(f'CREATE DATABASE {database}; GRANT SELECT, INSERT, DELETE ON {database}.* TO shop')
            self.sql(f"{TABLE}; {re.search('```sql(.*?)```', manual, re.S)[1]}", database)
        return self

    def command(self):
        return [MYSQLD or '/usr/sbin/mariadbd', *self.settings(), f'--port={self.port}', f'--bind-address={self.host}',
                f'--socket={self.folder}/socket', f'--server-id={self.host[-1]}', '--log-bin=binary',
                '--binlog-format=ROW', '--sync-binlog=1']

    def sql(self, text, database='mysql', check=True):
        client = pathlib.Path(MYSQLD).with_name('mysql') if MYSQLD else 'mariadb'
        options = '--no-defaults', '-uroot', f'-S{self.folder}/socket'
        return self.run(client, *options, '-Ne', text, database, check=check)

    def prepared(self):
        return self.sql('XA RECOVER')

    def back_up(self, name):
        """The copy of a suspended server is an atomic snapshot."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED)
        try:
            return self.copy(name, self.port)
        finally:
            self.process.send_signal(signal.SIGCONT)

    def disconnect_programs(self):
        for session in self.sql("SELECT id FROM information_schema.processlist WHERE user = 'shop'"):
            self.sql(f'KILL {session}', check=False)

    def connection_strings(self, *others):
        hosts = ','.join(server.host for server in (self, *others))
        return [f'Server={hosts};Port={self.port};User ID=shop;Database={d};SSL Mode=None;AllowPublicKeyRetrieval=true'
                for d in DATABASES]
