"""A PostgreSQL server for the rows of transactions."""
import glob
import os
import shutil
import tempfile

from .process import StepFailed, run


class Postgres:
    """A context manager that stops the server and removes its data on exit. It flushes each commit."""

    def __init__(self, setting):
        found = sorted(glob.glob('/usr/lib/postgresql/*/bin/pg_ctl'))
        if not found:
            raise StepFailed("this row needs Debian's package postgresql")
        self._programs, self._port = os.path.dirname(found[-1]), setting.base + 90
        self._parent, self._directory = os.path.dirname(setting.directory), ''
        self.connection = f'Host=127.0.0.1;Port={self._port};Username=bench;Database=postgres'

    def __enter__(self):
        # PostgreSQL refuses to run as root, and its user cannot enter the directory of the other servers.
        self._directory = tempfile.mkdtemp(prefix='gk-bench-postgres-', dir=self._parent)
        try:
            if os.getuid() == 0:
                shutil.chown(self._directory, 'postgres')
            self._run('initdb', '-D', self._directory, '--no-sync', '--auth=trust', '--username=bench')
            options = (f'-p {self._port} -k {self._directory} -c listen_addresses=127.0.0.1 '
                       '-c max_connections=300 -c max_prepared_transactions=600')
            self._run('pg_ctl', '-D', self._directory, '-l', f'{self._directory}/log', '-o', options, '-w', 'start')
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self._run('pg_ctl', '-D', self._directory, '-m', 'immediate', '-w', 'stop', check=False)
        shutil.rmtree(self._directory, ignore_errors=True)

    def execute(self, statement):
        self._run('psql', '-h', '127.0.0.1', '-p', self._port, '-U', 'bench', '-d', 'postgres', '-c', statement)

    def _run(self, program, *arguments, check=True):
        user = ['runuser', '-u', 'postgres', '--'] if os.getuid() == 0 else []
        run([*user, os.path.join(self._programs, program), *arguments], 120, check=check)
