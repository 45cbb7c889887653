"""The comparison of a command's output with what a page shows."""

import re

# Values that differ from run to run. A page shows real ones, and any other of the same kind matches.
VARIABLE_VALUES = {
    "TIME": r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z| ?[+-]\d\d:\d\d)?",
    "UUID": r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}",
    "RUN": r"\b\d{14}[0-9A-Za-z]{5}\b",
    "DIGEST": r"\b[0-9a-f]{8,}\b",
    "PORT": r"(?<=127\.0\.0\.1:|localhost:)\d+",
    "RELEASE": r"(?<![\d.])\d+\.\d+\.\d+(?![\d.])",
    "DURATION": r"\b(\d+[hms] )*\d+(\.\d+)? ?(ms|[hms])\b",
}


def normalized_lines(output: str) -> list[str]:
    """Without variable values and the widths of columns."""
    for kind, pattern in VARIABLE_VALUES.items():
        output = re.sub(pattern, f"<{kind}>", output)
    return [" ".join(line.split()) for line in output.strip().splitlines()]


def matches(expected: str, actual: str) -> bool:
    """In `expected`, `…` stands for some text within a line, or alone for any number of lines."""
    pattern = "".join(
        r"(.*\n)*" if line == "…" else re.escape(line).replace("…", ".+") + "\n" for line in normalized_lines(expected)
    )
    return bool(re.fullmatch(pattern, "".join(f"{line}\n" for line in normalized_lines(actual))))
