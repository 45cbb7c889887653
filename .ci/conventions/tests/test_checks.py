"""Each check finds its faults in a small tree, and nothing in a clean one."""

from __future__ import annotations

import tempfile
import unittest
from collections.abc import Callable, Iterator
from pathlib import Path

from conventions import imports, names, pages


def findings(check: Callable[[Path, list[str]], Iterator[str]], files: dict[str, str]) -> list[str]:
    with tempfile.TemporaryDirectory() as folder:
        for name, text in files.items():
            Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
            Path(folder, name).write_text(text, encoding="utf-8")
        return list(check(Path(folder), list(files)))


class Names(unittest.TestCase):
    def test_private_words_and_vague_names_are_found(self) -> None:
        for item in ("struct AgentSaid;", "fn at_leisure() {}", "enum Here {}", "fn of_task() {}", "mod roll_call;"):
            with self.subTest(item):
                found = findings(names.check, {"a.rs": f"//! Parser.\n\n{item}\n"})
                self.assertEqual([line.split()[0] for line in found], ["a.rs:3:"])
        self.assertEqual(len(findings(names.check, {"sight.rs": "//! View filter.\n"})), 1)

    def test_parts_of_words_comments_and_literals_are_not_names(self) -> None:
        source = '//! Tasks.\n// fn tell()\nstruct TaskMask;\nfn offer(c: char) { (\'"\', "fn said", r#""fn ask"#); }\n'
        self.assertEqual(findings(names.check, {"task.rs": source}), [])

    def test_private_words_in_fields_parameters_and_locals_are_found(self) -> None:
        for code in ("struct Call { asked: u8 }", "fn run(last_heard: u8) {}", "let said = 1; print(said);"):
            with self.subTest(code):
                self.assertEqual(len(findings(names.check, {"a.rs": f"//! Parser.\n{code}\n"})), 1)

    def test_only_bindings_of_a_tuple_literal_share_a_let(self) -> None:
        for code, count in (("(one(1), 2)", 1), ("channel()", 0), ("(0..2).partition(is_odd)", 0)):
            with self.subTest(code):
                self.assertEqual(len(findings(names.check, {"a.rs": f"//! Parser.\nlet (a, b) = {code};\n"})), count)

    def test_a_module_begins_with_a_noun_phrase(self) -> None:
        for source in ("//! What is counted.\n", "use std::fs;\n"):
            self.assertEqual(len(findings(names.check, {"a.rs": source})), 1)


class Imports(unittest.TestCase):
    def circles(self, lower: str) -> list[str]:
        files = {
            "agent/src/lib.rs": "",
            "master/src/lib.rs": "mod api;\nmod leader;\npub use api::{Router, serve};\n",
            "master/src/api.rs": "use crate::leader::Duty;\n",
            "master/src/leader/mod.rs": "mod duty;\n#[cfg(test)]\nmod tests;\n",
            "master/src/leader/tests.rs": "use crate::api::Router;\n",
            "master/src/leader/duty.rs": lower,
        }
        return findings(imports.check, files)

    def test_a_circle_is_found_however_the_path_is_written(self) -> None:
        for code in (
            "use crate::api::Router;",
            "use crate::{leader::{a, b}, api};",
            "use super::super::api::*;",
            "fn run() { crate::serve() }",
            "#[cfg(test)]\nfn helper(_: [u8; 2]) {}\nuse crate::api;",
        ):
            with self.subTest(code):
                (found,) = self.circles(code)
                self.assertRegex(found, r"leader/duty.rs:\d imports api")

    def test_tests_and_comments_make_no_circle(self) -> None:
        code = "use super::Duty;\n/// [crate::api]\n#[cfg(test)]\nmod tests { use crate::api; }\n"
        self.assertEqual(self.circles(code), [])


class Pages(unittest.TestCase):
    def page(self, text: str) -> list[str]:
        files = {"docs/a.md": text, "docs/b.md": "# B\n## Roll `back`\n", "agent/src/gc/ages.rs": ""}
        return findings(pages.check, files)

    def test_missing_paths_links_and_anchors_are_found(self) -> None:
        for text in ("`agent/src/volumes.rs`", "See gc/age.rs.", "`crates/gone`", "[c](c.md)", "[b](b.md#roll)"):
            with self.subTest(text):
                self.assertEqual(len(self.page(text)), 1)

    def test_what_exists_or_is_no_path_passes(self) -> None:
        text = "`agent/src/gc/`, gc/ages.rs, [b](b.md#roll-back), `master/uptime_secs`, `crates/*/src`, /etc/docs/x"
        self.assertEqual(self.page(text), [])
