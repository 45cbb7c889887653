"""Execution of a step: its processes, its log and its retry."""

from __future__ import annotations

import contextlib
import math
import os
import re
import signal
import subprocess
import threading
import time
import traceback
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from gate import retry
from gate.model import Kind, ProgramTimes, Result, Status, Step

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
NICE = {Kind.BUILD: 8, Kind.DOWNLOAD: 8, Kind.COMPUTE: 19}
# Each step is a session. With autogroups the kernel shares processors between sessions first, by the nice value in
# /proc/self/autogroup, and a process's own counts only within its session: sched(7).
RENICE = "[ ! -w /proc/self/autogroup ] || echo {0} >/proc/self/autogroup || true; renice -n {0} $$ >/dev/null\n"
# Only root may raise a session.
RAISE_SESSION = "{{ echo {0} >/proc/self/autogroup; }} 2>/dev/null || true\n"
# The ratio between the shares of two neighbouring nice values: sched(7).
SHARE_PER_NICE = 1.25


@dataclass(frozen=True)
class Attempt:
    """One run of a command."""

    passed: bool
    stopped: bool
    cpu_s: float
    output: str


def _priority_command(step: Step) -> str:
    """Sets a step's share of the processors. One with deadlines gets a share for each cluster that it holds."""
    if step.kind in NICE:
        # A gate that was itself started at a low priority keeps it; only root could raise it.
        return RENICE.format(max(NICE[step.kind], os.nice(0)))
    n_clusters = step.resources.get("clusters", 1)
    return RAISE_SESSION.format(-round(math.log(n_clusters, SHARE_PER_NICE))) if n_clusters > 1 else ""


class Executor:
    """Runs steps, from any thread."""

    def __init__(self, logs: Path, environment: Mapping[str, str]) -> None:
        self._logs = logs
        self._environment = environment
        self._started = time.monotonic()
        self._interrupted = threading.Event()

    def elapsed_s(self) -> float:
        return time.monotonic() - self._started

    def log(self, step: Step) -> Path:
        """The output of all attempts of a step."""
        return self._logs / f"{step.name}.log"

    def interrupt(self) -> None:
        """Stops the steps that run, and fails those that start later."""
        self._interrupted.set()

    def run(self, step: Step) -> Result:
        """Runs a step. If its outcome cannot be read, it has failed, and its log says why."""
        started_s = self.elapsed_s()
        self.log(step).write_bytes(b"")
        try:
            return self._run(step, started_s)
        except OSError:
            with self.log(step).open("a") as log:
                traceback.print_exc(file=log)
            return Result(step, Status.FAILED, started_s, self.elapsed_s() - started_s)

    def _run(self, step: Step, started_s: float) -> Result:
        attempts = [self._attempt(step)]
        retry_reason = None if attempts[0].passed or attempts[0].stopped else retry.reason(step, attempts[0].output)
        if retry_reason:
            attempts.append(self._attempt(step))
        not_checked = [line for attempt in attempts for line in NOT_CHECKED.findall(attempt.output)]
        return Result(
            step,
            Status.PASSED if attempts[-1].passed else Status.FAILED,
            started_s=started_s,
            wall_s=self.elapsed_s() - started_s,
            cpu_s=sum(attempt.cpu_s for attempt in attempts),
            programs=tuple(
                ProgramTimes(name, float(user) + float(system), float(wall))
                for name, user, system, wall in TIMES.findall(attempts[-1].output)
            ),
            not_checked=tuple(dict.fromkeys(not_checked)),
            retried=(retry_reason,) if retry_reason else (),
            failures=() if attempts[-1].passed else _failures(attempts[-1].output),
        )

    def _attempt(self, step: Step) -> Attempt:
        command = step.command
        script = _priority_command(step) + command
        limit_s = HANG_FACTOR * step.budget_s + HANG_MARGIN_S
        with self.log(step).open("a+b", buffering=0) as log:
            log.write(f"$ {command}\n".encode())
            offset = log.tell()
            process = subprocess.Popen(
                ["bash", "-euo", "pipefail", "-c", script],
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
            cpu_s, stopped = self._wait(process, time.monotonic() + limit_s)
            # What it left running would keep resources that the next step gets.
            _signal_group(process, signal.SIGKILL)
            if stopped:
                cause = "interrupted" if self._interrupted.is_set() else f"stopped after {limit_s} s"
                log.write(f"\nerror: {cause}\n".encode())
            log.seek(offset)
            output = log.read().decode(errors="replace")
        return Attempt(process.returncode == 0 and not stopped, stopped, cpu_s, output)

    def _wait(self, process: subprocess.Popen[bytes], deadline: float) -> tuple[float, bool]:
        """Waits for the end of a process. Returns its processor time, and whether it had to be stopped."""
        stopped = False
        while True:
            pid, status, usage = os.wait4(process.pid, os.WNOHANG)
            if pid:
                process.returncode = os.waitstatus_to_exitcode(status)
                return usage.ru_utime + usage.ru_stime, stopped
            if time.monotonic() > deadline or (self._interrupted.is_set() and not stopped):
                _signal_group(process, signal.SIGKILL if stopped else signal.SIGINT)
                stopped, deadline = True, time.monotonic() + STOP_GRACE_S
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
