"""Waiting for conditions."""

import threading
import time
from typing import Callable, TypeVar

T = TypeVar("T")

PATIENCE = 150.0
# Set when the test is interrupted, so that its threads end.
interrupted = threading.Event()


def eventually(check: Callable[[], T], seconds: float = PATIENCE, interval: float = 1) -> T:
    """Repeats a check until it passes; the last failure is raised."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return check()
        except (AssertionError, OSError):
            if time.monotonic() > deadline or interrupted.wait(interval):
                raise
