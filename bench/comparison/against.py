"""Compares this checkout with another commit. Both run the same blocks, and take turns after each figure."""
import dataclasses
import os
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor

from .gains import COMMITS, gains_of, stored_name
from .machine import describe
from .process import StepFailed, run
from .ratios import RATIOS
from .report import spread, table
from .rows import COUNTS, DEPLOYED, EARLIER, GROWTH, METRICS, OPERATIONS, OURS, ROWS, SIDE_NAMES
from .service_rows import LOADS
from .summary import Runs, figure, median
from .tools import build

TOLERANCE = 0.05


class Turns:
    """Lets one of two threads run at a time, until one of them has ended."""

    def __init__(self):
        self._ready, self._is_alone, self._has_failed = (threading.Semaphore(1), threading.Semaphore(0)), False, False

    def run(self, index, work):
        try:
            self._wait(index)
            work()
        except BaseException:
            self._has_failed = True
            raise
        finally:
            self._is_alone = True
            self._ready[1 - index].release()

    def pass_on(self, index):
        if not self._is_alone or self._has_failed:
            self._ready[1 - index].release()
            self._wait(index)

    def _wait(self, index):
        if self._has_failed or self._ready[index].acquire() and self._has_failed:
            raise KeyboardInterrupt


class TurnResults:
    """The results of one commit. Each turn after the first has two figures, so the order is A B, B A, A B, …"""

    def __init__(self, lines, turns, index):
        self._lines, self._turns, self._index, self._count = lines, turns, index, index

    @staticmethod
    def has(*_):
        return False

    def append(self, line):
        self._lines.append({'run': '', **line})
        self.end_figure()

    def end_figure(self):
        self._count += 1
        if self._count % 2:
            self._turns.pass_on(self._index)


def check_out(setting, commit):
    """Returns a directory with the commit. It is kept, so that later runs need no build."""
    if os.path.exists(os.path.join(commit, 'Orleans.sln')):
        return os.path.abspath(commit)
    name = run(['git', '-C', setting.root, 'rev-parse', '--verify', '--end-of-options', commit + '^{commit}'], 30)
    directory = os.path.join(setting.tools, name.strip())
    if not os.path.exists(directory):
        run(['git', 'clone', '-q', '--shared', '--no-checkout', setting.root, directory], 120)
    run(['git', '-C', directory, 'checkout', '-q', '--detach', name.strip()], 120)
    return directory


def build_other(setting, commit):
    build(dataclasses.replace(setting, other=check_out(setting, commit)))


def compare(setting, commit, blocks, wanted, results=None, release=None):
    """Returns a table. Bold rows have lost more than the tolerance. With a `release`, adds the gains to `results`."""
    own = dataclasses.replace(setting, missing=[side for side in SIDE_NAMES if side != OURS])
    with tempfile.TemporaryDirectory(prefix='gk-bench-', dir=os.path.dirname(own.directory)) as directory:
        other = dataclasses.replace(own, other=check_out(own, commit), base=own.base + 300, directory=directory)
        if results and not run(['git', '-C', other.checkout, 'rev-parse', 'HEAD'], 30).startswith(COMMITS[release]):
            raise StepFailed(f'--gains compares with {COMMITS[release]}, but {commit} is another commit')
        build(other)
        environment = results and describe(setting)
        lines = _alternate(own, other, commit, blocks, wanted)
    if results:
        _store(results, environment, lines, release)
    points = dict.fromkeys((line['row'], line.get('series'), line.get('x')) for line in lines[0])
    return table(['row', 'figure', 'this checkout', commit, 'ratio'],
                 [_line(map(Runs, lines), metric, *point) for point in points for metric in _metrics(point[0])])


def _store(results, environment, lines, release):
    rows = {gain.row for gain in gains_of(release)}
    results.append(environment)
    for side, of_side in zip((OURS, EARLIER), lines):
        for line in (line for line in of_side if line['row'] in rows):
            kept = {key: value for key, value in line.items() if key != 'run'}
            results.append({**kept, 'row': stored_name(line['row'], release), 'side': side})


def _alternate(own, other, commit, blocks, wanted):
    lines = [], []
    for block in blocks:
        turns = Turns()
        with ThreadPoolExecutor() as pool:
            second = pool.submit(turns.run, 1, lambda: block.measure(other, TurnResults(lines[1], turns, 1), wanted))
            try:
                turns.run(0, lambda: block.measure(own, TurnResults(lines[0], turns, 0), wanted))
            finally:
                if isinstance(second.exception(), Exception):
                    raise StepFailed(f'{commit}: {second.exception()!r}')
    return lines


def _metrics(name):
    if name == GROWTH:
        return COUNTS
    if name in RATIOS:
        return ['ops_s', 'server_cpu_us_per_op']
    row = ROWS.get(name) or DEPLOYED.get(name)
    single = OPERATIONS.get(name) or LOADS.get(name)
    return [goal.metric for goal in row.goals] if row else [single.metric if single else 'ops_s']


def _line(both, metric, row, series, x):
    own, other = ({line['round']: line['figures'][metric] for line in runs.good(row, OURS, series, x)
                   if metric in line['figures']} for runs in both)
    text = ''
    if ratios := [value / other[number] for number, value in own.items() if other.get(number)]:
        loss = (1 - median(ratios)) * (1 if METRICS[metric].more_is_better else -1)
        text = ('**{}**' if loss > TOLERANCE else '{}').format(spread(ratios, '{:.2f}'.format))
    return [f'{row} {series} {x:,}' if series else row, METRICS[metric].heading,
            *(figure(metric, median(found.values())) if found else '**failed**' for found in (own, other)), text]
