"""Measures how soon five members of Regency and of etcd write again after a grey failure. Needs root.

Ends with status 1 if BINARY needs more than 5 s in any round or loses an offer, and if a round cannot be measured.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from faults import ROWS
from report import REGENCY, TARGET_SECONDS, Report, Series, describe
from trial import UNSHARE, Trial, run_apart

BASELINE = "baseline"
ETCD = "etcd"
# Even if only one member takes writes, they follow each other closely enough to count as steady.
RATE_MIN = 15
# Programs, and their packages in Debian.
PACKAGES = {"unshare": "util-linux", "ip": "iproute2", "nft": "nftables", "dnsmasq": "dnsmasq-base"}


def regency_program(text: str) -> Path:
    if not (os.path.isfile(text) and os.access(text, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{text} is not an executable file")
    return Path(text).resolve()


def parse_flags() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="run",
        description=__doc__,
        epilog="rows:\n" + "\n".join(f"  {name:<15}{fault.__doc__}" for name, fault in ROWS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("binary", type=regency_program, metavar="BINARY", help="the program regency")
    add("--baseline", type=regency_program, metavar="FILE", help="another regency, as a column that is not judged")
    add("--no-etcd", action="store_true", help="leave etcd out")
    add("--rows", nargs="+", choices=list(ROWS), default=list(ROWS), metavar="ROW", help="by default all")
    add("--rounds", type=int, default=5, metavar="N", help="for each row and system (default: %(default)s)")
    add("--limit", type=float, default=20, metavar="SECONDS", help="how long to wait for writes (default: %(default)s)")
    add("--rate", type=int, default=25, metavar="N", help="writes, and reads, a second (default: %(default)s)")
    add("--tls", action="store_true", help="mutual TLS on all connections, in all systems")
    add("--dir", type=Path, default=tempfile.gettempdir(), help="a directory on the disk to test")
    add("--keep", action="store_true", help="keep the logs of all rounds, not only of those that fail")
    add("--json", action="store_true", help="print the results as JSON")
    flags = parser.parse_args()
    if flags.rounds < 1:
        parser.error(f"--rounds {flags.rounds} must be at least 1")
    if not TARGET_SECONDS <= flags.limit < math.inf:
        parser.error(f"--limit {flags.limit:g} must be finite, and at least {TARGET_SECONDS}")
    if flags.rate < RATE_MIN:
        parser.error(f"--rate {flags.rate} must be at least {RATE_MIN}")
    if not flags.dir.is_dir():
        parser.error(f"--dir {flags.dir} is not a directory")
    packages = PACKAGES | ({} if flags.no_etcd else {ETCD: "etcd-server"})
    if missing := [package for program, package in packages.items() if not shutil.which(program)]:
        parser.error(f"install these packages of Debian, or their like: {' '.join(missing)}")
    if subprocess.run([*UNSHARE, "true"]).returncode:
        parser.error("needs root, with namespaces")
    return flags


def version(*command: str | Path) -> str:
    ran = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if ran.returncode or not ran.stdout:
        sys.exit(f"error: `{' '.join(map(str, command))}` printed no version. {ran.stderr.strip()}")
    return ran.stdout.splitlines()[0]


def run_round(series: Series, flags: argparse.Namespace) -> str:
    """Adds an outcome, and describes it."""
    directory = Path(tempfile.mkdtemp(prefix=f"grey-{series.system}-{series.row}-", dir=flags.dir)).resolve()
    program = flags.baseline if series.system == BASELINE else flags.binary
    trial = Trial(series.row, str(program), series.system == ETCD, flags.tls, flags.limit, flags.rate, str(directory))
    outcome = run_apart(trial)
    series.outcomes.append(outcome)
    description = describe(outcome, flags.limit)
    is_late = outcome.seconds is None or outcome.seconds > TARGET_SECONDS
    if flags.keep or outcome.error or outcome.offer_failure or (series.system == REGENCY and is_late):
        return f"{description}; logs in {directory}"
    shutil.rmtree(directory)
    return description


def main() -> int:
    flags = parse_flags()
    versions = {REGENCY: version(flags.binary, "version")}
    if flags.baseline:
        versions[BASELINE] = version(flags.baseline, "version")
    if not flags.no_etcd:
        versions[ETCD] = f"{version(ETCD, '--version')}, with pre-vote"
    all_series = [Series(row, system) for row in dict.fromkeys(flags.rows) for system in versions]
    # The systems alternate, so that a change in the machine's speed hits all.
    steps = all_series * flags.rounds
    for number, series in enumerate(steps, 1):
        print(f"{number}/{len(steps)} {series.system}, {series.row}: ", end="", file=sys.stderr)
        print(run_round(series, flags), file=sys.stderr)
    report = Report(versions, flags.tls, flags.rounds, flags.limit, flags.rate, all_series)
    print(json.dumps(report.to_json(), indent=2) if flags.json else report.to_text())
    return int(any(report.failures()))


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
        sys.exit(128 + signal.SIGINT)
