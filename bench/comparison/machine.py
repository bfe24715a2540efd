"""The versions and the machine of a measurement."""
import os
import platform
import subprocess
import time


def _first(command):
    try:
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=20, check=False)
        return done.stdout.strip().splitlines()[0] if done.returncode == 0 and done.stdout.strip() else 'unknown'
    except OSError:
        return 'unknown'


def _cpu_model():
    with open('/proc/cpuinfo') as f:
        return next((line.partition(':')[2].strip() for line in f if line.startswith('model name')), platform.machine())


def flush_latency(directory, seconds):
    """Measures the time in microseconds to append 512 B to a preallocated file and call fdatasync, like a transaction log."""
    path, size, block = os.path.join(directory, 'flush'), 16 << 20, b'x' * 512
    file = os.open(path, os.O_CREAT | os.O_RDWR, 0o600)
    try:
        os.write(file, bytes(size))
        os.fsync(file)
        times, end = [], time.monotonic() + seconds
        while time.monotonic() < end and len(times) * len(block) < size:
            began = time.perf_counter()
            os.pwrite(file, block, len(times) * len(block))
            os.fdatasync(file)
            times.append(1e6 * (time.perf_counter() - began))
    finally:
        os.close(file)
        os.remove(path)
    times.sort()
    return {'p50_us': round(times[len(times) // 2]), 'p99_us': round(times[len(times) * 99 // 100]), 'max_us': round(times[-1])}


def describe(setting):
    """Returns the record that describes a run. It contains no local paths, because results are published."""
    def git(*a):
        return _first(['git', '-C', setting.root, *a])
    return {
        'row': 'environment', 'date': time.strftime('%Y-%m-%d %H:%M UTC', time.gmtime()), 'quick': setting.quick, 'missing': setting.missing,
        'commit': git('rev-parse', '--short=10', 'HEAD') + (' with changes' if git('status', '--porcelain', '--', 'src') not in ('unknown', '') else ''),
        'zookeeper': _first(['dpkg-query', '-W', '-f', '${Version}', 'zookeeper']), 'java': _first(['java', '-version']), 'etcd': _first(['etcd', '--version']),
        'dotnet': _first(['dotnet', '--version']), 'kernel': platform.release(), 'cpus': os.cpu_count(), 'cpu': _cpu_model(),
        'memory_gb': round(os.sysconf('SC_PAGE_SIZE') * os.sysconf('SC_PHYS_PAGES') / 2**30, 1), 'tick_ms': setting.tick,
        'flush': flush_latency(setting.directory, setting.scale(2, 0.5)),
    }
