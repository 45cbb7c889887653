"""Checks of the soak."""

from __future__ import annotations

from dataclasses import dataclass

from gate.model import Step


@dataclass(frozen=True)
class Check:
    """A fixed amount of testing. Its command has a fresh seed in `$SEED`."""

    name: str
    """`PART/CHECK`."""
    description: str
    command: str
    seconds: int
    """An estimate for two processors, until the record has a measured time."""
    builds: tuple[Step, ...] = ()
    """Each runs once, before the first check that needs it. Its budget counts as time of that check."""
    missing: tuple[str, ...] = ()
    """Prerequisites that this machine lacks."""
    is_seeded: bool = False
    """Whether another seed tries other cases, so that time which is left over can be spent on it."""

    @property
    def part(self) -> str:
        return self.name.partition("/")[0]
