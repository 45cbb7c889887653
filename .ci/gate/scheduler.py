"""Order and concurrency of steps."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait

from gate.model import Result, Status, Step


def select(steps: Sequence[Step], names: Sequence[str]) -> list[Step]:
    """The named steps and those that they depend on; all steps without names."""
    by_name = {step.name: step for step in steps}
    selected: set[str] = set()
    pending = list(names or by_name)
    while pending:
        name = pending.pop()
        selected.add(name)
        pending.extend(by_name[name].after)
    return [step for step in steps if step.name in selected]


def run_all(steps: Sequence[Step], capacity: Mapping[str, int], run: Callable[[Step], Result]) -> Iterator[Result]:
    """Yields a result for each step, as it ends.

    A step starts when its dependencies have passed and its resources are free. Earlier steps of the list go first: one
    that waits for a resource is not overtaken by later ones that need the same.
    """
    pending = list(steps)
    statuses: dict[str, Status] = {}
    running: dict[Future[Result], Step] = {}
    with ThreadPoolExecutor(len(steps)) as pool:
        while pending or running:
            ready = [step for step in pending if all(name in statuses for name in step.after)]
            results = [result for step in ready if (result := _without_running(step, statuses))]
            if not results:
                for step in _startable(ready, list(running.values()), capacity):
                    pending.remove(step)
                    running[pool.submit(run, step)] = step
                if not running:
                    raise ValueError(f"steps that can never start: {', '.join(step.name for step in pending)}")
                for future in wait(running, return_when=FIRST_COMPLETED).done:
                    del running[future]
                    results.append(future.result())
            for result in results:
                statuses[result.step.name] = result.status
                pending = [step for step in pending if step is not result.step]
                yield result


def _without_running(step: Step, statuses: Mapping[str, Status]) -> Result | None:
    """The result of a step that cannot run."""
    reasons = [f"needs {prerequisite}" for prerequisite in step.missing]
    reasons += [f"needs the step {name}" for name in step.after if statuses[name] is Status.NOT_CHECKED]
    if reasons:
        return Result(step, Status.NOT_CHECKED, not_checked=(f"NOT CHECKED: {', '.join(reasons)}",))
    if any(statuses[name] is not Status.PASSED for name in step.after):
        return Result(step, Status.SKIPPED)
    return None


def _startable(ready: Sequence[Step], running: Sequence[Step], capacity: Mapping[str, int]) -> Iterator[Step]:
    claimed: Counter[str] = Counter()
    for step in running:
        claimed.update(step.resources)
    for step in ready:
        claimed.update(step.resources)
        if all(claimed[resource] <= capacity[resource] for resource in step.resources):
            yield step
