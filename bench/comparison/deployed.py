"""The rows with TLS: GrainKeeper with and without it, and ZooKeeper with it, receive each load in turn."""
import dataclasses
import sys
from contextlib import ExitStack, suppress

from .block import Block, Recorder, in_turn
from .ensemble import Ensemble
from .generator import load_keys, run_load, warm_up
from .process import StepFailed
from .rows import DEPLOYED, OURS, PLAIN, SIDE_NAMES, ZOOKEEPER


def start(setting, side, lines=()):
    """Both ensembles of GrainKeeper run at the same time, so the one without TLS has higher ports."""
    if side == PLAIN:
        return Ensemble(dataclasses.replace(setting, base=setting.base + 10), OURS, 3, lines=lines)
    return Ensemble(setting, side, 3, lines=lines, tls=True)


def run_row(setting, ensemble, row):
    # The 99th percentile of a steady rate needs some thousand writes.
    seconds = setting.scale(5 if row.op == 'steady' else 2, 0.4)
    warmup = setting.scale(0.3, 0.1)
    return run_load(setting, ensemble, row.op, row.clients, row.pipeline, seconds=seconds, warmup=warmup)


class DeployedBlock(Block):
    rows = tuple(row.name for row in DEPLOYED.values() if not row.is_dotnet)

    def measure(self, setting, results, wanted):
        rows = [DEPLOYED[name] for name in self.rows if name in wanted]
        sides = {row: [side for side in row.sides if side not in setting.missing] for row in rows}

        # A round that lacks one side is repeated completely, because only consecutive runs are comparable.
        numbers = range(setting.rounds_of(5))
        rounds = {row: [n for n in numbers if not all(results.has(row.name, s, n) for s in sides[row])] for row in rows}
        rows = [row for row in rows if rounds[row]]
        with ExitStack() as stack:
            ensembles = {}
            for side in (s for s in (PLAIN, OURS, ZOOKEEPER) if any(s in sides[row] for row in rows)):
                print(f'starting {SIDE_NAMES[side]}', flush=True)
                try:
                    ensemble = stack.enter_context(start(setting, side))
                    load_keys(setting, ensemble)
                    warm_up(setting, ensemble)
                    ensembles[side] = ensemble
                except StepFailed as problem:
                    for row in (row for row in rows if side in sides[row]):
                        Recorder(results, setting, side, rounds[row][0], wanted).fail(row.name, problem)
                    print(f'{SIDE_NAMES[side]} is not measured: {problem}', file=sys.stderr, flush=True)
            for row in rows:
                own = {side: ensemble for side, ensemble in ensembles.items() if side in row.sides}
                self._measure(setting, results, row, rounds[row], own)

    @staticmethod
    def _measure(setting, results, row, rounds, ensembles):
        # The general warm-up does not reach the code of all loads. The measured runs report failures.
        for ensemble in setting.scale(2, 0) * list(ensembles.values()):
            with suppress(StepFailed):
                run_row(setting, ensemble, row)
        for number in rounds:
            for side in in_turn(ensembles, number):
                recorder = Recorder(results, setting, side, number, (row.name,), ensembles[side].version)
                recorder.take(row.name, lambda side=side: run_row(setting, ensembles[side], row))
