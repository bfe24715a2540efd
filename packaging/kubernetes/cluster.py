#!/usr/bin/python3
"""A Kubernetes cluster for ./try, which must run in its own network, mount and process namespaces.

etcd, the API server and the controllers are real. This file replaces the scheduler, kubelet, kube-proxy and DNS: a pod
is a process with its own network, and with the user, variables, volumes and probes of its object. As a program, it
replaces the two commands of kubectl that need a kubelet.
"""
import base64, itertools, json, os, pathlib, pty, shutil, socket, socketserver, ssl, struct, subprocess, sys
import threading, time, urllib.error, urllib.request

DOMAIN = 'default.svc.cluster.local'
HOST = '10.244.0.1'
SERVICES = '10.96.0.0/24'
API = 'https://127.0.0.1:6443'
# An image is a folder with the programs grainkeeper and gk, named after its tag.
IMAGES = pathlib.Path('/var/lib/images')
# DNS returns the previous address of a pod for this many seconds.
LAG = 5
# Only a pod with this value among its variables may fail to start.
INVALID = 'invalid-value'


def run(*command, **more):
    return subprocess.run([str(c) for c in command], check=True, text=True, stdout=subprocess.PIPE, **more).stdout


def wait(what, condition, limit=240):
    end = time.monotonic() + limit
    while not (result := condition()):
        assert time.monotonic() < end, f'after {limit} s still not true: {what}'
        time.sleep(0.3)
    return result


def background(work):
    threading.Thread(target=work, daemon=True).start()


def now():
    return time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime())


class Names:
    """The cluster's DNS server."""

    def __init__(self):
        self.records, names = {}, self

        class Answer(socketserver.BaseRequestHandler):
            def handle(self):
                query, reply = self.request
                end = query.index(b'\0', 12)
                labels, at = [], 12
                while at < end:
                    labels.append(query[at + 1:at + 1 + query[at]].decode().lower())
                    at += 1 + query[at]
                addresses = names.find('.'.join(labels))
                found = addresses if query[end + 1:end + 3] == b'\0\1' else []
                header = query[:2] + struct.pack('!5H', 0x8580 if addresses else 0x8583, 1, len(found), 0, 0)
                answers = (struct.pack('!3HIH', 0xC00C, 1, 1, 5, 4) + socket.inet_aton(a) for a in found)
                reply.sendto(header + query[12:end + 5] + b''.join(answers), self.client_address)

        background(socketserver.UDPServer((HOST, 53), Answer).serve_forever)

    def find(self, name):
        return next((a for since, a in reversed(self.records.get(name, [])) if since <= time.monotonic()), [])

    def publish(self, name, addresses, lag):
        self.records.setdefault(f'{name}.{DOMAIN}', []).append((time.monotonic() + lag, addresses))


