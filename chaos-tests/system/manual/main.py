"""Runs the examples of the given pages, or all that need no Traefik, each on a cluster of its own."""

import sys
import time

from harness.manual.example import Example, all_examples
from harness.manual.terminal import Terminal
from harness.workspace import workspace

STABLE_PORTS = "32700-32759"
# Tests in other folders run these, with Traefik and under load.
TRAEFIK_PAGES = ("docs/workloads/discovery.md", "docs/workloads/applications.md")


def passes(program: str, example: Example) -> bool:
    start = time.monotonic()
    try:
        assert example.steps, f"{example.page} has no example"
        assert example.page not in TRAEFIK_PAGES, (
            f"{example.page} has its own command; see chaos-tests/system/manual/run"
        )
        with workspace("manual") as (directory, stack):
            Terminal(program, example, directory, stack, STABLE_PORTS).follow(example.steps)
    except AssertionError as error:
        print(f"error: {error}")
        return False
    print(f"{example.page} passed in {time.monotonic() - start:.0f} s")
    return True


def main(program: str, *pages: str) -> None:
    examples = [Example(page) for page in pages]
    if not pages:
        examples = [example for example in all_examples() if example.page not in TRAEFIK_PAGES]
    failures = [example.page for example in examples if not passes(program, example)]
    if failures:
        sys.exit(f"failed: {' '.join(failures)}")
    print(f"{len(examples)} examples work as their pages show")


if __name__ == "__main__":
    main(*sys.argv[1:])
