"""Compiled third-party crates, kept between clean checkouts on one machine: `dependency_cache.py restore|save`.

Nothing of the workspace is kept, so every run compiles and lints all of that. Cargo decides whether a kept crate is
usable. It names all files of a unit with the hash that ends the unit's directory in `.fingerprint` (observed with
Cargo 1.95).
"""

from __future__ import annotations

import hashlib
import os
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

WORKSPACE_PREFIX = "regency-"
# A change of these leaves units behind that no build would use again.
KEY_FILES = ("Cargo.lock", "rust-toolchain.toml")


def restore(root: Path, cache: Path) -> str:
    """Fills a checkout that has no build output. Returns a line for the log."""
    entry = cache / _key(root)
    output = root / "target/debug"
    if output.exists() or not entry.exists():
        return "no dependencies were restored"
    _copy_dependencies(entry, output)
    return f"dependencies were restored from {entry}"


def save(root: Path, cache: Path) -> str:
    """Replaces the content of the cache if it lacks a unit. Returns a line for the log."""
    entry = cache / _key(root)
    output = root / "target/debug"
    if all((entry / path.relative_to(output)).exists() for path in _dependency_paths(output)):
        return f"all dependencies are in {entry}"
    if cache.exists():
        shutil.rmtree(cache)
    _copy_dependencies(output, entry)
    return f"dependencies were saved to {entry}"


def _key(root: Path) -> str:
    return hashlib.sha256(b"".join((root / name).read_bytes() for name in KEY_FILES)).hexdigest()[:16]


def _unit_hash(path: Path) -> str:
    return path.name.partition(".")[0].rpartition("-")[2]


def _dependency_paths(output: Path) -> Iterator[Path]:
    units = (output / ".fingerprint").iterdir()
    hashes = {_unit_hash(unit) for unit in units if not unit.name.startswith(WORKSPACE_PREFIX)}
    for directory in (".fingerprint", "build", "deps"):
        yield from (path for path in (output / directory).iterdir() if _unit_hash(path) in hashes)


def _copy_dependencies(source: Path, destination: Path) -> None:
    """Copies all or nothing, with the modification times that Cargo compares."""
    destination.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=destination.parent) as scratch:
        partial = Path(scratch, "partial")
        for path in _dependency_paths(source):
            copy = partial / path.relative_to(source)
            copy.parent.mkdir(parents=True, exist_ok=True)
            if path.is_dir():
                shutil.copytree(path, copy)
            else:
                shutil.copy2(path, copy)
        partial.rename(destination)


if __name__ == "__main__":
    action = {"restore": restore, "save": save}[sys.argv[1]]
    cache_home = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    try:
        print(action(Path.cwd(), cache_home / "regency/ci-dependencies"))
    except OSError as error:
        print(f"warning: the cache of dependencies is not used: {error}")
