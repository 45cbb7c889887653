"""Each kind of break loses a fact, and an addition loses none."""

import json
import unittest

import facts

RELEASED = {"tasks": [{"id": "a", "state": "running", "ports": [1], "end": None}], "completed": [{"id": "b"}]}


def lost(later: object) -> set[str]:
    return facts.without_implied(facts.of_output(json.dumps(RELEASED))) - facts.of_output(json.dumps(later))


class Facts(unittest.TestCase):
    def test_other_values_and_new_fields_are_no_break(self) -> None:
        task = {"id": "c", "state": "running", "ports": [2.5], "end": "now", "new": True}
        self.assertEqual(lost({**RELEASED, "tasks": [{"state": "new"}, task]}), set())

    def test_each_kind_of_break_is_found(self) -> None:
        task = RELEASED["tasks"][0]
        for later, expected in [
            ({**RELEASED, "completed": []}, ".completed[].id string"),
            ({**RELEASED, "tasks": [{**task, "id": 1}]}, ".tasks[].id string"),
            ({**RELEASED, "tasks": [{**task, "id": None}]}, ".tasks[].id string"),
            ({**RELEASED, "tasks": [{**task, "state": "up"}]}, '.tasks[].state "running"'),
            ({**RELEASED, "tasks": [{**task, "ports": 1}]}, ".tasks[].ports[] number"),
            ({**RELEASED, "tasks": [{k: v for k, v in task.items() if k != "end"}]}, ".tasks[].end"),
        ]:
            self.assertEqual(lost(later), {expected})
