"""Command line of `.ci/soak`."""

from __future__ import annotations

import argparse
import random
import sys
from pathlib import Path

from gate import steps
from gate.console import Console, is_strict
from gate.execution import Executor
from gate.soak import parts, record, report
from gate.soak.search import Search


def main() -> int:
    root = Path.cwd()
    parser = argparse.ArgumentParser(
        prog=".ci/soak",
        description="Searches for defects with fresh seeds. Logs are in target/soak; see docs/contributing/ci.md.",
    )
    parser.add_argument("minutes", nargs="?", type=int, metavar="MINUTES", help="the time to spend, with builds")
    parser.add_argument("names", nargs="*", metavar="PART", help="only these parts, or single checks as PART/CHECK")
    parser.add_argument("--status", action="store_true", help="list parts and checks with their times and last passes")
    parser.add_argument("--seed", type=int, help="run each check once, with this seed, and record no pass")
    parser.add_argument(
        "--program", type=Path, metavar="FILE", help="test this optimized build of the commit, and build none"
    )
    arguments = parser.parse_intermixed_args()
    if not arguments.status and (arguments.minutes is None or arguments.minutes < 1):
        parser.error("MINUTES must be 1 or more, as in `.ci/soak 30`")
    if arguments.seed is not None and not 0 <= arguments.seed < 2**32:
        parser.error(f"--seed is {arguments.seed}; expected a whole number from 0 to 2^32 - 1")
    if arguments.program and not arguments.program.is_file():
        parser.error(f"--program is '{arguments.program}', but {root} has no such file")
    all_checks = parts.all_checks(arguments.program and arguments.program.resolve())
    unknown = sorted(set(arguments.names) - {name for check in all_checks for name in (check.part, check.name)})
    if unknown:
        parser.error(f"there is no part or check '{unknown[0]}'; --status lists them")
    checks = [it for it in all_checks if not arguments.names or {it.part, it.name} & set(arguments.names)]

    executor = Executor(root / "target/soak", steps.environment(root), 60 * (arguments.minutes or 0))
    console = Console(executor)
    is_fresh = arguments.seed is None
    names = {check.name for check in all_checks}
    entries = {name: entry for name, entry in record.read(root).items() if name in names}
    search = Search(
        entries, console.run, executor.left_s, lambda: random.getrandbits(32) if is_fresh else arguments.seed
    )
    commit = record.tested_commit(root)
    if arguments.status:
        console.show(report.status(search, all_checks, commit, lists_checks=True))
        return 0

    runs = []
    for run in search.run(checks, repeats=is_fresh):
        runs.append(run)
        if commit != record.tested_commit(root):
            commit = None
        if is_fresh:
            search.note(run, commit)
            record.write(root, search.entries)
    console.show("\n" + report.status(search, all_checks, commit, lists_checks=False))
    if not commit:
        console.show("passes are not recorded while the tree has uncommitted changes, or after it has changed")
    console.show("\n" + report.render(search, checks, runs, is_strict()))
    return 0 if report.is_green(search, runs, is_strict()) else 1


if __name__ == "__main__":
    sys.exit(main())
