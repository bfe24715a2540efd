"""The rows for the load generator's operations and for sessions. The servers of all sides keep running, and receive the load in turn."""
import sys
import time
from contextlib import ExitStack, suppress

from .block import Block, Recorder, in_turn
from .ensemble import Ensemble
from .generator import call, load_keys, run_load, warm_up
from .process import StepFailed
from .rows import NAMES, OPERATIONS, OURS, ROWS, ZOOKEEPER

SESSIONS = 'sessions'


class OperationsBlock(Block):
    rows = (*OPERATIONS, SESSIONS)

    def measure(self, setting, results, wanted):
        sides_of = {row: [side for side in (OPERATIONS.get(row) or ROWS[row]).sides if side not in setting.missing] for row in self.rows if row in wanted}
        # A round that lacks one side is repeated completely, because only consecutive runs are comparable.
        rounds = {row: [n for n in range(setting.rounds_of(3 if row == SESSIONS else 5)) if not all(results.has(row, side, n) for side in sides)]
                  for row, sides in sides_of.items()}
        rounds = {row: numbers for row, numbers in rounds.items() if numbers}
        ensembles, weighed = {}, {}
        with ExitStack() as stack:
            for side in NAMES:
                rows = [row for row in rounds if side in sides_of[row]]
                if not rows:
                    continue
                print(f'starting {NAMES[side]}', flush=True)
                try:
                    ensembles[side] = stack.enter_context(Ensemble(setting, side, 3))
                    if SESSIONS in rows:
                        weighed[side] = weigh(setting, ensembles[side])
                    load_keys(setting, ensembles[side])
                    if side in (OURS, ZOOKEEPER):  # The others are compiled ahead of time.
                        warm_up(setting, ensembles[side])
                except StepFailed as problem:
                    ensembles.pop(side, None)
                    for row in rows:
                        Recorder(results, setting, side, rounds[row][0], rows).fail(row, problem)
                    print(f'{NAMES[side]} is not measured: {problem}', file=sys.stderr, flush=True)
            warm = set()
            for row, numbers in rounds.items():
                if row in OPERATIONS and OPERATIONS[row].op not in warm:
                    warm.add(OPERATIONS[row].op)
                    for side in (OURS, ZOOKEEPER):
                        if side in ensembles:
                            compile_operation(setting, ensembles[side], OPERATIONS[row])
                for number in numbers:
                    for side in in_turn([side for side in sides_of[row] if side in ensembles], number):
                        recorder = Recorder(results, setting, side, number, (row,), ensembles[side].version)
                        recorder.take(row, lambda row=row, side=side, number=number: self._step(setting, ensembles[side], row, weighed.get(side) if number == 0 else None))

    @staticmethod
    def _step(setting, ensemble, row, weighed):
        if row == SESSIONS:
            return connect(setting, ensemble, weighed)
        operation = OPERATIONS[row]
        return run_load(setting, ensemble, operation.op, operation.clients, operation.pipeline, seconds=setting.scale(1, 0.4), warmup=setting.scale(0.3, 0.1))


def compile_operation(setting, ensemble, operation):
    """Runs an operation without measuring it, because the general warm-up does not reach the code of all operations."""
    with suppress(StepFailed):  # The measured runs report failures.
        run_load(setting, ensemble, operation.op, operation.clients, operation.pipeline, seconds=setting.scale(3, 0.1), warmup=0)


def _connect(setting, ensemble, count, hold):
    return call(setting, ensemble, ['--op', 'sessions', '--clients', count, '--hold', hold], 120 + hold)


def weigh(setting, ensemble):
    """Measures the memory of sessions, on servers whose heaps have not grown under load."""
    count = setting.scale(5_000, 300)
    time.sleep(setting.scale(10, 0.5))  # The runtimes are still compiling startup code, which uses several megabytes.
    _connect(setting, ensemble, count // 10, 0)
    time.sleep(setting.scale(2, 0.5))
    found, _ = _connect(setting, ensemble, count, setting.scale(5, 1))
    return {'bytes_per_session': (found['memory_held_kb'] - found['memory_before_kb']) * 1024 / count}


def connect(setting, ensemble, weighed):
    """Measures how fast sessions connect; in the first round also the processor time of idle ones."""
    found, command = _connect(setting, ensemble, setting.scale(5_000, 300), setting.scale(120, 3) if weighed else 0)
    figures = {'sessions_s': found['ops_s'], 'connect_cpu_us': found['server_cpu_us_per_op'], 'p99_us': found['p99_us'], 'other_cores': found['other_cores']}
    return {**figures, **({**weighed, 'idle_percent_of_core': 100 * found['idle_cores']} if weighed else {})}, command
