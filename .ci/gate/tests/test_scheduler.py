"""Order and concurrency of steps."""

from __future__ import annotations

import os
import threading
import unittest
from pathlib import Path
from unittest import mock

from gate import scheduler, steps
from gate.model import Result, Status, Step


def step(name: str, *after: str) -> Step:
    return Step(name, "", "", 1, after)


def passed(step: Step) -> Result:
    return Result(step, Status.PASSED)


class SchedulerTest(unittest.TestCase):
    def test_a_failure_skips_its_dependents_and_nothing_else(self) -> None:
        def run(step: Step) -> Result:
            return Result(step, Status.FAILED if step.name == "a" else Status.PASSED)

        results = scheduler.run_all([[[step("a"), step("b", "a"), step("d")]], [[step("c", "b")]]], run)
        self.assertEqual(
            {result.step.name: result.status for result in results},
            {"a": Status.FAILED, "b": Status.SKIPPED, "c": Status.SKIPPED, "d": Status.PASSED},
        )

    def test_lanes_run_together_and_a_stage_waits_for_all_of_the_last(self) -> None:
        both = threading.Barrier(2, timeout=60)

        def run(step: Step) -> Result:
            if step.name in ("a", "b"):
                both.wait()
            return passed(step)

        long_lane = [step("b"), *(step(f"b{n}") for n in range(1000))]
        results = scheduler.run_all([[[step("a")], long_lane], [[step("last")]]], run)
        self.assertEqual((len(results), results[-1].step.name), (1003, "last"))

    def test_a_selection_includes_dependencies(self) -> None:
        selected = scheduler.select([[[step("a"), step("b", "a")], [step("d")]], [[step("c", "b")]]], ["c"])
        self.assertEqual([step.name for step in scheduler.flatten(selected)], ["a", "b", "c"])


class StepsTest(unittest.TestCase):
    def test_each_step_depends_only_on_earlier_stages_and_its_own_lane(self) -> None:
        ended: set[str] = set()
        for stage in steps.stages():
            for lane in stage:
                for n, it in enumerate(lane):
                    self.assertLessEqual(set(it.after), ended | {earlier.name for earlier in lane[:n]}, it.name)
            ended |= {it.name for lane in stage for it in lane}
        self.assertEqual(len(ended), len(scheduler.flatten(steps.stages())))

    def test_the_caller_changes_no_seed_and_no_length_of_a_test(self) -> None:
        plain = steps.environment(Path("/checkout"))
        settings = ("REGENCY_SEED", "REGENCY_RESTARTS", "PROPTEST_RNG_SEED", "PROPTEST_CASES", "RUST_TEST_THREADS")
        with mock.patch.dict(os.environ, dict.fromkeys(settings, "7")):
            self.assertEqual(steps.environment(Path("/checkout")), plain)
