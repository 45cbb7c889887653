"""The example of a page: its files, its commands and their output.

docs/contributing/testing.md describes the notation.
"""

import re
from dataclasses import dataclass

from harness import CHECKOUT

FILE = re.compile(r"^```\w+\n(# ([\w-]+\.\w+)\n.*?)^```$", re.M | re.S)
CONSOLE = re.compile(r"^```console\n(.*?)^```$", re.M | re.S)
STEP = re.compile(r"\$ (?P<command>(?:.*\\\n)*.*)\n(?P<output>(?:(?!\$ ).*\n)*)")


@dataclass
class Step:
    command: str
    comment: str
    output: str
    line: int
    # Where the output is in the text of the page.
    output_span: tuple[int, int]

    @property
    def is_server(self) -> bool:
        return "in its own terminal" in self.comment

    @property
    def is_repeated(self) -> bool:
        return "after a moment" in self.comment

    @property
    def exit_status(self) -> int:
        status = re.search(r"exits with (\d+)", self.comment)
        return int(status[1]) if status else 0


def parse_steps(text: str) -> list[Step]:
    steps = []
    for block in CONSOLE.finditer(text):
        assert block[1].startswith("$ "), f"a console block must begin with a command:\n{block[0]}"
        for step in STEP.finditer(text, *block.span(1)):
            command, _, comment = step["command"].partition("  # ")
            line = text.count("\n", 0, step.start()) + 1
            steps.append(Step(command.strip(), comment, step["output"], line, step.span("output")))
    return steps


class Example:
    def __init__(self, page: str) -> None:
        self.page = page
        self.text = (CHECKOUT / page).read_text(encoding="utf-8")
        self.files = {name: content for content, name in FILE.findall(self.text)}
        self.steps = parse_steps(self.text)

    def split_after(self, prefix: str) -> tuple[list[Step], list[Step]]:
        """The steps up to and including the first command that begins so, and the others."""
        count = 1 + [step.command.startswith(prefix) for step in self.steps].index(True)
        return self.steps[:count], self.steps[count:]

    def save(self) -> None:
        """Writes the page with the present output of its steps."""
        text = self.text
        for step in reversed(self.steps):
            start, end = step.output_span
            text = text[:start] + step.output + text[end:]
        (CHECKOUT / self.page).write_text(text, encoding="utf-8")


def all_examples() -> list[Example]:
    pages = [CHECKOUT / "README.md", *sorted(CHECKOUT.glob("docs/**/*.md"))]
    examples = [Example(str(page.relative_to(CHECKOUT))) for page in pages]
    return [example for example in examples if example.steps]
