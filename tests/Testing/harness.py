"""Ports and PostgreSQL for the scripts of long checks."""
import contextlib
import os
import pathlib
import shutil
import socket
import subprocess

POSTGRES = max(pathlib.Path('/usr/lib/postgresql').glob('*/bin'))


def free_ports():
    """Yields ports that neither outgoing connections nor other tests take during a restart."""
    with contextlib.ExitStack() as claims:
        for port in range(10_000, 11_000):
            with socket.socket() as probe:
                try:
                    probe.bind(('', port))
                    claims.enter_context(socket.socket(socket.AF_UNIX)).bind(f'\0grainkeeper-port-{port}')
                except OSError:
                    continue
            yield port


class Postgres:
    def __init__(self, folder, port, settings='-c max_prepared_transactions=300 -c max_connections=300'):
        self.settings = settings
        self.folder, self.port, self.user = folder, port, 'postgres' if os.getuid() == 0 else None
        self.connection_string = f'Host=127.0.0.1:{port};Username=test;Database=postgres'
        if self.user:
            shutil.chown(folder, self.user)
        self.run('initdb', '-D', 'sql', '--no-sync', '-A', 'trust', '-U', 'test')

    def run(self, program, *arguments):
        return subprocess.check_output([POSTGRES / program, *arguments], user=self.user, cwd=self.folder, text=True)

    def start(self):
        self.run('pg_ctl', '-D', 'sql', '-l', 'sql.log', '-w', 'start', '-o', f'-p {self.port} -h 127.0.0.1 '
                 f'-k {self.folder} {self.settings}')

    def stop(self, mode='immediate'):
        if (self.folder / 'sql/postmaster.pid').exists():
            self.run('pg_ctl', '-D', 'sql', '-m', mode, 'stop')

    def sql(self, text):
        """Returns a line for each row, with | between the columns."""
        return self.run('psql', f'postgresql://test@127.0.0.1:{self.port}/postgres', '-XAtc', text).splitlines()
