"""A *place* is one use of a file, under a name that is the same in each trial."""

import errno
import os
import re
from collections import Counter
from typing import NamedTuple, Optional

from harness.file_calls import FileCall

ERRORS = ("EIO", "ENOENT", "EROFS", "EMFILE")
# Later repetitions of a call in one phase are those of loops and timers.
REPETITIONS_MAX = 4
IDS = re.compile(r"(?<=/frameworks/)[^/]+|(?<=/executors/)[^/]+|(?<=/slaves/)[^/]+|[0-9a-f]{8}[0-9a-f-]{24,}")
CHANGES = re.compile("write|open|sync|trunc|chmod|chown|alloc|splice|copy|rename|mkdir|rmdir|unlink|symlink|utime")


class Place(NamedTuple):
    phase: str
    actor: str
    call: str
    path: str
    has_path: bool
    repetition: int

    def __str__(self) -> str:
        return f"{self.phase}: {self.call} {self.repetition} of {self.path} by the {self.actor}"

    def can_fail_with(self, error: str) -> bool:
        is_on_disk = self.path.startswith("work")
        return {
            "EIO": is_on_disk or self.path.startswith("/sys/fs/cgroup"),
            "ENOENT": is_on_disk and self.has_path,
            "EROFS": is_on_disk and bool(CHANGES.search(self.call)),
            "EMFILE": self.call.startswith("open"),
        }[error]


class Fault(NamedTuple):
    place: Place
    error: str


class PlaceCounter:
    """Names the places of one trial, and fails that of `fault`."""

    def __init__(self, work_dir: str, fault: Optional[Fault]) -> None:
        self.work_dir, self.fault = work_dir, fault
        # Calls outside a phase are left alone.
        self.phase = ""
        self.agent_pid = 0
        self.counts: Counter[tuple[str, str, str, str, bool]] = Counter()
        self.places: list[Place] = []
        self.has_failed = False

    def decide(self, call: FileCall) -> int:
        if not self.phase or self.has_failed or not call.path.startswith((self.work_dir, "/proc", "/sys/fs/cgroup")):
            return 0
        actor = "agent" if os.path.exists(f"/proc/{self.agent_pid}/task/{call.thread}") else "shim"
        key = (self.phase, actor, call.name, self.pattern(call.path), call.has_path)
        self.counts[key] += 1
        place = Place(*key, self.counts[key])
        if place.repetition <= REPETITIONS_MAX:
            self.places.append(place)
        if self.fault and self.fault.place == place:
            self.has_failed = True
            return getattr(errno, self.fault.error)
        return 0

    def pattern(self, path: str) -> str:
        if path.startswith(self.work_dir):
            path = "work" + path.removeprefix(self.work_dir)
        return re.sub(r"^/proc/\d+", "/proc/PID", IDS.sub("ID", path))
