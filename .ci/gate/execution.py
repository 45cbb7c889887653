"""Execution of a step: its processes and its logs."""

from __future__ import annotations

import contextlib
import math
import os
import re
import shutil
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from gate.model import ProgramTimes, Result, Status, Step

# A step that takes this much longer than its budget hangs, and is stopped.
HANG_FACTOR = 3
HANG_MARGIN_S = 600
# Time for a stopped step to end its clusters.
STOP_GRACE_S = 30

NOT_CHECKED = re.compile(r"\bNOT CHECKED\b.*")
# Printed by .ci/timed.
TIMES = re.compile(r"^TIMES (\S+) user ([\d.]+) system ([\d.]+) wall ([\d.]+)$", re.MULTILINE)
# A panic with the line after it, which has its message, or another failed check.
FAILURE = re.compile(r"panicked at .*\n.*|^.*(?:AssertionError|VIOLATED).*", re.MULTILINE)
# The exception that ends a traceback of Python.
EXCEPTION = re.compile(r"^Traceback \(most recent call last\):\n(?: .*\n)+(.+)", re.MULTILINE)
FAILURES_MAX = 5
FAILURE_CHARS_MAX = 400
# Of the files that masters and agents of tests write their logs to.
LOG_SUFFIXES = (".log", ".stderr")


@dataclass(frozen=True)
class Attempt:
    """One run of a command."""

    status: Status
    cpu_s: float
    output: str


class Executor:
    """Runs steps, from any thread. After `time_max_s` it stops them, as an interruption does."""

    def __init__(self, logs: Path, environment: Mapping[str, str], time_max_s: float = math.inf) -> None:
        self._logs = logs
        self._environment = environment
        self._time_max_s = time_max_s
        self._started = time.monotonic()
        self._interrupted = threading.Event()

    def elapsed_s(self) -> float:
        return time.monotonic() - self._started

    def left_s(self) -> float:
        return 0 if self.is_interrupted() else max(0, self._time_max_s - self.elapsed_s())

    def log(self, step: Step) -> Path:
        return self._logs / f"{step.name}.log"

    def interrupt(self) -> None:
        """Stops the steps that run, and starts no others."""
        self._interrupted.set()

    def is_interrupted(self) -> bool:
        return self._interrupted.is_set()

    def run(self, step: Step) -> Result:
        started_s = self.elapsed_s()
        if step.missing:
            reason = f"NOT CHECKED: needs {', '.join(step.missing)}"
            return Result(step, Status.NOT_CHECKED, started_s, not_checked=(reason,))
        if not self.left_s():
            return Result(step, Status.UNFINISHED, started_s)
        kept = self._logs / step.name
        if kept.exists():
            shutil.rmtree(kept)
        self.log(step).parent.mkdir(parents=True, exist_ok=True)
        self.log(step).write_bytes(b"")
        attempt = self._attempt(step)
        if attempt.status is Status.FAILED and step.is_download:
            attempt = self._attempt(step)
        failures: tuple[str, ...] = ()
        if attempt.status is Status.FAILED:
            failures = _failures(attempt.output)
            if _copy_logs(attempt.output, kept):
                failures += (f"the logs of its clusters are in {kept}",)
        return Result(
            step,
            attempt.status,
            started_s=started_s,
            wall_s=self.elapsed_s() - started_s,
            cpu_s=attempt.cpu_s,
            programs=tuple(
                ProgramTimes(name, float(user) + float(system), float(wall))
                for name, user, system, wall in TIMES.findall(attempt.output)
            ),
            not_checked=tuple(dict.fromkeys(NOT_CHECKED.findall(attempt.output))),
            failures=failures,
        )

    def _attempt(self, step: Step) -> Attempt:
        limit_s = HANG_FACTOR * step.budget_s + HANG_MARGIN_S
        with self.log(step).open("a+b", buffering=0) as log:
            log.write(f"$ {step.command}\n".encode())
            offset = log.tell()
            process = subprocess.Popen(
                ["bash", "-euo", "pipefail", "-c", step.command],
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
            cpu_s, stopped_as = self._wait(process, time.monotonic() + limit_s)
            # What it left running would disturb the next step.
            _signal_group(process, signal.SIGKILL)
            if stopped_as is Status.FAILED:
                log.write(f"\nerror: stopped after {limit_s} s\n".encode())
            log.seek(offset)
            output = log.read().decode(errors="replace")
        return Attempt(stopped_as or (Status.FAILED if process.returncode else Status.PASSED), cpu_s, output)

    def _wait(self, process: subprocess.Popen[bytes], deadline: float) -> tuple[float, Status | None]:
        """Waits for the end of a process. Returns its processor time, and its status if it had to be stopped."""
        stopped_as = None
        while True:
            pid, status, usage = os.wait4(process.pid, os.WNOHANG)
            if pid:
                process.returncode = os.waitstatus_to_exitcode(status)
                return usage.ru_utime + usage.ru_stime, stopped_as
            is_late = time.monotonic() > deadline
            if stopped_as and is_late:
                _signal_group(process, signal.SIGKILL)
            elif not stopped_as and (is_late or not self.left_s()):
                _signal_group(process, signal.SIGINT)
                stopped_as = Status.FAILED if is_late else Status.UNFINISHED
                deadline = time.monotonic() + STOP_GRACE_S
            time.sleep(0.1)


def _signal_group(process: subprocess.Popen[bytes], number: int) -> None:
    # The group may be empty.
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, number)


def _failures(output: str) -> tuple[str, ...]:
    """The failed checks and exceptions in the output of a failed step; without any, its last lines."""
    last_lines = output.strip().splitlines()[-FAILURES_MAX:]
    found = FAILURE.findall(output) + EXCEPTION.findall(output) or last_lines
    messages = dict.fromkeys(" ".join(text.split())[:FAILURE_CHARS_MAX] for text in found)
    return tuple(messages)[:FAILURES_MAX]


def _copy_logs(output: str, destination: Path) -> bool:
    """Copies the logs from the temporary directories that failed tests name. Returns whether there are any."""
    temporary = Path(tempfile.gettempdir())
    names = set(re.findall(rf"(?<![\w/]){re.escape(str(temporary))}/(\.?\w[\w-]*)", output))
    # The checkout may be in such a directory too.
    for top in (temporary / name for name in names if not destination.is_relative_to(temporary / name)):
        for folder, subfolders, files in os.walk(top):
            # A test may have left a disk that hangs.
            subfolders[:] = [name for name in subfolders if not os.path.ismount(Path(folder, name))]
            for log in (Path(folder, name) for name in files if name.endswith(LOG_SUFFIXES)):
                if log.is_file():
                    copy = destination / log.relative_to(temporary)
                    copy.parent.mkdir(parents=True, exist_ok=True)
                    shutil.copyfile(log, copy)
    return destination.exists()
