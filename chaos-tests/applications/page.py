"""Runs the example of docs/applications.md, and compares its output."""

import sys

from cluster import CHECKOUT
from load import Load
from manual import Terminal, blocks, start_servers
from project import Project
from wait import eventually
from workspace import workspace

PAGE = CHECKOUT / "docs/applications.md"
# Beside those of the example of discovery.
STABLE_PORTS = "32400-32699"


def follow_page(terminal: Terminal) -> None:
    project = Project(terminal.directory)
    assert blocks("yaml", PAGE)[0] in (project.folder / "shop.yaml").read_text(), "the page misquotes shop.yaml"
    servers, *commands = blocks("sh", PAGE)
    outputs = blocks("text", PAGE)
    assert len(commands) == len(outputs), "each block of commands needs its output"
    deployment, visit, *changes = zip(commands, outputs)
    _, port = start_servers(terminal, servers, STABLE_PORTS)
    terminal.check(*deployment)
    eventually(lambda: terminal.check(*visit), 60)
    with Load(port, [("shop.example", 0.2)], "changes").running():
        for change in changes:
            terminal.check(*change)


def main(program: str) -> None:
    with workspace("applications") as (directory, stack):
        follow_page(Terminal(program, directory, stack))
    print("the example works as the page shows")


if __name__ == "__main__":
    main(*sys.argv[1:])
