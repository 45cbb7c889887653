"""Order of steps. It is fixed, so what runs beside a step does not depend on the speed of the machine."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from gate.model import Lane, Result, Stage, Status, Step


def flatten(stages: Sequence[Stage]) -> list[Step]:
    return [step for stage in stages for lane in stage for step in lane]


def select(stages: Sequence[Stage], names: Sequence[str]) -> list[Stage]:
    """The named steps and those that they depend on; all steps without names."""
    by_name = {step.name: step for step in flatten(stages)}
    selected: set[str] = set()
    pending = list(names or by_name)
    while pending:
        name = pending.pop()
        selected.add(name)
        pending.extend(by_name[name].after)
    return [[[step for step in lane if step.name in selected] for lane in stage] for stage in stages]


def run_all(stages: Sequence[Stage], run: Callable[[Step], Result]) -> list[Result]:
    """A result for each step, in the order in which they ended."""
    results: dict[str, Result] = {}

    def run_lane(lane: Lane) -> None:
        for step in lane:
            results[step.name] = _without_running(step, results) or run(step)

    for stage in stages:
        with ThreadPoolExecutor(len(stage)) as pool:
            list(pool.map(run_lane, stage))
    return list(results.values())


def _without_running(step: Step, results: Mapping[str, Result]) -> Result | None:
    """The result of a step whose dependencies did not pass."""
    lacking = [name for name in step.after if results[name].status is Status.NOT_CHECKED]
    if lacking:
        return Result(step, Status.NOT_CHECKED, not_checked=(f"NOT CHECKED: needs the step {lacking[0]}",))
    if any(results[name].status is not Status.PASSED for name in step.after):
        return Result(step, Status.SKIPPED)
    return None
