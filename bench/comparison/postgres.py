"""A PostgreSQL server for the rows of transactions."""
import glob
import os
import shutil
import tempfile

from .process import StepFailed, run


class Postgres:
    """A context manager that stops the server and removes its data on exit. It flushes each commit."""

    def __init__(self, setting, flush_us=0, relay=None, prepares=True):
        """With `flush_us`, the data is in memory, and each flush takes that time. Clients use the port `relay`."""
        found = sorted(glob.glob('/usr/lib/postgresql/*/bin/pg_ctl'))
        if not found:
            raise StepFailed("this row needs Debian's package postgresql")
        self._programs, self._port = os.path.dirname(found[-1]), setting.base + (90 if prepares else 94)
        self._parent, self._directory = os.path.dirname(setting.directory), ''
        self._flush_us, self._tools, self._library = flush_us, setting.tools, ''
        self.relay, self._prepared = relay, 600 if prepares else 0
        self.connection = f'Host=127.0.0.1;Port={relay or self._port};Username=bench;Database=postgres'

    def __enter__(self):
        # PostgreSQL refuses to run as root, and its user cannot enter the directory of the other servers.
        parent = '/dev/shm' if self._flush_us else self._parent
        self._directory = tempfile.mkdtemp(prefix='gk-bench-postgres-', dir=parent)
        try:
            if os.getuid() == 0:
                shutil.chown(self._directory, 'postgres')
            self._run('initdb', '-D', self._directory, '--no-sync', '--auth=trust', '--username=bench')
            options = (f'-p {self._port} -k {self._directory} -c listen_addresses=127.0.0.1 '
                       f'-c max_connections=300 -c max_prepared_transactions={self._prepared}')
            self._run('pg_ctl', '-D', self._directory, '-l', f'{self._directory}/log', '-o', options, '-w', 'start',
                      env=self._slow_down() if self._flush_us else None)
            if self._flush_us:
                self._require_slow_flushes()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self._run('pg_ctl', '-D', self._directory, '-m', 'immediate', '-w', 'stop', check=False)
        shutil.rmtree(self._directory, ignore_errors=True)
        if self._library:
            os.remove(self._library)

    def execute(self, statement):
        self._run('psql', '-h', '127.0.0.1', '-p', self._port, '-U', 'bench', '-d', 'postgres', '-c', statement)

    def _slow_down(self):
        # PostgreSQL's user may be unable to read the checkout, and /dev/shm may not allow libraries.
        file, self._library = tempfile.mkstemp(prefix='gk-bench-', suffix='.so', dir=self._parent)
        os.close(file)
        shutil.copy(f'{self._tools}/slowdisk.so', self._library)
        return {'LD_PRELOAD': self._library, 'SLOW_SYNC_US': str(self._flush_us)}

    def _require_slow_flushes(self):
        with open(f'{self._directory}/postmaster.pid') as pid, open(f'/proc/{int(pid.readline())}/maps') as maps:
            if self._library not in maps.read():
                raise StepFailed('PostgreSQL has not loaded slowdisk.so: choose a --dir that allows programs')

    def _run(self, program, *arguments, check=True, env=None):
        user = ['runuser', '-u', 'postgres', '--'] if os.getuid() == 0 else []
        run([*user, os.path.join(self._programs, program), *arguments], 120, env, check)