class Pod:
    """Runs the only container of a pod until the pod is deleted, and reports its status."""
    # There are few addresses, so that other pods soon reuse them.
    addresses = itertools.cycle(f'10.244.0.{n}' for n in range(10, 19))

    def __init__(self, cluster, definition):
        self.cluster, self.metadata, self.spec = cluster, definition['metadata'], definition['spec']
        self.name, self.container = self.metadata['name'], self.spec['containers'][0]
        self.folder = cluster.folder / 'pods' / self.metadata['uid']
        self.folder.mkdir()
        used = {p.address for p in cluster.running()}
        self.address = next(a for a in Pod.addresses if a not in used)
        self.is_ready = self.is_deleted = self.is_killed = self.has_ended = False

    def live(self):
        volumes = wait(f'{self.name} has its volumes', lambda: self.is_deleted or self.volumes())
        binding = {'metadata': {'name': self.name, 'uid': self.metadata['uid']}, 'target': {'name': 'node'}}
        if not self.is_deleted and self.cluster.call('POST', f'pods/{self.name}/binding', binding):
            self.start(volumes)
            self.supervise()
        self.has_ended = True
        while not self.is_deleted:
            time.sleep(0.3)
        options = {'gracePeriodSeconds': 0, 'preconditions': {'uid': self.metadata['uid']}}
        self.cluster.call('DELETE', f'pods/{self.name}', options)

    def supervise(self):
        self.report('Running')
        while not self.is_deleted and self.process.poll() is None:
            time.sleep(0.5)
            self.volumes()
            probes = [self.container.get(kind + 'Probe') for kind in ('readiness', 'startup', 'liveness')]
            if self.is_ready != all(self.answers(p) for p in probes[:1 if self.is_ready else 3] if p):
                self.is_ready = not self.is_ready
                self.report('Running')
        self.process.terminate()
        code = self.process.wait(self.spec['terminationGracePeriodSeconds'])
        time.sleep(1)  # kubelet looks for ended containers once a second.
        self.is_ready = False
        if self.spec['restartPolicy'] == 'Never':
            self.report('Failed' if code else 'Succeeded')
        else:
            is_expected = self.is_killed or (self.is_deleted and code == 0) or INVALID in str(self.container)
            assert is_expected, f'{self.name} has exited with {code}'
            wait(f'{self.name} is deleted', lambda: self.is_deleted)
            time.sleep(1)
        self.network.close()

    def kill(self):
        self.is_killed = True
        self.process.kill()

    def report(self, phase):
        ready = {'type': 'Ready', 'status': str(self.is_ready), 'lastTransitionTime': now()}
        status = {'phase': phase, 'podIP': self.address, 'conditions': [ready]}
        self.cluster.call('PATCH', f'pods/{self.name}/status', {'status': status})

    def answers(self, probe):
        port = next(p['containerPort'] for p in self.container['ports'] if p['name'] == probe['httpGet']['port'])
        try:
            return urllib.request.urlopen(f"http://{self.address}:{port}{probe['httpGet']['path']}", timeout=5).read()
        except OSError:
            return False

    def volumes(self):
        """Updates the volumes and returns their folders, or None if one is missing."""
        folders, group = {}, self.spec['securityContext']['fsGroup']
        for volume in self.spec['volumes']:
            folder = self.folder / volume['name']
            if claim := volume.get('persistentVolumeClaim'):
                if not (folder := self.cluster.volume(claim['claimName'])):
                    return None
            folder.mkdir(exist_ok=True)
            os.chown(folder, 0, group)
            folder.chmod(0o2775)
            if source := volume.get('secret'):
                if not (secret := self.cluster.secrets.get(source['secretName'])):
                    return None
                write_secret(folder, secret, source)
            folders[volume['name']] = folder
        return folders

    def environment(self):
        fields = {f"metadata.labels['{key}']": value for key, value in self.metadata['labels'].items()}
        fields['status.podIP'] = self.address
        variables = {key: value for key, value in os.environ.items() if key.startswith('DOTNET_')}
        variables['PATH'] = f"{IMAGES / self.container['image'].split(':')[1]}:/usr/bin:/usr/sbin"
        for source in self.container.get('envFrom', []):
            variables.update(self.cluster.call('GET', f"configmaps/{source['configMapRef']['name']}")['data'])
        for entry in self.container['env']:
            field = 'valueFrom' in entry and entry['valueFrom']['fieldRef']['fieldPath']
            variables[entry['name']] = fields[field] if field else entry.get('value', '').replace('$$', '$')
        return variables

    def start(self, volumes):
        host, context = f"{self.name}.{self.spec.get('subdomain', 'pod')}", self.spec['securityContext']
        (self.folder / 'hosts').write_text(f'127.0.0.1 localhost\n{self.address} {host}.{DOMAIN} {self.name}\n')
        # /tmp is last, because it may hide the sources of the others.
        mounts = sorted(self.container['volumeMounts'], key=lambda m: m['mountPath'] == '/tmp')
        script = [
            'read linked', f'hostname {self.name}', 'ip link set lo up', 'ip link set eth0 up',
            f'ip address add {self.address}/24 dev eth0', f'ip route add default via {HOST}',
            f'mount --bind {self.folder}/hosts /etc/hosts',
            *(f"mount --mkdir --bind {volumes[m['name']]} {m['mountPath']}" for m in mounts),
            'mount -o remount,ro,bind /', 'exec "$@"']
        user = ['setpriv', f"--reuid={context['runAsUser']}", f"--regid={context['runAsGroup']}",
                f"--groups={context['fsGroup']}", '--no-new-privs']
        program, *arguments = self.container['command'] + self.container.get('args', [])
        variables, log = self.environment(), open(self.cluster.folder / f'{self.name}.log', 'a')
        self.process = subprocess.Popen(
            ['unshare', '-nmu', 'sh', '-ec', '\n'.join(script), '-', *user, program.removeprefix('/usr/bin/'),
             *arguments], env=variables, stdin=subprocess.PIPE, stdout=log, stderr=log, cwd='/')
        pid = self.process.pid
        wait('the pod has a network', lambda: os.readlink(f'/proc/{pid}/ns/net') != os.readlink('/proc/self/ns/net'))
        # The network belongs to the pod: after a crash of the container, its address refuses connections.
        self.network = open(f'/proc/{pid}/ns/net', 'rb')
        # The same hardware address keeps the neighbours' ARP entries valid, as in a routed network.
        run('ip', 'link', 'add', f'pod{pid}', 'type', 'veth', 'peer', 'name', 'eth0',
            'address', f'02:00:00:00:00:{self.address[-2:]}', 'netns', pid)
        run('ip', 'link', 'set', f'pod{pid}', 'master', 'pods', 'up')
        self.process.stdin.write(b'\n')
        self.process.stdin.close()
        wait('the container runs', lambda: self.process.poll() is not None
             or pathlib.Path(f'/proc/{pid}/comm').read_text() not in ('unshare\n', 'sh\n'))
        entry = {'enter': ['nsenter', '-t', str(pid), '-n', '-m', '-u', *user], 'env': variables, 'ip': self.address}
        (self.cluster.folder / 'pods' / self.name).write_text(json.dumps(entry))
        self.cluster.names.publish(host, [self.address], LAG)


