"""Tests of the notation of examples, so that a wrong page cannot pass."""

import unittest

from harness.manual.comparison import matches
from harness.manual.example import parse_steps


class Notation(unittest.TestCase):
    def test_each_command_has_its_own_output_and_status(self) -> None:
        steps = parse_steps("```console\n$ a \\\n  b\n$ c   # exits with 3\nx\n\ny\n```\n\n```sh\n$ d\n```\n")
        self.assertEqual(
            [(step.line, step.command, step.exit_status, step.output) for step in steps],
            [(2, "a \\\n  b", 0, ""), (4, "c", 3, "x\n\ny\n")],
        )

    def test_output_without_a_command_is_refused(self) -> None:
        with self.assertRaises(AssertionError):
            parse_steps("```console\nregency status\n```\n")

    def test_variable_values_and_widths_may_differ(self) -> None:
        self.assertTrue(matches("web.1a2b3c4d  127.0.0.1:31000  5s", " web.00ff00ff 127.0.0.1:20 1m 3s\n"))
        self.assertTrue(matches("localhost:31698", "localhost:10632"))
        self.assertTrue(matches("…\non … now\n…", "a\nb\non agent 1 now"))

    def test_words_counts_and_lines_must_not_differ(self) -> None:
        for actual in ["", "web 1/2 up", "web 2/2 down", "web 2/2 up\nmore", "more\nweb 2/2 up", "2/2 up"]:
            self.assertFalse(matches("… 2/2 up", actual), actual)
        self.assertFalse(matches("", "unexpected"))
