#!/usr/bin/python3
"""Freezes what a release stores, for the tests that open it with every later version.

    tests/Fixtures/freeze.py VERSION COMMIT [--source FOLDER] [--only servers|grains]

The folder VERSION gets these files, each written by the release's own programs:

    data.tar.gz         the data directories of three killed servers, and content.json: the nodes that they served
    recovered.tar.gz    the same after two servers lost their disks, and "gk recover"; since 0.5.0
    backup.gk.gz        a backup of the first state, since 0.2.0. Before that, TREE.jsonl.gz has an export
    grains.tar.gz       grain states in both of Orleans' formats, with the data of their server; since 0.10.0

It needs Linux, the .NET SDK and the package python3-kazoo. Never freeze a release again to make a test pass.
"""
import argparse
import base64
import contextlib
import datetime
import gzip
import io
import json
import logging
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import time

from kazoo.client import KazooClient
from kazoo.security import make_acl, make_digest_acl, make_digest_acl_credential

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / 'Testing'))
from harness import free_ports

TESTS = pathlib.Path(__file__).resolve().parents[1]
SERVERS = (1, 2, 3)
OBSERVER = 4
TREES = ('root', 'other')
PROTOCOLS = ('2pc', '3pc', 'paxos')
HOUR_MS = 3_600_000
THIRTY_YEARS_MS = 30 * 365 * 24 * HOUR_MS
OUTPUT = 'bin/Release/net10.0'

# Servers store the host names of their clients.
ON_LOCALHOST = ['unshare', '--map-root-user', '--uts', 'sh', '-c', 'hostname localhost && exec "$@"', 'sh']


def build(project, version):
    subprocess.run(['dotnet', 'build', project, '-c', 'Release', '-v', 'q', f'-p:ReleaseVersion={version}',
                    '-p:RunAnalyzers=false', '-p:CompileAhead=false', '-p:PublishReadyToRun=false',
                    '-p:GenerateDocumentationFile=false', '-p:EnforceCodeStyleInBuild=false',
                    '-p:TreatWarningsAsErrors=false'], check=True)


def wait_until(condition, what):
    deadline = time.monotonic() + 180
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f'after 180 s: {what}')
        time.sleep(0.3)


class Ensemble:
    """Three servers of a release, with the cluster id and the secret of Ensemble.cs in Process.Tests."""

    def __init__(self, source, folder):
        self.source, self.folder, self.running = source, folder, []
        self.free = free_ports()
        self.ports = {n: [next(self.free) for _ in range(3)] for n in (*SERVERS, OBSERVER)}
        lines = [f'server.{n}=127.0.0.1:{silo}:{gateway}{":observer" * (n == OBSERVER)};127.0.0.1:{client}'
                 for n, (silo, gateway, client) in self.ports.items()]
        (folder / 'zoo.cfg').write_text('\n'.join([
            *lines, 'clusterId=process-tests', 'secret=a secret of the process tests', 'admin.enableServer=false',
            'DigestAuthenticationProvider.superDigest=' + make_digest_acl_credential('super', 'secret'),
            'reconfigEnabled=true', f'maxSessionTimeout={HOUR_MS}', 'log.segmentBytes=65536', '']))

    def gk(self, *arguments, text=None):
        servers = ','.join(f'127.0.0.1:{self.ports[n][1]}' for n in SERVERS)
        return subprocess.run(
            [*ON_LOCALHOST, self.source / 'src/Console' / OUTPUT / 'gk', '--server', servers, '--timeout', '120',
             '--cluster', 'process-tests', '--auth', 'digest:super:secret', *arguments],
            input=text, stdout=subprocess.PIPE, text=True, check=True, cwd=self.folder, timeout=300).stdout

    def shell(self, tree, lines):
        return self.gk('--tree', tree, 'shell', text='\n'.join(lines) + '\n')

    def connect(self, server=1):
        client = KazooClient(f'127.0.0.1:{self.ports[server][2]}', timeout=HOUR_MS / 1000,
                             connection_retry={'max_tries': -1, 'max_delay': 1})
        client.start(180)
        client.add_auth('digest', 'super:secret')
        return client

    def start(self, servers, *settings):
        for n in servers:
            with (self.folder / f'{n}.log').open('a') as log:
                self.running.append(subprocess.Popen(
                    [*ON_LOCALHOST, self.source / 'src/Silo' / OUTPUT / 'GrainKeeper.Silo', 'serve', '--id', str(n),
                     '--config', 'zoo.cfg', *(word for s in (f'dataDir={n}', *settings) for word in ('--set', s))],
                    cwd=self.folder, stdout=log, stderr=log))

    def wait_for_all(self):
        """Waits until each server serves root."""
        for n in SERVERS:
            with session(self.connect(n)) as client:
                client.sync('/')

    def kill(self):
        for process in self.running:
            process.kill()
        while self.running:
            self.running.pop().wait()


@contextlib.contextmanager
def session(client):
    try:
        yield client
    finally:
        client.stop()
        client.close()


