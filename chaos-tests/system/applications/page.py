"""Runs the example of docs/workloads/applications.md, with requests throughout its changes."""

import sys

from example import Example
from load import Load
from project import Project
from terminal import TRAEFIK_PORT, Terminal
from workspace import workspace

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
        follow_page(Terminal(program, Example("docs/workloads/applications.md"), directory, stack, STABLE_PORTS))
    print("the example works as the page shows")


if __name__ == "__main__":
    main(*sys.argv[1:])
