"""What a search ran and left out, and the state of each part."""

from __future__ import annotations

import math
from collections.abc import Sequence

from gate import summary
from gate.model import Status
from gate.soak.model import Check
from gate.soak.record import NEVER
from gate.soak.search import Run, Search


def is_green(search: Search, runs: Sequence[Run], strict: bool) -> bool:
    """Whether something passed and nothing failed. With `strict`, also whether all that ran could be checked."""
    results = [*search.builds.values(), *(run.result for run in runs)]
    if any(result.status is Status.FAILED or (strict and result.not_checked) for result in results):
        return False
    return any(run.has_passed for run in runs)


def render(search: Search, checks: Sequence[Check], runs: Sequence[Run], strict: bool) -> str:
    lines = [f"{'check':32} {'result':11} {'seconds':>7}  seed"]
    for run in runs:
        status = Status.NOT_CHECKED if run.result.status is Status.PASSED and not run.has_passed else run.result.status
        seed = run.seed if run.check.is_seeded else "-"
        lines.append(f"{run.check.name:32} {status.value:11} {run.result.wall_s:7.0f}  {seed}")

    ended = {run.check.name for run in runs if run.result.status not in (Status.UNFINISHED, Status.SKIPPED)}
    left_out = [check for check in checks if check.name not in ended]
    if left_out:
        lines += ["", "NOT RUN, with the minutes that each needs:"]
    for part, members in _by_part(left_out).items():
        names = (f"{it.name.partition('/')[2]} {_minutes(search.needed_s(it))}" for it in members)
        lines.append(f"  {part}: {', '.join(names)}")
    lines += summary.findings([*search.builds.values(), *(run.result for run in runs)])

    failed = [run for run in runs if run.result.status is Status.FAILED]
    n_passed = len({run.check.name for run in runs if run.has_passed} - {run.check.name for run in failed})
    lines += ["", f"checks: {n_passed} of {len(checks)} passed, {len(failed)} failed, {len(left_out)} did not run"]
    for run in failed:
        minutes = 2 * _minutes(run.result.step.budget_s + sum(build.budget_s for build in run.check.builds))
        lines.append(f"to repeat: .ci/soak {minutes} {run.check.name} --seed {run.seed}")
    lines.append("=== GREEN" if is_green(search, runs, strict) else "=== RED")
    return "\n".join(lines)


def status(search: Search, checks: Sequence[Check], commit: str | None, lists_checks: bool) -> str:
    """A part has passed when all its checks have, so its pass is the oldest of theirs."""
    lines = [f"{'part':32} {'minutes':>7}  {'passed':10}  checks that passed on this commit"]
    for part, members in _by_part(checks).items():
        entries = [search.entry(check) for check in members]
        builds = {build.name: build.budget_s for check in members for build in check.builds}
        minutes = _minutes(sum(entry.seconds for entry in entries) + sum(builds.values()))
        n_current = sum(entry.commit == commit for entry in entries)
        oldest = min(entry.passed for entry in entries)
        lines.append(f"{part:32} {minutes:7}  {_day(oldest):10}  {n_current} of {len(members)}")
        for check, entry in zip(members, entries) if lists_checks else ():
            lines.append(f"  {check.name:30} {_minutes(entry.seconds):7}  {_day(entry.passed):10}  {check.description}")
    return "\n".join(lines)


def _by_part(checks: Sequence[Check]) -> dict[str, list[Check]]:
    parts: dict[str, list[Check]] = {}
    for check in checks:
        parts.setdefault(check.part, []).append(check)
    return parts


def _minutes(seconds: int) -> int:
    return math.ceil(seconds / 60)


def _day(time: str) -> str:
    return "never" if time == NEVER else time.partition("T")[0]
