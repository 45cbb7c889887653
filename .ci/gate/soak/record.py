"""The record of the soak, a table in the tree: how long each check takes, and when it last passed."""

from __future__ import annotations

import subprocess
from dataclasses import astuple, dataclass, fields
from pathlib import Path

PATH = ".ci/soak-passed.tsv"
# Sorts before every time.
NEVER = "-"


@dataclass(frozen=True)
class Entry:
    """A row of the record."""

    seconds: int
    passed: str = NEVER
    """A time in ISO 8601 and UTC."""
    commit: str = NEVER
    seed: str = NEVER


def read(root: Path) -> dict[str, Entry]:
    rows = (line.split("\t") for line in (root / PATH).read_text().splitlines()[1:])
    return {name: Entry(int(seconds), passed, commit, seed) for name, seconds, passed, commit, seed in rows}


def write(root: Path, entries: dict[str, Entry]) -> None:
    header = ("check", *(field.name for field in fields(Entry)))
    rows = [header, *((name, *map(str, astuple(entry))) for name, entry in sorted(entries.items()))]
    (root / PATH).write_text("".join("\t".join(row) + "\n" for row in rows))


def tested_commit(root: Path) -> str | None:
    """The last commit that changed more than the record. None if such a change is not committed."""

    def git(*arguments: str) -> str:
        command = ["git", *arguments, "--", ".", f":!{PATH}"]
        return subprocess.run(command, cwd=root, check=True, stdout=subprocess.PIPE, text=True).stdout

    return None if git("status", "--porcelain") else git("log", "-1", "--format=%H")[:8]
