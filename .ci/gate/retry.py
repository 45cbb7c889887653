"""The retry policy: a failure is final, unless it happened before anything was checked."""

from __future__ import annotations

import re

from gate.model import Kind, Step

# Printed by `regency local` and `regency chaos` of every release, and only while they start a new cluster
# (crates/tools/local/src/supervisor.rs). Tests start their clusters through one of them, and stop at that error.
SETUP_TIMEOUT = re.compile(r"no leader with \d+ agents within \d+ s")
# A Rust test may go on after the panic of one of its tasks. The failed start accounts for one panic.
PANIC = re.compile(r"^thread .* panicked at ", re.MULTILINE)
# Failed checks of Python, JavaScript and Java, and of `regency chaos`.
FAILED_CHECK = re.compile(r"AssertionError|VIOLATED")


def is_setup_timeout(output: str) -> bool:
    """Whether the output of one failed test shows a cluster that did not start in time, and no other failure."""
    return bool(SETUP_TIMEOUT.search(output)) and len(PANIC.findall(output)) <= 1 and not FAILED_CHECK.search(output)


def reason(step: Step, output: str) -> str | None:
    """Why a step that failed with this output gets a second and last attempt, with the same seed."""
    if step.kind is Kind.DOWNLOAD:
        return "download failed"
    # `cargo test` goes on after a failed test, so its output may hold other failures.
    is_one_test = "\ntest result: " not in output
    return "cluster start timed out" if is_one_test and is_setup_timeout(output) else None
