"""Runs the example of docs/workloads/applications.md, with requests throughout its changes."""

import sys

from harness.load import Load
from harness.manual.example import Example
from harness.manual.terminal import TRAEFIK_PORT, Terminal
from harness.workspace import workspace
from project import Project

STABLE_PORTS = "32400-32699"


def follow_page(terminal: Terminal) -> None:
    project = Project(terminal.directory)
    quotation = terminal.example.text.split("```yaml\n")[1].partition("```")[0]
    assert quotation in (project.folder / "shop.yaml").read_text(), "the page misquotes shop.yaml"
    deployment, changes = terminal.example.split_after("curl ")
    terminal.follow(deployment)
    with Load(terminal.ports[TRAEFIK_PORT], [("shop.example", 0.2)], "changes").running():
        terminal.follow(changes)


def main(program: str) -> None:
    with workspace("applications") as (directory, stack):
        example = Example("docs/workloads/applications.md")
        follow_page(Terminal(program, example, directory, stack, STABLE_PORTS, "--masters=1"))
    print("the example works as the page shows")


if __name__ == "__main__":
    main(*sys.argv[1:])
