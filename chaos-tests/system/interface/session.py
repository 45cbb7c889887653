"""An operator's session with one program, which notes the facts of each step."""

import json
import os
import shlex
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Optional

import facts
from facts import Interface
from harness.http import Json
from harness.local_cluster import LocalCluster
from harness.wait import PATIENCE_SECONDS, attempts, until

# For a read to show what was promised.
SETTLE_SECONDS = 15


class Session:
    """Subjects may have placeholders for `names`, such as `{agent}`.

    A step that must work has no facts if it does not: a release may lack its command or route.
    """

    def __init__(self, program: str, cluster: LocalCluster, directory: Path, promised: Interface) -> None:
        self.program, self.directory, self.promised = program, directory, promised
        self.master = cluster.client(cluster.leader())
        self.names = {"directory": str(directory)}
        self.seen: Interface = {}
        # Why steps did not work.
        self.failures: dict[str, str] = {}

    def note(self, subject: str, found: set[str]) -> None:
        self.seen.setdefault(subject, set()).update(found)

    def command(self, line: str, input: object = None, fails: bool = False) -> str:
        """Runs `regency LINE`, and returns its output. `input` is given as JSON."""
        ran = subprocess.run(
            [self.program, *shlex.split(line.format_map(self.names))],
            env=os.environ | {"REGENCY_MASTERS": self.master.address},
            input="" if input is None else json.dumps(input),
            capture_output=True,
            text=True,
            timeout=2 * PATIENCE_SECONDS,
        )
        subject = f"regency {line}"
        is_unknown = "unrecognized subcommand" in ran.stderr or "unexpected argument" in ran.stderr
        if (ran.returncode != 0) == fails and not is_unknown:
            self.note(subject, {f"exit {ran.returncode}", *facts.of_output(ran.stdout)})
        else:
            self.failures[subject] = f"exit {ran.returncode}: {ran.stderr.strip()}"
        return ran.stdout

    def request(self, line: str, body: object = None, fails: bool = False) -> None:
        """Sends `METHOD PATH`. Further words only tell subjects apart."""
        method, path, *_ = line.format_map(self.names).split()
        response = self.master.send(method, path, body)
        if (response.status >= 300) == fails:
            self.note(line, {f"status {response.status}", *facts.of_output(response.text)})
        else:
            self.failures[line] = f"status {response.status}: {response.text.strip()}"

    def read_command(self, line: str) -> None:
        self._settle(f"regency {line}", lambda: self.command(line))

    def read_route(self, line: str, body: object = None) -> None:
        self._settle(line, lambda: self.request(line, body))

    def _settle(self, subject: str, read: Callable[[], object]) -> None:
        for _ in attempts(SETTLE_SECONDS, interval=1):
            self.failures.pop(subject, None)
            read()
            if self.promised.get(subject, set()) <= self.seen.get(subject, set()):
                return

    def runs(self, job: str) -> list[Json]:
        """The newest first."""
        return self.master.get(f"/regency/jobs/{job}")["runs"]

    def await_run(self, job: str, *states: str) -> Json:
        def newest() -> Optional[Json]:
            return next((run for run in self.runs(job)[:1] if run["state"] in states), None)

        return until(f"a run of {job} is {' or '.join(states)}", newest, details=lambda: self.runs(job))

    def await_lines(self, name: str, count: int = 1) -> list[str]:
        """The lines that tasks have written to this file."""

        def lines() -> Optional[list[str]]:
            file = self.directory / name
            found = file.read_text().splitlines() if file.exists() else []
            return found if len(found) >= count else None

        return until(f"{name} has {count} line(s)", lines)
