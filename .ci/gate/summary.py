"""The table of steps and the verdict."""

from __future__ import annotations

from collections.abc import Sequence

from gate.model import Result, Status

TOTAL_BUDGET_S = 30 * 60
# Test programs that take less are only in the log.
LISTED_PROGRAM_S = 2


def is_green(results: Sequence[Result], strict: bool) -> bool:
    """Whether the run passes. With `strict`, it does only if everything was checked."""
    if any(result.status not in (Status.PASSED, Status.NOT_CHECKED) for result in results):
        return False
    return not (strict and any(result.not_checked for result in results))


def render(results: Sequence[Result], total_s: float, strict: bool) -> str:
    lines = [f"{'step':20} {'result':11} {'start':>6} {'cpu':>6} {'wall':>6} {'budget':>6}  (seconds)"]
    for result in sorted(results, key=lambda result: result.started_s):
        times = _times(result.cpu_s, result.wall_s, result.step.budget_s)
        lines.append(f"{result.step.name:20} {result.status.value:11} {result.started_s:6.0f} {times}")
        slow = [program for program in result.programs if program.wall_s >= LISTED_PROGRAM_S]
        lines += [f"  {program.name:37} {program.cpu_s:6.0f} {program.wall_s:6.0f}" for program in slow]
    lines.append(f"{'total':39} {_times(sum(result.cpu_s for result in results), total_s, TOTAL_BUDGET_S)}")
    lines += findings(results)

    statuses = [result.status for result in results]
    n_passed, n_failed = statuses.count(Status.PASSED), statuses.count(Status.FAILED)
    lines += ["", f"steps: {n_passed} passed, {n_failed} failed, {len(results) - n_passed - n_failed} skipped"]
    failed = " ".join(result.step.name for result in results if result.status is Status.FAILED)
    if is_green(results, strict):
        lines.append("=== GREEN")
    elif failed:
        lines.append(f"=== RED; to repeat: .ci/run {failed}")
    elif Status.UNFINISHED in statuses:
        lines.append("=== RED: interrupted")
    else:
        lines.append("=== RED: with CI=true everything must be checked")
    return "\n".join(lines)


def findings(results: Sequence[Result]) -> list[str]:
    """Lines with what was not checked, and with the messages of what failed."""
    lines = []
    for title, entries in (
        ("NOT CHECKED", [(result, line) for result in results for line in result.not_checked]),
        ("FAILED", [(result, message) for result in results for message in result.failures]),
    ):
        if entries:
            lines += ["", f"{title}:"]
            lines += [f"  {result.step.name}: {text.removeprefix('NOT CHECKED: ')}" for result, text in entries]
    return lines


def _times(cpu_s: float, wall_s: float, budget_s: int) -> str:
    return f"{cpu_s:6.0f} {wall_s:6.0f} {budget_s:6}{'  over budget' if wall_s > budget_s else ''}"
