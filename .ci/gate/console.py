"""Progress output and signals of a run."""

from __future__ import annotations

import os
import signal

from gate.execution import Executor
from gate.model import Result, Status, Step

# Lines from the end of a step's log that are printed.
LINES = {Status.PASSED: 4, Status.FAILED: 600}


def is_strict() -> bool:
    """Whether a check that cannot run on this machine fails the run."""
    return os.environ.get("CI", "").lower() in ("true", "1")


class Console:
    """Runs steps and tells of them. A signal or a closed output interrupts them."""

    def __init__(self, executor: Executor) -> None:
        self._executor = executor
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            # One that is ignored, as under nohup, gets a handler too: steps would inherit SIG_IGN, and not stop.
            is_ignored = signal.getsignal(number) is signal.SIG_IGN
            signal.signal(number, (lambda *_: None) if is_ignored else (lambda *_: executor.interrupt()))

    def show(self, text: str) -> None:
        try:
            # One write, so that lines of different threads do not mix.
            print(text + "\n", end="", flush=True)
        except BrokenPipeError:
            self._executor.interrupt()

    def run(self, step: Step) -> Result:
        self.show(f"[{self._executor.elapsed_s():4.0f} s] {step.name} started: {step.description}")
        result = self._executor.run(step)
        lines = [f"[{self._executor.elapsed_s():4.0f} s] {step.name} {result.status.value}"]
        if result.status in LINES:
            log = self._executor.log(step).read_text(errors="replace").rstrip().splitlines()
            output = log[len(step.command.splitlines()) :]
            lines += [f"    {line}" for line in output[-LINES[result.status] :]]
        self.show("\n".join(lines))
        return result
