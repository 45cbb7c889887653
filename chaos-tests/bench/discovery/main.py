"""Runs the parts, each on a new cluster. Start it with `run`, which gives it a network of its own."""

import argparse
import os
import shutil
import sys
import tempfile
import time
import traceback
from contextlib import ExitStack
from pathlib import Path

import baseline
import commits
import forwarding
import memory
import memory_limit
import propagation
import queries
import records
from testbed import Testbed

BENCHMARKS = {
    "propagation": propagation.run,
    "queries": queries.run,
    "forwarding": forwarding.run,
    "memory": memory.run,
    "memory-limit": memory_limit.run,
    "commits": commits.run,
}
PARTS = BENCHMARKS | {"records": records.run, "baseline": baseline.run}


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="run", formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("binary", type=Path)
    parser.add_argument("parts", nargs="*", default=list(BENCHMARKS), help="also `records`, which needs $MESOS_DNS")
    parser.add_argument("--baseline", type=Path, help="an earlier build, for the part `baseline`")
    parser.add_argument("--rounds", type=positive, default=4, help="of each comparison")
    parser.add_argument("--seconds", type=positive, default=2, help="of each load in a round")
    parser.add_argument("--samples", type=positive, default=20, help="in each case of `propagation`")
    parser.add_argument("--apps", type=positive, default=1000, help="of ten tasks each; `commits` has a fifth")
    parser.add_argument("--followers", type=positive, default=1000, help="of the stream")
    options = parser.parse_intermixed_args()
    for part in options.parts:
        if part not in PARTS:
            parser.error(f"unknown part {part!r}; the parts are {', '.join(PARTS)}")
    if "baseline" in options.parts and not options.baseline:
        parser.error("the part `baseline` needs --baseline BINARY")
    mesos_dns = os.environ.get("MESOS_DNS", "")
    if "records" in options.parts and not shutil.which(mesos_dns):
        parser.error(f"MESOS_DNS is {mesos_dns!r}; `records` needs the path of the program mesos-dns")
    return options


def run_part(part: str, options: argparse.Namespace) -> bool:
    print(f"\n## {part}")
    began = time.monotonic()
    directory = Path(tempfile.mkdtemp(prefix="discovery-bench-"))
    try:
        with ExitStack() as stack:
            testbed = Testbed(options.binary, directory, stack)
            testbed.start_masters()
            testbed.leader_address()
            PARTS[part](testbed, options)
    except Exception:
        traceback.print_exc()
        print(f"{part} FAILED; its logs are in {directory}")
        return False
    shutil.rmtree(directory)
    print(f"\n{part} took {time.monotonic() - began:.0f} s")
    return True


def main() -> None:
    options = parse_options()
    failed = [part for part in options.parts if not run_part(part, options)]
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
