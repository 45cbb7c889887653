"""The cache of compiled dependencies."""

from __future__ import annotations

import os
import tempfile
import unittest
from pathlib import Path

from gate import dependency_cache

DEPENDENCY_FILES = (".fingerprint/serde-json-0a/lib", "build/serde-json-0a/out/table.rs", "deps/libserde_json-0a.rlib")
WORKSPACE_FILES = (".fingerprint/regency-0b/test-chaos", "deps/chaos-0b", "regency")


class DependencyCacheTest(unittest.TestCase):
    def test_a_checkout_with_the_same_lock_file_gets_the_dependencies_and_nothing_else(self) -> None:
        scratch = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for checkout, content in {"built": "1", "same": "1", "other": "2"}.items():
            (scratch / checkout).mkdir()
            for name in dependency_cache.KEY_FILES:
                (scratch / checkout / name).write_text(content)
        for name in DEPENDENCY_FILES + WORKSPACE_FILES:
            path = scratch / "built/target/debug" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.touch()
            os.utime(path, (7, 7))

        dependency_cache.save(scratch / "built", scratch / "cache")
        dependency_cache.restore(scratch / "same", scratch / "cache")
        dependency_cache.restore(scratch / "other", scratch / "cache")

        output = scratch / "same/target/debug"
        times = {str(path.relative_to(output)): path.stat().st_mtime for path in output.rglob("*") if path.is_file()}
        self.assertEqual(times, dict.fromkeys(DEPENDENCY_FILES, 7))
        self.assertFalse((scratch / "other/target").exists())
