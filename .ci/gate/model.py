"""Steps and their results."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum


@dataclass(frozen=True)
class Step:
    """A shell command that must succeed."""

    name: str
    description: str
    command: str
    budget_s: int
    """Wall time on two processors. More is reported."""
    after: tuple[str, ...] = ()
    """Steps that must have passed. They are in an earlier stage, or earlier in its lane."""
    missing: tuple[str, ...] = ()
    """Prerequisites that this machine lacks."""
    is_download: bool = False
    """It installs tools and checks nothing, so it gets a second attempt."""


Lane = Sequence[Step]
"""Steps that run one after the other."""
Stage = Sequence[Lane]
"""Lanes that run at the same time. The next stage begins when all have ended."""


class Status(Enum):
    PASSED = "passed"
    FAILED = "FAILED"
    NOT_CHECKED = "NOT CHECKED"
    SKIPPED = "skipped"
    """A step that it depends on did not pass."""
    UNFINISHED = "unfinished"
    """The run was interrupted, or its time was over."""


@dataclass(frozen=True)
class ProgramTimes:
    """The times of one test program within a step."""

    name: str
    cpu_s: float
    wall_s: float


@dataclass(frozen=True)
class Result:
    """The outcome of a step."""

    step: Step
    status: Status
    started_s: float = 0
    """Since the start of the run."""
    wall_s: float = 0
    cpu_s: float = 0
    """Of the processes that the step waited for."""
    programs: tuple[ProgramTimes, ...] = ()
    not_checked: tuple[str, ...] = ()
    failures: tuple[str, ...] = ()
    """The first messages of failed checks."""