def write_secret(folder, secret, source):
    """As with kubelet, the files are links through a common link, so that all of them change at once."""
    version = folder / f"..{secret['metadata']['resourceVersion']}"
    if not version.exists():
        version.mkdir()
        for item in source.get('items') or [{'key': key, 'path': key} for key in secret['data']]:
            name, content = item['path'], secret['data'][item['key']]
            (version / name).write_bytes(base64.b64decode(content))
            (version / name).chmod(source['defaultMode'])
            if not (folder / name).is_symlink():
                (folder / name).symlink_to(f'..data/{name}')
        (folder / '..next').symlink_to(version.name)
        (folder / '..next').rename(folder / '..data')


class Cluster:
    def __init__(self, folder):
        self.folder, self.pods, self.secrets, self.claims, self.token = folder, {}, {}, {}, os.urandom(16).hex()
        for name in 'pods', 'volumes', 'bin':
            (folder / name).mkdir()
        self.isolate()
        self.names, self.rules = Names(), None
        self.start_control_plane()
        os.environ['REAL_KUBECTL'] = shutil.which('kubectl')
        (folder / 'bin/kubectl').symlink_to(os.path.abspath(__file__))
        os.environ['PATH'] = f"{folder}/bin:{os.environ['PATH']}"
        background(self.follow)

    def isolate(self):
        run('ip', '-batch', '-', input='link set lo up\nlink add pods address 02:00:00:00:00:01 type bridge\n'
            f'address add {HOST}/24 dev pods\nlink set pods up\nroute add {SERVICES} dev pods\n')
        for place in '/etc', '/var/lib':
            upper, work = (self.folder / f'{os.path.basename(place)}-{part}' for part in ('upper', 'work'))
            run('mkdir', upper, work)
            run('mount', '-t', 'overlay', 'overlay', '-o', f'lowerdir={place},upperdir={upper},workdir={work}', place)
        resolver = f'search {DOMAIN} svc.cluster.local cluster.local\nnameserver {HOST}\noptions ndots:5\n'
        for name, text in ('resolv.conf', resolver), ('hosts', f'127.0.0.1 localhost {socket.gethostname()}\n'):
            pathlib.Path('/etc', name).unlink(missing_ok=True)
            pathlib.Path('/etc', name).write_text(text)

    def start_control_plane(self):
        def start(*command):
            log = open(self.folder / f'{command[0]}.log', 'w')
            subprocess.Popen(command, cwd=self.folder, stdout=log, stderr=log)

        run('openssl', 'req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-keyout', 'api.key', '-out', 'api.crt',
            '-subj', '/CN=api', '-addext', 'subjectAltName=IP:127.0.0.1', cwd=self.folder, stderr=subprocess.DEVNULL)
        self.trust = ssl.create_default_context(cafile=self.folder / 'api.crt')
        (self.folder / 'users').write_text(f'{self.token},operator,1,system:masters\n')
        os.environ['KUBECONFIG'] = str(self.folder / 'kubeconfig')
        for words in (f'set-cluster own --server={API} --certificate-authority={self.folder}/api.crt',
                      f'set-credentials own --token={self.token}', 'set-context own --cluster=own --user=own',
                      'use-context own'):
            run('kubectl', 'config', *words.split())
        start('etcd', '--unsafe-no-fsync')
        start('kube-apiserver', '--etcd-servers=http://127.0.0.1:2379', '--bind-address=127.0.0.1',
              f'--advertise-address={HOST}', '--tls-cert-file=api.crt', '--tls-private-key-file=api.key',
              '--token-auth-file=users', '--service-account-issuer=own', '--service-account-key-file=api.key',
              '--service-account-signing-key-file=api.key', f'--service-cluster-ip-range={SERVICES}')
        label = 'kubectl label namespace default pod-security.kubernetes.io/enforce=restricted'.split()
        wait('the API server runs', lambda: time.sleep(1) or subprocess.run(label, capture_output=True).returncode == 0)
        start('kube-controller-manager', '--kubeconfig=kubeconfig', '--leader-elect=false', '--secure-port=0',
              '--controllers=statefulset,job,garbagecollector,pvc-protection,serviceaccount')
        wait('the controllers run', lambda: self.call('GET', 'serviceaccounts/default'))

    def call(self, method, path, body=None):
        """Returns None if the object is missing or was replaced."""
        kind = 'application/merge-patch+json' if method == 'PATCH' else 'application/json'
        request = urllib.request.Request(
            f'{API}/api/v1/namespaces/default/{path}', body and json.dumps(body).encode(),
            {'Authorization': f'Bearer {self.token}', 'Content-Type': kind}, method=method)
        try:
            return json.load(urllib.request.urlopen(request, context=self.trust, timeout=60))
        except urllib.error.HTTPError as error:
            assert error.code in (404, 409), error.read()

    def list(self, path):
        """Returns the objects that are not being deleted, by name."""
        items = self.call('GET', path)['items']
        return {i['metadata']['name']: i for i in items if 'deletionTimestamp' not in i['metadata']}

    def volume(self, claim):
        return (found := self.claims.get(claim)) and self.folder / 'volumes' / found['metadata']['uid']

    def running(self):
        return [p for p in list(self.pods.values()) if not p.has_ended]

    def follow(self):
        while True:
            services = self.list('services?labelSelector=!component')
            present = {p['metadata']['uid']: p for p in self.list('pods').values()}
            self.claims = self.list('persistentvolumeclaims')
            self.secrets = self.list('secrets?labelSelector=owner!%3Dhelm')
            for uid in present.keys() - self.pods.keys():
                self.pods[uid] = Pod(self, present[uid])
                background(self.pods[uid].live)
            for uid in self.pods.keys() - present.keys():
                self.pods[uid].is_deleted = True
            self.route(services)
            time.sleep(0.7)

    def route(self, services):
        """As with kube-proxy, a Service has one address, and each connection to it reaches a random ready pod."""
        rules = ['table ip services', 'flush table ip services',
                 'add chain ip services out { type nat hook output priority -100; }']
        for name, service in services.items():
            address, selector = service['spec']['clusterIP'], service['spec']['selector'].items()
            if address == 'None':
                continue
            self.names.publish(name, [address], 0)
            ready = [p.address for p in self.running()
                     if p.is_ready and not p.is_deleted and selector <= p.metadata['labels'].items()]
            targets = ready or [HOST]  # which refuses the connection
            choices = ', '.join(f'{n} : {target}' for n, target in enumerate(targets))
            rules += [f"add rule ip services out ip daddr {address} tcp dport {port['port']} "
                      f'dnat to numgen random mod {len(targets)} map {{ {choices} }}'
                      for port in service['spec']['ports']]
        if rules != self.rules:
            run('nft', '-f', '-', input='\n'.join(rules) + '\n')
            self.rules = rules


