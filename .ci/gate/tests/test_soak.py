"""The soak: how it spends its time, what counts as a pass, and that it leaves nothing out."""

from __future__ import annotations

import itertools
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

from gate import steps
from gate.model import Result, Status, Step
from gate.soak import parts, record, report
from gate.soak.model import Check
from gate.soak.record import Entry
from gate.soak.search import Run, Search

ROOT = Path(__file__).parents[3]
BUILD = Step("build/a", "", "", 50)


def check(name: str, seconds: int = 10, *builds: Step, is_seeded: bool = False) -> Check:
    return Check(name, "", "", seconds, builds, is_seeded=is_seeded)


class SearchTest(unittest.TestCase):
    """Steps are not run. Each takes its estimate and passes, unless the test says otherwise."""

    def setUp(self) -> None:
        self.entries: dict[str, Entry] = {}
        self.real_seconds = {BUILD.name: BUILD.budget_s}
        self.failing: set[str] = set()
        self.unchecked: set[str] = set()

    def soak(self, seconds: int, checks: list[Check], commit: str | None = "c1") -> list[str]:
        """Returns the names of the steps that started."""
        started = []
        self.left_s = seconds

        def run_step(step: Step) -> Result:
            started.append(step.name)
            needed_s = self.real_seconds.get(step.name, step.budget_s)
            wall_s = min(needed_s, self.left_s)
            self.left_s -= wall_s
            if wall_s < needed_s:
                return Result(step, Status.UNFINISHED, wall_s=wall_s)
            status = Status.FAILED if step.name in self.failing else Status.PASSED
            return Result(step, status, wall_s=wall_s, not_checked=("root",) if step.name in self.unchecked else ())

        self.search = Search(self.entries, run_step, lambda: self.left_s, itertools.count(1).__next__)
        self.runs: list[Run] = []
        for run in self.search.run(checks, repeats=True):
            self.runs.append(run)
            self.search.note(run, commit)
        self.report = report.render(self.search, checks, self.runs, strict=False)
        self.status = report.status(self.search, checks, commit, lists_checks=False)
        return started

    def test_the_oldest_pass_goes_first(self) -> None:
        self.entries = {"a/1": Entry(10, "2027-01-02T00:00:00Z"), "b/1": Entry(10, "2027-01-01T00:00:00Z")}
        self.assertEqual(self.soak(99, [check("a/1"), check("b/1"), check("c/1")]), ["c/1", "b/1", "a/1"])

    def test_a_long_part_is_continued_and_has_passed_only_when_all_its_checks_have(self) -> None:
        checks = [check("a/1"), check("a/2"), check("a/3"), check("b/1")]
        self.assertEqual(self.soak(25, checks), ["a/1", "a/2"])
        self.assertRegex(self.status, r"\na +1 +never +2 of 3")
        self.assertIn("NOT RUN, with the minutes that each needs:\n  a: 3 1\n  b: 1 1\n", self.report)
        self.assertEqual(self.soak(25, checks), ["a/3", "b/1"])
        self.assertRegex(self.status, r"\na +1 +[-\d]{10} +3 of 3")

    def test_a_check_that_does_not_fit_with_its_build_blocks_no_other_and_builds_nothing(self) -> None:
        self.assertEqual(self.soak(55, [check("a/1", 10, BUILD), check("b/1")]), ["b/1"])

    def test_a_build_runs_once(self) -> None:
        self.assertEqual(self.soak(75, [check("a/1", 10, BUILD), check("a/2", 10, BUILD)]), ["build/a", "a/1", "a/2"])

    def test_a_failed_build_is_red(self) -> None:
        self.failing = {BUILD.name}
        self.assertEqual(self.soak(99, [check("a/1", 10, BUILD), check("b/1")]), ["build/a", "b/1"])
        self.assertIn("=== RED", self.report)

    def test_time_that_is_left_goes_to_further_seeds(self) -> None:
        self.assertEqual(self.soak(45, [check("a/1", is_seeded=True), check("a/2")]), ["a/1", "a/2", "a/1", "a/1"])
        self.assertEqual(len({run.seed for run in self.runs}), 4)

    def test_a_failure_is_not_repeated_names_its_seed_and_withdraws_the_last_pass(self) -> None:
        self.entries = {"a/1": Entry(10, "2027-01-01T00:00:00Z", "c1")}
        self.failing = {"a/1"}
        self.assertEqual(self.soak(99, [check("a/1", is_seeded=True), check("b/1")]), ["b/1", "a/1"])
        self.assertIn("a/1 --seed 2\n=== RED", self.report)
        self.assertEqual(self.entries["a/1"], Entry(10))

    def test_a_check_that_was_cut_off_has_not_passed_and_waits_for_a_longer_run(self) -> None:
        self.real_seconds["a/1"] = 100
        checks = [check("a/1"), check("b/1")]
        self.assertEqual(self.soak(30, checks), ["a/1"])
        self.assertIn("0 of 2 passed, 0 failed, 2 did not run\n=== RED", self.report)
        self.assertEqual(self.soak(30, checks), ["b/1"])
        self.soak(120, checks)
        self.assertEqual((self.entries["a/1"].seconds, self.entries["a/1"].commit), (100, "c1"))

    def test_no_pass_is_recorded_without_a_commit_or_with_a_gap(self) -> None:
        self.soak(99, [check("a/1")], commit=None)
        self.unchecked = {"a/1"}
        self.soak(99, [check("a/1")])
        self.assertEqual(self.entries, {})


