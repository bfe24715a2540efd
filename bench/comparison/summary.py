"""The result of a row's rounds, and whether it meets its goals."""
import math
from dataclasses import dataclass

from .rows import METRICS, OURS


def median(values):
    values = sorted(values)
    middle = len(values) // 2
    return values[middle] if len(values) % 2 else (values[middle - 1] + values[middle]) / 2


TAKES = {'median': median, 'max': max, 'sum': sum}


class Runs:
    """The current results, by row, side and point of a curve."""

    def __init__(self, lines):
        self.environments = [line for line in lines if 'side' not in line]
        self._of, self._run_of = {}, {}
        for line in lines:
            if 'side' not in line:
                continue
            rounds = self._of.setdefault((line['row'], line['side'], line.get('series'), line.get('x')), {})
            if 'figures' in line or 'figures' not in rounds.get(line['round'], {}):
                rounds[line['round']] = line
            self._run_of[line['row']] = line['run']

    def __contains__(self, row):
        return row in self._run_of

    def _all(self, row, side, series=None, x=None):
        return list(self._of.get((row, side, series, x), {}).values())

    def good(self, row, side, series=None, x=None):
        return [line for line in self._all(row, side, series, x) if 'figures' in line]

    def failures(self, row, side, series=None, x=None):
        return [line['error'] for line in self._all(row, side, series, x) if 'error' in line]

    def values(self, row, side, metric, series=None, x=None):
        return [line['figures'][metric] for line in self.good(row, side, series, x) if metric in line['figures']]

    def ratios(self, row, metric, side, base=None):
        """GrainKeeper's figure divided by that of another side or row, for each round that has both."""
        theirs = {line['round']: line['figures'].get(metric) for line in self.good(base or row, side)
                  if line['run'] == self._run_of.get(row)}
        return [line['figures'][metric] / theirs[line['round']] for line in self.good(row, OURS) if metric in line['figures'] and theirs.get(line['round'])]

    def points(self, row, side, series):
        return sorted(x for r, s, named, x in self._of if (r, s, named) == (row, side, series) and self.good(r, s, named, x))

    def failed_points(self, row):
        return [(series, side, x) for r, side, series, x in self._of if r == row and not self.good(r, side, series, x)]

    def lines(self):
        return [line for rounds in self._of.values() for line in rounds.values()]


def figure(metric, value):
    """A value as the report prints it."""
    scaled, unit = value * METRICS[metric].factor, METRICS[metric].unit
    return (f'{scaled:,.0f}' if abs(scaled) >= 100 or scaled == int(scaled) else f'{scaled:.1f}' if abs(scaled) >= 10 else f'{scaled:.2f}') + (f' {unit}' if unit else '')


def is_met(goal, reached):
    # Compares unrounded values: 0.404 misses a limit of 0.4.
    return reached >= goal.limit if METRICS[goal.metric].more_is_better else reached <= goal.limit


@dataclass(frozen=True)
class Shape:
    """How the cost of one operation depends on x. `steepest` is the largest local exponent, with the two points between which it occurs."""
    first: tuple
    last: tuple
    steepest: float
    between: tuple
    linear: bool


def shape(points, grows):
    """`points` are (x, requests/s, CPU per request). A curve is linear or better if the exponent of its cost between adjacent points never exceeds that of the work by more than 0.15."""
    usable = [(x, cpu) for x, _, cpu in points if x > 0 and cpu > 0]
    if len(usable) < 2:
        return None
    steps = [(math.log(b[1] / a[1]) / math.log(b[0] / a[0]), (a[0], b[0])) for a, b in zip(usable, usable[1:])]
    steepest, between = max(steps)
    return Shape(usable[0], usable[-1], steepest, between, steepest <= grows + 0.15)
