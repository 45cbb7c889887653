"""The choice of checks for the time that there is, and their entries in the record."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timezone

from gate.model import Result, Status, Step
from gate.soak.model import Check
from gate.soak.record import Entry

# A check that is cut off is taken to need this much more than it got, so that it does not use up the next run too.
CUT_OFF_FACTOR = 1.5


@dataclass(frozen=True)
class Run:
    """One run of a check."""

    check: Check
    seed: int
    result: Result

    @property
    def has_passed(self) -> bool:
        return self.result.status is Status.PASSED and not self.result.not_checked


@dataclass
class Search:
    """Runs checks, oldest pass first. So a part that is longer than one search is continued by the next."""

    entries: dict[str, Entry]
    run_step: Callable[[Step], Result]
    left_s: Callable[[], float]
    next_seed: Callable[[], int]

    def __post_init__(self) -> None:
        self.builds: dict[str, Result] = {}

    def entry(self, check: Check) -> Entry:
        return self.entries.get(check.name, Entry(check.seconds))

    def needed_s(self, check: Check) -> int:
        return self.entry(check).seconds + sum(it.budget_s for it in check.builds if it.name not in self.builds)

    def run(self, checks: Sequence[Check], repeats: bool) -> Iterator[Run]:
        """Runs each check that fits into the time. With `repeats`, the rest of it goes to further seeds."""
        pending = sorted(checks, key=lambda check: self.entry(check).passed)
        while pending:
            check = pending.pop(0)
            if self.needed_s(check) < self.left_s():
                run = self._run(check)
                yield run
                if repeats and check.is_seeded and run.has_passed:
                    pending.append(check)

    def note(self, run: Run, commit: str | None) -> None:
        """Enters a run. A pass counts only on a commit, and a failure on a commit withdraws the last pass."""
        entry = self.entry(run.check)
        if run.result.status is Status.UNFINISHED:
            entry = replace(entry, seconds=max(entry.seconds, math.ceil(run.result.wall_s * CUT_OFF_FACTOR)))
        elif commit and run.has_passed:
            now = datetime.now(timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")
            entry = Entry(math.ceil(run.result.wall_s), now, commit, str(run.seed) if run.check.is_seeded else "-")
        elif commit and run.result.status is Status.FAILED:
            entry = Entry(entry.seconds)
        if entry != self.entry(run.check):
            self.entries[run.check.name] = entry

    def _run(self, check: Check) -> Run:
        seed = self.next_seed()
        step = Step(
            check.name,
            f"{check.description}; seed {seed}" if check.is_seeded else check.description,
            f"export SEED={seed} REGENCY_SEED={seed} PROPTEST_RNG_SEED={seed}\n{check.command}",
            self.entry(check).seconds,
            missing=check.missing,
        )
        for build in () if check.missing else check.builds:
            if build.name not in self.builds:
                # Its time depends on what is compiled already, so a slow one is not taken to hang.
                self.builds[build.name] = self.run_step(replace(build, budget_s=math.ceil(self.left_s())))
            if self.builds[build.name].status is not Status.PASSED:
                return Run(check, seed, Result(step, Status.SKIPPED))
        return Run(check, seed, self.run_step(step))
