"""The JUnit report of `cargo nextest run`; its format is described at https://nexte.st/docs/machine-readable/junit/."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree


@dataclass(frozen=True)
class TestCase:
    """The result of one test."""

    binary: str
    name: str
    failed: bool
    output: str

    @property
    def filterset(self) -> str:
        """The expression that selects only this test."""
        return f"(binary_id(={self.binary}) & test(={self.name}))"


def read(report: Path) -> list[TestCase]:
    """All tests of a report; none if nextest ended before it wrote one."""
    if not report.exists():
        return []
    # XML forbids these two characters; nextest 0.9 passes them on from the output of tests.
    text = re.sub("[\ufffe\uffff]", "", report.read_text(encoding="utf-8"))
    return [
        TestCase(
            binary=case.attrib["classname"],
            name=case.attrib["name"],
            failed=case.find("failure") is not None or case.find("error") is not None,
            output=f"{case.findtext('system-out', '')}\n{case.findtext('system-err', '')}",
        )
        for case in ElementTree.fromstring(text).iter("testcase")
    ]
