"""`.ci/lint/run` finds a fault in each language, and accepts the mended file."""

from __future__ import annotations

import subprocess
import tempfile
import unittest
from pathlib import Path

LINT = Path(__file__).resolve().parent / "run"
WORKFLOW = "on: push\njobs:\n  test:\n    runs-on: ubuntu-latest\n    steps:\n"

# The name of a file, its text with a fault, and without.
SAMPLES = (
    ("test_unused.py", "import os\n", "import os\n\nprint(os.sep)\n"),
    ("typed.py", 'n: int = "1"\n', "n: int = 1\n"),
    ("script", "#!/bin/sh\nrm $1\n", '#!/bin/sh\nrm "$1"\n'),
    ("page.js", "consol.log(1);\n", "console.log(1);\n"),
    ("Raw.java", "class Raw { java.util.List list; }\n", "class Raw { java.util.List<String> list; }\n"),
    (".github/workflows/test.yml", WORKFLOW + "      - rum: make\n", WORKFLOW + "      - run: make\n"),
)


def lint(files: dict[str, str]) -> subprocess.CompletedProcess[str]:
    with tempfile.TemporaryDirectory() as directory:
        for name, text in files.items():
            Path(directory, name).parent.mkdir(parents=True, exist_ok=True)
            Path(directory, name).write_text(text)
        return subprocess.run([LINT, *files], cwd=directory, capture_output=True, text=True, check=False)


class LintTest(unittest.TestCase):
    def test_each_linter_finds_a_fault(self) -> None:
        done = lint({name: faulty for name, faulty, _ in SAMPLES})
        self.assertEqual(done.returncode, 1)
        self.assertIn("failed: ruff mypy shellcheck eslint javac actionlint", done.stderr, done.stdout)

    def test_mended_files_pass_and_types_of_tests_are_not_checked(self) -> None:
        done = lint({**{name: mended for name, _, mended in SAMPLES}, "test_types.py": 'n: int = "1"\n'})
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