def confirm(command, variables):
    """Runs a command on a terminal, and answers its questions with yes."""
    pid, terminal = pty.fork()
    if pid == 0:
        os.execvpe(command[0], command, {**variables, 'TERM': 'dumb'})
    output, answers = b'', 0
    try:
        while chunk := os.read(terminal, 4096):
            os.write(1, chunk)
            output += chunk
            if output.count(b'[y/N]') > answers:
                answers += 1
                os.write(terminal, b'y\n')
    except OSError:
        pass  # The command has closed the terminal.
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def kubectl(words):
    def pod(name):
        return json.loads((pathlib.Path(os.environ['KUBECONFIG']).parent / 'pods' / name).read_text())

    match words:
        case ['exec', '-it', name, '--', *command]:
            sys.exit(confirm(pod(name)['enter'] + command, pod(name)['env']))
        case ['exec', name, '--', *command]:
            sys.exit(subprocess.call(pod(name)['enter'] + command, env=pod(name)['env'], stdin=subprocess.DEVNULL))
        case ['port-forward', name, port]:
            listener = f'TCP-LISTEN:{port},bind=127.0.0.1,reuseaddr,fork'
            os.execlp('socat', 'socat', '-lf/dev/null', listener, f"TCP:{pod(name)['ip']}:{port}")
    os.execl(os.environ['REAL_KUBECTL'], 'kubectl', *words)


if __name__ == '__main__':
    kubectl(sys.argv[1:])
