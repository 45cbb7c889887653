"""Facts: what a script can rely on, as lines of text, and their files.

A fact belongs to a subject, such as a command or a route. `exit 0` and `.tasks[].state "TASK_RUNNING"` are facts. A
later release may add facts, and must keep all others.
"""

import json
import re
from collections.abc import Iterator
from pathlib import Path

# The facts of each subject.
Interface = dict[str, set[str]]

SUBJECT_PREFIX = "# "
# Scripts compare these fields with words. Of all others only the type counts.
WORD_FIELDS = re.compile(r"\.(state|status|phase|kind|type|action|outcome|result|severity|condition|exitStatus)$")
WORD = re.compile(r"[A-Za-z_-]+|\d+")
TYPES = {dict: "object", list: "list", str: "string", bool: "boolean", int: "number", float: "number"}


def of_json(value: object, path: str = "") -> Iterator[str]:
    """A `null` promises only that its field is there. The items of a list share one path."""
    yield path or "."
    if value is not None:
        yield f"{path or '.'} {TYPES[type(value)]}"
    if isinstance(value, dict):
        for name, field in value.items():
            yield from of_json(field, f"{path}.{name}")
    elif isinstance(value, list):
        for item in value:
            yield from of_json(item, f"{path}[]")
    elif value is not None and WORD_FIELDS.search(path) and WORD.fullmatch(str(value)):
        yield f"{path} {json.dumps(value)}"


def of_output(text: str) -> set[str]:
    """The facts of one or several JSON values in a row. Other text has none."""
    found: set[str] = set()
    rest = text.lstrip()
    while rest.startswith(("{", "[")):
        value, end = json.JSONDecoder().raw_decode(rest)
        found.update(of_json(value))
        rest = rest[end:].lstrip()
    return found


def without_implied(facts: set[str]) -> set[str]:
    """Leaves out that a field is there, or is an object or a list, where another fact says more."""
    implied = set()
    for fact in facts:
        path, _, detail = fact.partition(" ")
        if detail:
            implied.add(path)
        if detail.startswith('"'):
            implied.add(f"{path} string")
        if path.endswith("[]"):
            implied.add(f"{path[:-2] or '.'} list")
        elif path != "." and "." in path:
            implied.add(f"{path.rpartition('.')[0] or '.'} object")
    return facts - implied


def read(file: Path) -> Interface:
    interface: Interface = {}
    for line in file.read_text().splitlines():
        if line.startswith(SUBJECT_PREFIX):
            facts = interface[line.removeprefix(SUBJECT_PREFIX)] = set()
        else:
            facts.add(line)
    return interface


def write(file: Path, interface: Interface) -> None:
    lines = (line for name, facts in interface.items() if facts for line in (SUBJECT_PREFIX + name, *sorted(facts)))
    file.write_text("".join(f"{line}\n" for line in lines))


def difference(interface: Interface, other: Interface) -> Interface:
    """The facts that `other` lacks."""
    lacking = {subject: facts - other.get(subject, set()) for subject, facts in interface.items()}
    return {subject: facts for subject, facts in lacking.items() if facts}
