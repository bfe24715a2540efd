"""Checks the programs and servers that a run needs, and builds the others."""
import glob
import os
import shutil
import sys

from .process import run
from .rows import ETCD, POSTGRES, REDIS, ZOOKEEPER

NEEDED = {'gcc': 'gcc libc6-dev', 'make': 'make', 'openssl': 'openssl libssl-dev',
          'dotnet': 'the .NET SDK of global.json'}


def require():
    """Exits if a required program is missing."""
    missing = [package for program, package in NEEDED.items() if not shutil.which(program)]
    if missing:
        sys.exit(f'bench/run: install first: {", ".join(missing)}')


def missing_servers():
    """The servers that are not installed, whose figures will be missing."""
    missing = []
    if not (shutil.which('java') and os.path.exists('/usr/share/java/zookeeper.jar')):
        missing.append(ZOOKEEPER)
        print("ZooKeeper is not measured: it needs Debian's packages zookeeper and default-jdk-headless", file=sys.stderr)
    if not shutil.which('etcd'):
        missing.append(ETCD)
        print("etcd is not measured: it needs Debian's package etcd-server, or another etcd 3 in PATH", file=sys.stderr)
    for side, package, found in ((REDIS, 'redis-server', shutil.which('redis-server')),
                                 (POSTGRES, 'postgresql', glob.glob('/usr/lib/postgresql/*/bin/pg_ctl'))):
        if not found:
            missing.append(side)
            print(f"{side} is not measured: it needs Debian's package {package}", file=sys.stderr)
    return missing


def build(setting):
    """Builds the load generator, the floor and the servers, unless they are up to date."""
    print('building', flush=True)
    os.makedirs(setting.tools, exist_ok=True)
    run(['make', '-s', '-C', os.path.join(setting.root, 'bench', 'load'), f'OUT={setting.tools}'], 120)
    follows = f'-p:CustomAfterMicrosoftCommonTargets={setting.root}/bench/comparison/follow.targets'
    project = f'{setting.checkout}/bench/GrainKeeper.Benchmarks'
    _build(setting, project, *([] if os.path.exists(f'{project}/Ratios/CheckoutStore.cs') else [follows]))


def build_service(setting):
    """Builds bench/Service with the libraries of the measured checkout."""
    _build(setting, f'{setting.checkout}/src/Orleans')
    _build(setting, f'{setting.root}/bench/Service', f'-p:Checkout={setting.checkout}',
           '-o', os.path.dirname(setting.service))


def _build(setting, project, *options):
    if setting.builds:
        # Analyzers and the machine code of gk take much of a build, and change no figure.
        run(['dotnet', 'build', project, '-c', 'Release', '-v', 'q', '--disable-build-servers',
             '-p:RunAnalyzers=false', '-p:CompileGkAhead=false', *options], 1200)
