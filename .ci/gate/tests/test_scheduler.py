"""Order and concurrency of steps."""

from __future__ import annotations

import threading
import unittest

from gate import scheduler, steps
from gate.model import Kind, Result, Status, Step


def step(name: str, *after: str, slots: int = 0) -> Step:
    return Step(name, "", "", Kind.COMPUTE, 1, after, {"slots": slots} if slots else {})


def passed(step: Step) -> Result:
    return Result(step, Status.PASSED)


class SchedulerTest(unittest.TestCase):
    def test_a_failure_skips_its_dependents_and_nothing_else(self) -> None:
        def run(step: Step) -> Result:
            return Result(step, Status.FAILED if step.name == "a" else Status.PASSED)

        results = scheduler.run_all([step("c", "b"), step("b", "a"), step("a"), step("d")], {}, run)
        self.assertEqual(
            {result.step.name: result.status for result in results},
            {"a": Status.FAILED, "b": Status.SKIPPED, "c": Status.SKIPPED, "d": Status.PASSED},
        )

    def test_steps_that_fit_run_together(self) -> None:
        both = threading.Barrier(2, timeout=60)

        def run(step: Step) -> Result:
            both.wait()
            return passed(step)

        self.assertEqual(len(list(scheduler.run_all([step("a", slots=1), step("b", slots=1)], {"slots": 2}, run))), 2)

    def test_a_large_step_runs_alone_and_is_not_overtaken(self) -> None:
        results = scheduler.run_all([step("a", slots=1), step("b", slots=2), step("c", slots=1)], {"slots": 2}, passed)
        self.assertEqual([result.step.name for result in results], ["a", "b", "c"])

    def test_a_step_that_can_never_start_is_an_error(self) -> None:
        with self.assertRaisesRegex(ValueError, "never start: a"):
            list(scheduler.run_all([step("a", slots=3)], {"slots": 2}, passed))

    def test_a_selection_includes_dependencies(self) -> None:
        selected = scheduler.select([step("a"), step("b", "a"), step("c", "b"), step("d")], ["c"])
        self.assertEqual([step.name for step in selected], ["a", "b", "c"])

    def test_every_step_of_the_gate_gets_a_result(self) -> None:
        all_steps = steps.all_steps()
        names = [result.step.name for result in scheduler.run_all(all_steps, steps.CAPACITY, passed)]
        self.assertCountEqual(names, {step.name for step in all_steps})