class RecordTest(unittest.TestCase):
    def test_a_commit_of_the_record_alone_is_no_new_commit(self) -> None:
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))

        def commit() -> None:
            script = "git init -q && git add . && git -c user.name=a -c user.email=a@localhost commit -qm a"
            subprocess.run(script, shell=True, cwd=root, check=True)

        (root / ".ci").mkdir()
        (root / "code").write_text("1")
        commit()
        tested = record.tested_commit(root)
        self.assertRegex(tested or "", "^[0-9a-f]{8}$")
        entries = {"a/1": Entry(10), "a/2": Entry(7, "2027-01-01T00:00:00Z", "c1", "5")}
        record.write(root, entries)
        self.assertEqual(record.tested_commit(root), tested)
        commit()
        self.assertEqual((record.tested_commit(root), record.read(root)), (tested, entries))
        (root / "code").write_text("2")
        self.assertIsNone(record.tested_commit(root))


class PartsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.checks = parts.all_checks()
        self.commands = "\n".join(check.command for check in self.checks)

    def test_names_are_unique_and_the_workflow_has_each_part(self) -> None:
        self.assertEqual(len({check.name for check in self.checks}), len(self.checks))
        names = ", ".join(dict.fromkeys(check.part for check in self.checks))
        self.assertIn(f"part: [{names}]", (ROOT / ".github/workflows/soak.yml").read_text())

    def test_the_soak_runs_each_test_that_the_gate_skips(self) -> None:
        for name in steps.SOAK_TESTS:
            self.assertIn(f" {name} ", self.commands)

    def test_the_soak_has_each_profile_of_workloads(self) -> None:
        source = (ROOT / "chaos-tests/simulations/scripted/src/simulation/profile.rs").read_text()
        variants = re.findall(r"^    (\w+),$", source.partition("pub enum Profile {")[2].partition("\n}")[0], re.M)
        names = [re.sub(r"(?<=.)(?=[A-Z])", "-", variant).lower() for variant in variants]
        self.assertCountEqual(parts.WORKLOAD_PROFILES, names)

    def test_each_system_and_client_is_tested_by_the_gate_or_the_soak(self) -> None:
        gate = "\n".join(step.command for stage in steps.stages() for lane in stage for step in lane)
        for folder in (*ROOT.glob("chaos-tests/system/*/"), *ROOT.glob("chaos-tests/clients/*/")):
            if folder.is_dir() and any(path.is_file() for path in folder.iterdir()):
                started = rf"{folder.relative_to(ROOT)}/|clients/run {folder.name} "
                self.assertTrue(re.search(started, gate + self.commands), folder)

    def test_the_scripts_of_the_checks_exist(self) -> None:
        for path in set(re.findall(r"(?<![\w/])(?:chaos-tests|crates|deploy|\.ci)/[\w./-]+", self.commands)):
            self.assertTrue((ROOT / path).is_file(), path)
