"""Command line of `.ci/run`."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from gate import scheduler, steps, summary
from gate.console import Console, is_strict
from gate.execution import Executor


def main() -> int:
    root = Path.cwd()
    stages = steps.stages()
    all_steps = scheduler.flatten(stages)
    parser = argparse.ArgumentParser(
        prog=".ci/run",
        description="Runs the checks of every change. Logs are in target/ci; see docs/contributing/ci.md.",
        epilog="steps:\n" + "\n".join(f"  {step.name:14} {step.description}" for step in all_steps),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("names", nargs="*", metavar="STEP", help="only these steps and those that they depend on")
    names = parser.parse_args().names
    unknown = sorted(set(names) - {step.name for step in all_steps})
    if unknown:
        parser.error(f"there is no step '{unknown[0]}'; --help lists them, and `.ci/soak --status` the longer checks")

    executor = Executor(root / "target/ci", steps.environment(root))
    console = Console(executor)
    results = scheduler.run_all(scheduler.select(stages, names), console.run)
    console.show("\n" + summary.render(results, executor.elapsed_s(), is_strict()))
    return 0 if summary.is_green(results, is_strict()) else 1


if __name__ == "__main__":
    sys.exit(main())
