"""Real shell commands as steps: what is retried, and what makes a run red."""

from __future__ import annotations

import os
import tempfile
import threading
import time
import unittest
from dataclasses import replace
from pathlib import Path

from gate import retry, scheduler, summary
from gate.execution import Executor
from gate.model import Kind, Result, Status, Step

TIMEOUT = "error: no leader with 2 agents within 60 s; see the logs"
PANIC = "thread 'a_test' (7) panicked at src/cluster.rs:1:1:"
LOST = f"{PANIC}\nwrite 7 was lost"


def step(command: str, kind: Kind = Kind.REALTIME) -> Step:
    return Step("a", "", command, kind, budget_s=60)


class VerdictTest(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.dir = Path(directory.name)
        self.executor = Executor(self.dir, {**os.environ, "REGENCY_SEED": "7", "DIR": directory.name})

    def script(self, body: str) -> str:
        """A command that notes the seed and the arguments of each attempt, and then runs `body`."""
        (self.dir / "script").write_text(f'echo "$REGENCY_SEED" "$@" >>"$DIR/attempts"\n{body}\n')
        return 'bash "$DIR/script"'

    def fails_once(self, output: str) -> str:
        (self.dir / "output").write_text(output)
        return self.script('[ "$(wc -l <"$DIR/attempts")" = 2 ] || { cat "$DIR/output"; exit 1; }')

    def attempts(self) -> list[str]:
        return (self.dir / "attempts").read_text().splitlines()

    def test_a_defect_that_strikes_in_one_of_ten_runs_makes_that_run_red(self) -> None:
        defective = step(self.script('[ "$(wc -l <"$DIR/attempts")" != 4 ] || { echo "I1 VIOLATED"; exit 1; }'))
        verdicts = [summary.is_green([self.executor.run(defective)], strict=False) for _ in range(10)]
        self.assertEqual(verdicts, [True] * 3 + [False] + [True] * 6)

    def test_builds_yield_to_steps_with_deadlines_and_other_steps_to_builds(self) -> None:
        for kind in (Kind.REALTIME, Kind.BUILD, Kind.COMPUTE):
            self.executor.run(step(self.script('nice >>"$DIR/nice"'), kind))
        levels = [int(line) for line in (self.dir / "nice").read_text().splitlines()]
        self.assertEqual(levels, sorted(levels))
        # The gate runs these tests at the lowest priority, from which no step can rise.
        self.assertEqual(levels[-1], 19)

    @unittest.skipUnless(os.geteuid() == 0 and Path("/proc/self/autogroup").exists(), "needs root and autogroups")
    def test_a_step_with_two_clusters_gets_twice_the_share_of_the_processors(self) -> None:
        for n_clusters in (1, 2):
            reader = step(self.script('cat /proc/self/autogroup >>"$DIR/groups"'))
            self.executor.run(replace(reader, resources={"clusters": n_clusters}))
        levels = [int(line.split()[-1]) for line in (self.dir / "groups").read_text().splitlines()]
        self.assertEqual(levels, [0, -3])

    def test_a_setup_timeout_is_retried_with_the_same_seed_and_named(self) -> None:
        result = self.executor.run(step(self.fails_once(TIMEOUT)))
        self.assertEqual((result.status, self.attempts()), (Status.PASSED, ["7", "7"]))
        self.assertIn("a: cluster start timed out", summary.render([result], 1, 7, strict=True))

    def test_a_setup_timeout_is_retried_only_once(self) -> None:
        result = self.executor.run(step(self.script(f"echo '{TIMEOUT}'; exit 1")))
        self.assertEqual((result.status, len(self.attempts())), (Status.FAILED, 2))

    def test_other_failures_are_final_even_beside_a_setup_timeout(self) -> None:
        for output in (
            LOST,
            f"{PANIC}\nwithin 60s never: all tasks are finished",
            f"{LOST}\n{TIMEOUT}\n{PANIC}",
            f"AssertionError: a task ran twice\n{TIMEOUT}",
            f"{TIMEOUT}\ntest result: FAILED. 0 passed; 2 failed",
        ):
            with self.subTest(output):
                (self.dir / "attempts").unlink(missing_ok=True)
                result = self.executor.run(step(self.fails_once(output)))
                self.assertEqual((result.status, len(self.attempts())), (Status.FAILED, 1))

    def test_the_summary_has_the_message_of_a_failure_that_logs_follow(self) -> None:
        result = self.executor.run(step(self.fails_once(LOST + "\na line of a log" * 1000)))
        rendered = summary.render([result], 1, 7, strict=True)
        self.assertIn("a: panicked at src/cluster.rs:1:1: write 7 was lost\n", rendered)

    def test_the_summary_has_an_exception_that_logs_follow(self) -> None:
        result = self.executor.run(step("python3 -c 'raise TimeoutError(120)' || { seq 100; false; }"))
        self.assertEqual(result.failures, ("TimeoutError: 120",))

    def test_the_summary_has_the_last_lines_of_any_other_failure(self) -> None:
        result = self.executor.run(step("seq 100; false"))
        self.assertEqual(result.failures, ("96", "97", "98", "99", "100"))

    def test_a_download_is_retried_and_named(self) -> None:
        result = self.executor.run(step(self.fails_once("connection reset"), Kind.DOWNLOAD))
        self.assertEqual((result.status, result.retried), (Status.PASSED, ("download failed",)))

    def test_a_failure_before_the_last_line_of_a_command_counts(self) -> None:
        self.assertIs(self.executor.run(step("false | cat\ntrue")).status, Status.FAILED)

    def test_what_was_not_checked_is_listed_and_red_in_ci(self) -> None:
        reported = step("echo 'test x ... NOT CHECKED: x: needs swap'")
        impossible = replace(step("false"), name="b", missing=("root",))
        dependent = replace(step("false"), name="c", after=("b",))
        results = list(scheduler.run_all([reported, impossible, dependent], {}, self.executor.run))
        for result in results:
            self.assertTrue(summary.is_green([result], strict=False))
            self.assertFalse(summary.is_green([result], strict=True))
        text = summary.render(results, 1, 7, strict=True)
        for line in ("a: x: needs swap", "b: needs root", "c: needs the step b", "=== RED"):
            self.assertIn(line, text)

    def test_an_interrupted_step_fails_even_if_it_exits_with_0(self) -> None:
        def interrupt() -> None:
            while not (self.dir / "started").exists():
                time.sleep(0.01)
            self.executor.interrupt()

        threading.Thread(target=interrupt, daemon=True).start()
        result = self.executor.run(step('trap "exit 0" INT; touch "$DIR/started"; while :; do sleep 0.1; done'))
        self.assertIs(result.status, Status.FAILED)

    def test_a_step_over_its_budget_is_named_and_green(self) -> None:
        text = summary.render([Result(step("true"), Status.PASSED, wall_s=61)], 61, 7, strict=True)
        self.assertRegex(text, r"\na +passed .* over budget\n(?s:.*)=== GREEN")

    def test_the_summary_has_the_times_of_slow_test_programs(self) -> None:
        timed = Path(__file__).parents[2] / "timed"
        result = self.executor.run(step(f"{timed} true; echo TIMES agent/agents user 3.0 system 1.2 wall 9.0"))
        self.assertEqual([program.name.partition("/")[2] for program in result.programs], ["true", "agents"])
        self.assertRegex(summary.render([result], 1, 7, strict=True), r"\n  agent/agents +4 +9\ntotal ")
        self.assertIs(self.executor.run(step(f"{timed} false")).status, Status.FAILED)

    def test_the_program_prints_the_text_of_a_setup_timeout(self) -> None:
        source = (Path(__file__).parents[3] / "crates/tools/local/src/supervisor.rs").read_text()
        self.assertRegex(source.replace("{n_agents}", "2").replace("{}", "60"), retry.SETUP_TIMEOUT)
