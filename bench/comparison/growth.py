"""The row `growth`: what an operation costs at a usual size, and at ten times that size."""
import json
from functools import partial

from .block import Recorder
from .ensemble import Ensemble
from .process import StepFailed, run
from .results import Results
from .rows import GROWTH, OURS
from .setting import Setting

SUPER_DIGEST = 'super:cL126Z+IU/oqNpdKfBqjqSGtCms='  # super:bench
CASE_SECONDS = 150


def _result(figures: dict[str, float], case: str) -> tuple[dict[str, float], str]:
    return figures, f'bench growth run {case}'


def _measure_cases(setting: Setting, recorder: Recorder) -> None:
    program = ['dotnet', setting.benchmarks, 'growth']
    cases = run([*program, 'list'], 60).split()
    with Ensemble(setting, OURS, 1, lines=['enforceQuota=true'], env={'SUPER_DIGEST': SUPER_DIGEST}) as server:
        options = ['--port', server.base, '--pid', server.pids[0], '--silo-port', server.base + 92]
        for case in cases:
            try:
                output = run([*program, 'run', case, *options], CASE_SECONDS)
            except StepFailed as problem:
                recorder.fail(GROWTH, problem, case, 0)
                continue

            # The other lines are those of gk.
            for line in (json.loads(text) for text in output.splitlines() if text.startswith('{')):
                recorder.take(GROWTH, partial(_result, line['figures'], case), line['title'], line['size'])


class GrowthBlock:
    """Runs each case of `bench growth` once, in its own process, so that it counts no allocations of another."""
    rows = (GROWTH,)

    def measure(self, setting: Setting, results: Results, wanted: set[str]) -> None:
        if GROWTH not in wanted:
            return
        recorder = Recorder(results, setting, OURS, 0, wanted)
        try:
            _measure_cases(setting, recorder)
        except StepFailed as problem:
            recorder.fail(GROWTH, problem)
