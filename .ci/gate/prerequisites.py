"""Probes of this machine. Each returns the names of what it lacks."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path


def programs(*names: str) -> tuple[str, ...]:
    return tuple(name for name in names if shutil.which(name) is None)


def root() -> tuple[str, ...]:
    return () if os.geteuid() == 0 else ("root",)


def devices(*paths: str) -> tuple[str, ...]:
    return tuple(path for path in paths if not Path(path).exists())


def control_groups() -> tuple[str, ...]:
    memory_v1 = Path("/sys/fs/cgroup/memory")
    hierarchy = memory_v1 if memory_v1.is_dir() else memory_v1.parent
    return () if os.access(hierarchy / "cgroup.procs", os.W_OK) else ("writable control groups",)


def disk_models() -> tuple[str, ...]:
    return root() + devices("/dev/fuse", "/dev/loop-control") + programs("mkfs.ext4")


def python_for_pymesos() -> tuple[str, ...]:
    finder = Path(__file__).parents[2] / "chaos-tests/clients/pymesos/python"
    found = subprocess.run([finder], capture_output=True, check=False).returncode == 0
    return () if found else ("Python 3.9 or 3.10",)


def installed_or(installer: tuple[str, ...], *names: str) -> tuple[str, ...]:
    """Nothing if the programs are installed, or if nothing is missing to install them."""
    missing = programs(*names)
    return (f"{' and '.join(missing)}, or {' and '.join(installer)} to install it",) if missing and installer else ()
