"""A block is a group of rows that share the servers on which they are measured."""
import sys
import time

from .process import StepFailed
from .rows import OURS, SIDE_NAMES, ZOOKEEPER


class Recorder:
    """Records the figures of one side and round, and tracks which are still missing."""

    def __init__(self, results, setting, side, number, wanted, version=''):
        self._results, self._setting, self.side, self._number, self._wanted = results, setting, side, number, wanted
        self.version = version

    def needs(self, row, series=None, x=None):
        return row in self._wanted and not self._results.has(row, self.side, self._number, series, x)

    def needs_any(self, *rows):
        return any(self.needs(row) for row in rows)

    def measure(self, row, step, series=None, x=None):
        """Records the figures and the command that `step` returns, unless they exist."""
        if self.needs(row, series, x):
            self.take(row, step, series, x)

    def take(self, row, step, series=None, x=None):
        """Runs `step` and records its result, even if one exists. A step that fails is recorded as failed, and the run continues."""
        began = time.monotonic()
        try:
            figures, command = step()
        except StepFailed as problem:
            self._append(row, series, x, {'error': str(problem)}, began)
            return
        self._append(row, series, x, {'command': command, 'figures': {k: round(v, 4) if isinstance(v, float) else v for k, v in figures.items()}}, began)

    def fail(self, row, problem, series=None, x=None):
        """Records that a row, or a point of a curve, could not be measured."""
        if self.needs(row, series, x):
            self._append(row, series, x, {'error': str(problem)}, time.monotonic())

    def _append(self, row, series, x, what, began):
        if 'error' in what:
            # Results are published, so they must not contain local paths.
            what = {'error': what['error'].replace(self._setting.directory, 'DIR').replace(self._setting.root, '.')}
        line = {'row': row, 'side': self.side, 'round': self._number, 'series': series, 'x': x, 'took_s': round(time.monotonic() - began, 1), 'version': self.version, **what}
        self._results.append({k: v for k, v in line.items() if v is not None})
        figures = ', '.join(f'{k} {v}' for k, v in what.get('figures', {}).items() if k not in ('client_cores', 'rounds'))
        print(f'{time.strftime("%H:%M:%S")} {row}{f" {series} {x:,}" if series else ""}, '
              f'{SIDE_NAMES[self.side]} {self._number + 1}: {what.get("error") or figures}', flush=True)


class Block:
    """The rows of a block, its sides, and the number of rounds."""
    rows = ()
    sides = (OURS, ZOOKEEPER)

    def rounds(self, setting):
        return setting.rounds_of(2)

    def measure(self, setting, results, wanted):
        """Measures the wanted rows of the block, one side and one round at a time."""
        rows = [r for r in self.rows if r in wanted]
        curve = bool(rows) and rows[0].startswith('curve-')
        sides = [side for side in self.sides if side not in setting.missing]
        for number in range(self.rounds(setting)) if rows else ():
            for side in in_turn(sides, number):
                recorder = Recorder(results, setting, side, number, rows)
                if not curve and not recorder.needs_any(*rows):
                    continue
                try:
                    self.run(setting, recorder)
                except StepFailed as problem:
                    for row in () if curve else rows:
                        recorder.fail(row, problem)
                    print(f'{side} {", ".join(rows)}: {problem}', file=sys.stderr, flush=True)

    def run(self, setting, recorder):
        """Starts servers, measures what `recorder` needs, and stops them."""
        raise NotImplementedError


def in_turn(sides, number):
    """Orders the sides A B C, C B A, A B C, …, so that a steady change of the machine's speed favours none."""
    return list(sides) if number % 2 == 0 else list(reversed(sides))