def write(ensemble, top):
    """Creates nodes of every kind below a new node of each tree."""
    for protocol in PROTOCOLS:
        parts = [{'tree': tree, 'operations': [{'create': f'{top}/{protocol}', 'data': tree}]} for tree in TREES]
        (ensemble.folder / f'{protocol}.json').write_text(json.dumps({'protocol': protocol, 'participants': parts}))
    for tree in reversed(TREES):
        ensemble.shell(tree, [
            f'create {top} {tree}', f'set {top} changed', f'create -s {top}/item- first', f'create {top}/deleted',
            f'delete {top}/deleted', f'create -s {top}/item- second', f'create -c {top}/container box',
            f'create {top}/container/child', f'create -t {THIRTY_YEARS_MS} {top}/ttl mortal',
            *(f'tx run {protocol}.json' for protocol in PROTOCOLS if tree == 'root')])
    with session(ensemble.connect()) as client:
        client.create(f'{top}/bytes', bytes(range(256)))
        client.create(f'{top}/null', None)
        client.create(f'{top}/größe 大', b'name')
        client.create(f'{top}/private', b'secret', [make_digest_acl('ann', 'password', all=True)])
        client.create(f'{top}/shared', b'one')
        client.set_acls(f'{top}/shared', [
            make_acl('world', 'anyone', read=True), make_acl('ip', '192.0.2.0/24', write=True, create=True),
            make_digest_acl('bob', 'password', delete=True, admin=True)])
        multi = client.transaction()
        multi.check(f'{top}/shared', 0)
        multi.set_data(f'{top}/shared', b'two')
        multi.create(f'{top}/multi', b'atomic')
        assert not any(isinstance(result, Exception) for result in multi.commit())
        client.create(f'/zookeeper/quota{top}')
        client.create(f'/zookeeper/quota{top}/zookeeper_limits', b'count=1000,bytes=100000')
        client.create(f'/zookeeper/quota{top}/zookeeper_stats', b'count=0,bytes=0')


def cause_snapshots(ensemble):
    """Writes until a snapshot has all earlier writes. The first new one may have begun before them."""
    def snapshots(n, tree):
        return {file.name for file in (ensemble.folder / str(n)).glob(f'trees/{tree}*/snapshot.' + '?' * 16)}

    for tree in TREES:
        before = {n: snapshots(n, tree) for n in SERVERS}

        def has_more(tree=tree, before=before):
            ensemble.shell(tree, ['set /early again'] * 60)
            return all(len(snapshots(n, tree) - before[n]) >= 2 for n in SERVERS)

        wait_until(has_more, f'each server has new snapshots of {tree}')


def objects(text):
    """Yields the JSON objects that follow each other in a text."""
    while text := text.lstrip():
        value, end = json.JSONDecoder().raw_decode(text)
        text = text[end:]
        yield value


def letters(permissions):
    return ''.join(letter for letter, bit in zip('cdrwa', (4, 8, 1, 2, 16), strict=True) if permissions & bit)


def number(value):
    """Returns a field of a stat as ZooKeeper sends it. gk prints zxids and times as text."""
    if isinstance(value, int):
        return value
    return int(value, 16) if value.startswith('0x') else round(datetime.datetime.fromisoformat(value).timestamp() * 1e3)


def read_root(client, path='/'):
    data, stat = client.get(path)
    yield {'path': path, 'data': base64.b64encode(data or b'').decode(),
           'acl': [f'{a.id.scheme}:{a.id.id}:{letters(a.perms)}' for a in client.get_acls(path)[0]],
           'stat': stat._asdict()}
    for child in sorted(client.get_children(path)):
        yield from read_root(client, f'{path.rstrip("/")}/{child}')


def read(ensemble):
    """Returns the nodes of each tree. The ZooKeeper port serves only root, and only an export shows the kinds."""
    exports = {tree: {node['path']: node for node in objects(ensemble.gk('--tree', tree, 'export', '/', '-'))
                      if 'path' in node} for tree in TREES}
    with session(ensemble.connect()) as client:
        client.sync('/')
        content = {'root': list(read_root(client))}
    stats = objects(ensemble.shell('other', [f'stat -o json {path}' for path in exports['other']]))
    content['other'] = [
        {'path': path, 'data': node.get('data', ''), 'stat': {name: number(value) for name, value in stat.items()},
         'acl': [f'{a["scheme"]}:{a["id"]}:{a["perms"]}' for a in node.get('acl', [])] or ['world:anyone:cdrwa']}
        for (path, node), stat in zip(exports['other'].items(), stats, strict=True)]
    for tree, nodes in content.items():
        for node in nodes:
            node.update({k: v for k, v in exports[tree].get(node['path'], {}).items() if k in ('kind', 'ttlMs')})
    return content


def compress(target, data):
    for private in (os.fsencode(TESTS.parent), os.fsencode(tempfile.gettempdir() + '/')):
        assert private not in data, f'{target} would contain {private}'
    target.write_bytes(gzip.compress(data, mtime=0))


def pack(folder, names, target):
    def without_owner(entry):
        entry.uid, entry.gid, entry.uname, entry.gname, entry.mtime = 0, 0, '', '', int(entry.mtime)
        return entry

    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode='w') as tar:
        for name in names:
            tar.add(folder / name, name, filter=without_owner)
    compress(target, data.getvalue())


