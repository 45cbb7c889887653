"""Steps and their results."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum


class Kind(Enum):
    """Decides a step's priority on the processors, and whether it may be repeated."""

    DOWNLOAD = "download"
    """Installs tools or clients, and checks nothing."""
    BUILD = "build"
    """Has no deadlines, but other steps wait for it."""
    COMPUTE = "compute"
    """Has no deadlines of its own, and gets only the processor time that the others leave."""
    REALTIME = "realtime"
    """Runs processes with timeouts."""


@dataclass(frozen=True)
class Step:
    """A shell command that must succeed."""

    name: str
    description: str
    command: str
    kind: Kind
    budget_s: int
    """Wall time on two processors, beside the other steps. More is reported."""
    after: tuple[str, ...] = ()
    """Steps that must have passed."""
    resources: Mapping[str, int] = field(default_factory=dict)
    """Held while it runs; see `scheduler.run_all`."""
    missing: tuple[str, ...] = ()
    """Prerequisites that this machine lacks."""


class Status(Enum):
    PASSED = "passed"
    FAILED = "FAILED"
    NOT_CHECKED = "NOT CHECKED"
    SKIPPED = "skipped"
    """A step that it depends on did not pass."""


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
    retried: tuple[str, ...] = ()
    failures: tuple[str, ...] = ()
    """The first messages of failed checks."""
