"""A filter of Cargo's JSON messages that links each test program into a folder: `test_programs.py FOLDER`.

Steps start them from there, because `cargo test` would wait for other builds.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable
from pathlib import Path


def link(lines: Iterable[str], folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for message in map(json.loads, lines):
        is_test = message["reason"] == "compiler-artifact" and message["profile"]["test"]
        # The unit tests of a program may have the name of its integration test.
        if is_test and message["target"]["kind"] != ["bin"]:
            path = folder / message["target"]["name"]
            path.unlink(missing_ok=True)
            path.symlink_to(message["executable"])


if __name__ == "__main__":
    link(sys.stdin, Path(sys.argv[1]))