def kill_and_pack(ensemble, target):
    (ensemble.folder / 'content.json').write_text(json.dumps(read(ensemble), indent=1))
    ensemble.wait_for_all()
    ensemble.kill()
    pack(ensemble.folder, (*map(str, SERVERS), 'content.json'), target)


def freeze_servers(ensemble, release, target):
    # The nodes below /early are in snapshots, and those below /late only in the log of a later epoch.
    ensemble.start(SERVERS, 'snapCount=16')
    with session(ensemble.connect()) as owner:
        owner.reconfig(joining=None, leaving=str(OBSERVER), new_members=None)
        ensemble.shell('root', ['trees create other', 'trees create deleted', 'trees delete deleted --yes'])
        write(ensemble, '/early')
        owner.create('/early/ephemeral', b'owned', ephemeral=True)
        cause_snapshots(ensemble)
        ensemble.kill()
        ensemble.start(SERVERS, 'snapCount=100000')
        write(ensemble, '/late')
        if release >= (0, 2, 0):
            ensemble.gk('backup', 'backup.gk')
        else:
            for tree in TREES:
                ensemble.gk('--tree', tree, 'export', '/', f'{tree}.jsonl')
        for file in (*ensemble.folder.glob('*.gk'), *ensemble.folder.glob('*.jsonl')):
            compress(target / f'{file.name}.gz', file.read_bytes())
        kill_and_pack(ensemble, target / 'data.tar.gz')
        if release < (0, 5, 0):
            return
        for n in SERVERS[1:]:
            shutil.rmtree(ensemble.folder / str(n))
        ensemble.start(SERVERS, 'snapCount=100000', 'explicitFounding=true')

        def is_recovered():
            with contextlib.suppress(subprocess.CalledProcessError):
                ensemble.gk('recover', '--yes', '--above', '0x4700000012')
                return True
            return False

        wait_until(is_recovered, 'the ensemble is recovered')
        write(ensemble, '/recovered')
        kill_and_pack(ensemble, target / 'recovered.tar.gz')


def freeze_grains(source, version, folder, target):
    """Runs the grains of FrozenGrainStateTests on the release, in a program with the name of the tests' assembly."""
    project = source / 'tests/FrozenGrains'
    shutil.copytree(TESTS / 'Orleans.Tests/Frozen', project, dirs_exist_ok=True,
                    ignore=shutil.ignore_patterns('*Tests.cs'))
    (project / 'Program.cs').write_text(
        'using GrainKeeper.Orleans.Tests.Frozen;\n'
        'await FrozenBank.FreezeAsync("grains", int.Parse(args[0]), int.Parse(args[1]));')
    references = ''.join(f'<ProjectReference Include="{file}" />' for name in ('Server', 'Orleans/Transactions')
                         for file in (source / 'src' / name).glob('*.csproj'))
    (project / 'FrozenGrains.csproj').write_text(f'''<Project Sdk="Microsoft.NET.Sdk">
        <PropertyGroup><OutputType>Exe</OutputType>
        <AssemblyName>GrainKeeper.Orleans.Tests</AssemblyName></PropertyGroup>
        <ItemGroup><PackageReference Include="Microsoft.Orleans.Sdk" />{references}</ItemGroup></Project>''')
    build(project, version)
    ports = free_ports()
    subprocess.run([*ON_LOCALHOST, project / OUTPUT / 'GrainKeeper.Orleans.Tests', str(next(ports)), str(next(ports))],
                   cwd=folder, check=True, timeout=300)
    pack(folder / 'grains', ('json', 'binary'), target / 'grains.tar.gz')


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('version')
    parser.add_argument('commit')
    parser.add_argument('--source', type=pathlib.Path, help='has the commit, with its server and console built')
    parser.add_argument('--only', choices=('servers', 'grains'))
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    logging.getLogger('kazoo').setLevel(logging.ERROR)
    release = tuple(int(n) for n in arguments.version.split('.'))
    target = TESTS / 'Fixtures' / arguments.version
    target.mkdir(exist_ok=True)
    folder = pathlib.Path(tempfile.mkdtemp(prefix='gk-freeze-'))
    print(f'After a failure, the logs remain in {folder}', flush=True)
    source = (arguments.source or folder / 'source').resolve()
    if not arguments.source:
        source.mkdir()
        files = subprocess.check_output(['git', 'archive', arguments.commit], cwd=TESTS.parent)
        subprocess.run(['tar', '-x', '-C', source], input=files, check=True)
        for project in ('Silo', 'Console'):
            build(source / 'src' / project, arguments.version)
    if arguments.only != 'grains':
        ensemble = Ensemble(source, folder)
        try:
            freeze_servers(ensemble, release, target)
        finally:
            ensemble.kill()
    if arguments.only != 'servers' and release >= (0, 10, 0):
        freeze_grains(source, arguments.version, folder, target)
    shutil.rmtree(folder)


if __name__ == '__main__':
    main()
