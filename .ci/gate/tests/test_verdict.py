"""Real shell commands as steps: what makes a run red, and what a failure leaves."""

from __future__ import annotations

import os
import tempfile
import threading
import time
import unittest
from dataclasses import replace
from pathlib import Path
from unittest import mock

from gate import execution, scheduler, steps, summary
from gate.execution import Executor
from gate.model import Result, Status, Step

LOST = "thread 'a_test' (7) panicked at src/cluster.rs:1:1:\nwrite 7 was lost"
ENDLESS = 'trap "exit 0" INT; touch "$DIR/started"; while :; do sleep 0.1; done'


def step(command: str) -> Step:
    return Step("a", "", command, budget_s=60)


class VerdictTest(unittest.TestCase):
    def setUp(self) -> None:
        self.dir = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.environment = {**os.environ, "DIR": str(self.dir)}
        self.executor = Executor(self.dir, self.environment)

    def fails_once(self, output: str) -> Step:
        (self.dir / "output").write_text(output)
        return step('[ -e "$DIR/tried" ] || { touch "$DIR/tried"; cat "$DIR/output"; exit 1; }')

    def test_a_check_that_would_pass_a_second_time_has_failed(self) -> None:
        result = self.executor.run(self.fails_once("error: no leader with 2 agents within 60 s"))
        self.assertIs(result.status, Status.FAILED)
        self.assertIn("=== RED; to repeat: .ci/run a", summary.render([result], 1, strict=False))

    def test_a_download_gets_a_second_attempt(self) -> None:
        result = self.executor.run(replace(self.fails_once("connection reset"), is_download=True))
        self.assertIs(result.status, Status.PASSED)

    def test_the_logs_that_a_failed_test_names_are_kept_until_the_step_runs_again(self) -> None:
        cluster = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (cluster / "run").mkdir()
        (cluster / "run/master-1.log").write_text("elected")
        (cluster / "run/snapshot").touch()
        failing = self.fails_once(f"see {cluster}/run.")
        result = self.executor.run(failing)
        kept = {path.name: path.read_text() for path in (self.dir / "a").rglob("*") if path.is_file()}
        self.assertEqual(kept, {"master-1.log": "elected"})
        self.assertIn(f"are in {self.dir / 'a'}", summary.render([result], 1, strict=False))
        self.executor.run(failing)
        self.assertFalse((self.dir / "a").exists())

    def test_the_summary_has_the_message_of_a_failure_that_logs_follow(self) -> None:
        result = self.executor.run(self.fails_once(LOST + "\na line of a log" * 1000))
        rendered = summary.render([result], 1, strict=True)
        self.assertIn("a: panicked at src/cluster.rs:1:1: write 7 was lost\n", rendered)

    def test_the_summary_has_an_exception_that_logs_follow(self) -> None:
        result = self.executor.run(step("python3 -c 'raise TimeoutError(120)' || { seq 100; false; }"))
        self.assertEqual(result.failures, ("TimeoutError: 120",))

    def test_the_summary_has_the_last_lines_of_any_other_failure(self) -> None:
        result = self.executor.run(step("seq 100; false"))
        self.assertEqual(result.failures, ("96", "97", "98", "99", "100"))

    def test_a_failure_before_the_last_line_of_a_command_counts(self) -> None:
        self.assertIs(self.executor.run(step("false | cat\ntrue")).status, Status.FAILED)

    def test_a_filter_that_matches_no_test_fails(self) -> None:
        for n_tests, status in ((0, Status.FAILED), (10, Status.PASSED)):
            cargo = f"cargo() {{ echo 'test result: ok. {n_tests} passed'; }}\n"
            self.assertIs(self.executor.run(step(cargo + steps.cargo_test("a"))).status, status)

    def test_what_was_not_checked_is_listed_and_red_in_ci(self) -> None:
        reported = step("echo 'test x ... NOT CHECKED: x: needs swap'")
        impossible = replace(step("false"), name="b", missing=("root",))
        dependent = replace(step("false"), name="c", after=("b",))
        results = scheduler.run_all([[[reported, impossible, dependent]]], self.executor.run)
        for result in results:
            self.assertTrue(summary.is_green([result], strict=False))
            self.assertFalse(summary.is_green([result], strict=True))
        text = summary.render(results, 1, strict=True)
        for line in ("a: x: needs swap", "b: needs root", "c: needs the step b", "=== RED"):
            self.assertIn(line, text)

    def test_an_interrupted_step_is_red_even_if_it_exits_with_0_and_no_other_starts(self) -> None:
        def interrupt() -> None:
            while not (self.dir / "started").exists():
                time.sleep(0.01)
            self.executor.interrupt()

        threading.Thread(target=interrupt, daemon=True).start()
        self.assertFalse(summary.is_green([self.executor.run(step(ENDLESS))], strict=False))
        self.assertIs(self.executor.run(step('touch "$DIR/second"')).status, Status.UNFINISHED)
        self.assertFalse((self.dir / "second").exists())

    def test_a_step_is_unfinished_when_the_time_of_the_run_is_over(self) -> None:
        executor = Executor(self.dir, self.environment, time_max_s=1)
        self.assertIs(executor.run(step(ENDLESS)).status, Status.UNFINISHED)

    def test_a_step_that_hangs_has_failed(self) -> None:
        with mock.patch.object(execution, "HANG_MARGIN_S", 1):
            result = self.executor.run(replace(step(ENDLESS), budget_s=0))
        self.assertEqual((result.status, result.failures[-1]), (Status.FAILED, "error: stopped after 1 s"))

    def test_a_step_over_its_budget_is_named_and_green(self) -> None:
        text = summary.render([Result(step("true"), Status.PASSED, wall_s=61)], 61, strict=True)
        self.assertRegex(text, r"\na +passed .* over budget\n(?s:.*)=== GREEN")

    def test_the_summary_has_the_times_of_slow_test_programs(self) -> None:
        timed = Path(__file__).parents[2] / "timed"
        result = self.executor.run(step(f"{timed} true; echo TIMES agent/agents user 3.0 system 1.2 wall 9.0"))
        self.assertEqual([program.name.partition("/")[2] for program in result.programs], ["true", "agents"])
        self.assertRegex(summary.render([result], 1, strict=True), r"\n  agent/agents +4 +9\ntotal ")
        self.assertIs(self.executor.run(step(f"{timed} false")).status, Status.FAILED)
