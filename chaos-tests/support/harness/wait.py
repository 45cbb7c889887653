"""Waiting: `until` for a condition that is true or false, `eventually` for a check that asserts."""

import threading
import time
from collections.abc import Callable, Iterator
from typing import Optional, TypeVar

T = TypeVar("T")

PATIENCE_SECONDS = 60
FIRST_PAUSE_SECONDS = 0.25
# Set when the test is interrupted, so that its threads end.
interrupted = threading.Event()


def attempts(seconds: float, interval: float) -> Iterator[None]:
    """Yields at once, and then after pauses that grow to `interval`, until the time is over."""
    deadline = time.monotonic() + seconds
    pause = min(FIRST_PAUSE_SECONDS, interval)
    yield
    while time.monotonic() <= deadline and not interrupted.wait(pause):
        yield
        pause = min(2 * pause, interval)


def until(
    what: str,
    condition: Callable[[], Optional[T]],
    seconds: float = PATIENCE_SECONDS,
    interval: float = 0.1,
    details: Optional[Callable[[], object]] = None,
) -> T:
    """The first result that is true. An exception ends the wait, so the condition may assert what must always hold."""
    for _ in attempts(seconds, interval):
        if result := condition():
            return result
    raise AssertionError(f"timed out waiting until {what}" + (f": {details()}" if details else ""))


def eventually(check: Callable[[], T], seconds: float = PATIENCE_SECONDS, interval: float = 1) -> T:
    """Repeats a check until it passes; the last failure is raised."""
    for _ in attempts(seconds, interval):
        try:
            return check()
        except (AssertionError, OSError) as error:
            failure = error
    raise failure
