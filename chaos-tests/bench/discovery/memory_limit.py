"""The part `memory` in a control group, whose limit includes the pages of the program."""

import os
import shutil
from argparse import Namespace
from pathlib import Path

import memory
from testbed import Testbed

LIMIT_BYTES = 50 << 20
CGROUPS = Path("/sys/fs/cgroup")


def create_cgroup(testbed: Testbed) -> Path:
    """Without swap. The files are those of cgroup-v1/memory.rst and cgroup-v2.rst in Linux' admin guide."""
    if (CGROUPS / "memory").is_dir():
        cgroup = CGROUPS / "memory" / testbed.directory.name
        settings = {"memory.limit_in_bytes": LIMIT_BYTES, "memory.swappiness": 0}
    else:
        cgroup = CGROUPS / testbed.directory.name
        settings = {"memory.max": LIMIT_BYTES, "memory.swap.max": 0}
    cgroup.mkdir()
    testbed.stack.callback(cgroup.rmdir)
    for name, value in settings.items():
        (cgroup / name).write_text(str(value))
    return cgroup


def uncached_copy(testbed: Testbed) -> Path:
    """A page is charged to the group that reads it first."""
    copy = Path(shutil.copy(testbed.program, testbed.directory))
    with copy.open("rb") as file:
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return copy


def run(testbed: Testbed, options: Namespace) -> None:
    members = create_cgroup(testbed) / "cgroup.procs"
    testbed.discovery_program = ["sh", "-c", 'echo $$ > "$0" && exec "$@"', members, uncached_copy(testbed)]
    memory.run(testbed, options)
