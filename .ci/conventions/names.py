"""Check of names in Rust files, of one binding a statement, and of the first line of each module's documentation."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from conventions import rust

# Words that nobody would search for, with what the field says instead.
PRIVATE_WORDS = {
    word: instead
    for words, instead in {
        "tell tells told telling untold": "send, report, notify",
        "ask asks asked asker asking": "request, query",
        "say says said saying": "message, report, print",
        "shown": "displayed, exposed, view",
        "hear hears heard": "receive, last contact",
        "somebody nobody whoever": "the caller, no client",
        "witness witnessed": "verified, high-water mark",
        "roll_call": "probe",
        "conductor": "supervisor",
        "talk talks": "I/O, protocol",
        "leisure": "read pool",
        "sight": "view filter",
        "stranger strangers": "foreign, unknown",
        "figure figures": "stats, metrics, measurement",
        "anew": "again",
        "meanwhile": "during",
        "stands stood": "stalled, remains, status",
    }.items()
    for word in words.split()
}
# Adverbs, participles and metaphors that are not the name of a type or file on their own.
VAGUE_NAMES = frozenset(
    re.findall(
        r"\w+",
        """about ahead alone board cable found former given here kept known lies lift look made news outlook picture
        place room seat seen standing strike taken wanted way what when where which who why""",
    )
)
QUESTION_WORDS = ("What", "Who", "Whom", "Whose", "Whoever", "How", "Why", "Where", "Which", "When", "Whether")
# In the test harnesses only items are checked, not fields, parameters and locals.
HARNESSES = ("chaos-tests/",)
# Public items that the SDK re-exports keep their released names.
RELEASED_NAMES = {
    ("crates/formats/wire/src/content.rs", "of_request"),
    ("crates/io/http/src/client/denial.rs", "of"),
}
# Variants of stored formats, which are generated from released .proto files.
STORED_NAMES = frozenset({"Asked", "ReserveAnew"})

DEFINITION = re.compile(r"\b(struct|enum|trait|type|fn|const|static|mod)\s+(?!fn\b|mut\b)(\w+)")
IDENTIFIER = re.compile(r"\b[A-Za-z_]\w*")
TUPLE_BINDING = re.compile(r"^ *let \([^=;]*=\s*\(", re.MULTILINE)


def snake_case(name: str) -> str:
    return "_".join(re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+", name)).lower()


@cache
def word_problem(name: str) -> str | None:
    words = snake_case(name)
    for word, instead in PRIVATE_WORDS.items():
        if f"_{word}_" in f"_{words}_":
            return f"has the word '{word}'; try: {instead}"
    return None


def name_problem(kind: str, name: str) -> str | None:
    if problem := word_problem(name):
        return problem
    words = snake_case(name)
    if kind == "fn" and (words == "of" or words.startswith("of_")):
        return "does not name what it does or returns"
    if kind in ("struct", "enum", "trait", "type", "mod", "file") and words in VAGUE_NAMES:
        return "is not a noun of the field"
    return None


def summary_problem(source: str) -> str | None:
    summary = re.match(r"//! (\S+)", source)
    if not summary:
        return "the file does not begin with `//!` and a noun phrase"
    if summary[1].rstrip(",:") in QUESTION_WORDS:
        return f"the module's documentation begins with '{summary[1]}', not with a noun phrase"
    return None


def shared_bindings(code: str) -> Iterator[int]:
    """The offsets of statements such as `let (a, b) = (x, y);`."""
    for start in TUPLE_BINDING.finditer(code):
        depth = 1
        for bracket in re.compile(r"[()]").finditer(code, start.end()):
            depth += 1 if bracket[0] == "(" else -1
            if depth == 0:
                if code.startswith(";", bracket.end()):
                    yield start.start()
                break


def check(root: Path, files: list[str]) -> Iterator[str]:
    for file in files:
        if not file.endswith(".rs"):
            continue
        source = (root / file).read_text(encoding="utf-8")
        if problem := name_problem("file", Path(file).stem):
            yield f"{file}:1: the file's name {problem}"
        if problem := summary_problem(source):
            yield f"{file}:1: {problem}"
        code = rust.code_only(source)
        checked = set(STORED_NAMES if file.startswith("crates/formats/") else ())
        for match in DEFINITION.finditer(code):
            checked.add(match[2])
            if (file, match[2]) not in RELEASED_NAMES and (problem := name_problem(match[1], match[2])):
                yield f"{file}:{rust.line_number(source, match.start())}: {match[1]} {match[2]} {problem}"
        for match in IDENTIFIER.finditer("" if file.startswith(HARNESSES) else code):
            if match[0] not in checked and (problem := word_problem(match[0])):
                yield f"{file}:{rust.line_number(source, match.start())}: {match[0]} {problem}"
            checked.add(match[0])
        for offset in shared_bindings(code):
            yield f"{file}:{rust.line_number(source, offset)}: several bindings share a `let`; give each its own"
