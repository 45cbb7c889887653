"""Measures batch jobs. Start it with `run`, which gives it a network of its own."""

from __future__ import annotations

import argparse
import json
import math
import os
import shlex
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from systems import Shape, System, regency, wait

Figures = dict[str, float]


def await_success(system: System, job: str) -> float:
    return wait(f"{job} has succeeded", partial(system.succeeded_at, job))


def throughput(system: System, _: Path, jobs: int, clients: int) -> Figures:
    """From the first submission to the last success."""
    names = [f"job-{n}" for n in range(jobs)]
    began = time.time()
    pool = ThreadPoolExecutor(clients)
    try:
        list(pool.map(partial(system.submit, command="true"), names))
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
    submitted = time.time()
    seconds = max(await_success(system, name) for name in names) - began
    return {
        "jobs": jobs,
        "seconds": seconds,
        "jobs_per_second": jobs / seconds,
        "submission_seconds": submitted - began,
        "refusals": len(system.refusals),
        "removals": len(system.removed),
        "leader_peak_mib": system.leader_peak_mib(),
    }


def latency(system: System, directory: Path, samples: int) -> Figures:
    """From a submission to the start of its command, with one job at a time."""
    delays = []
    for n in range(samples):
        name, stamp = f"sample-{n}", directory / f"sample-{n}"
        began = time.time_ns()
        system.submit(name, f"date +%s%N >{shlex.quote(str(stamp))}")
        # Requests would compete with the start.
        wait(f"{name} has started", stamp.exists)
        await_success(system, name)
        delays.append((int(stamp.read_text()) - began) / 1e6)
    return {
        "samples": samples,
        "median_ms": statistics.median(delays),
        "p99_ms": sorted(delays)[math.ceil(0.99 * samples) - 1],
    }


def measure(flags: argparse.Namespace, part: Callable[[System, Path], Figures]) -> Figures:
    """On a new cluster that has run one job. Its directory is kept if this fails."""
    directory = Path(tempfile.mkdtemp(prefix="regency-", dir=flags.dir)).resolve()
    try:
        with regency(flags.binary, Shape(flags.servers, flags.slots), directory) as system:
            system.submit("first", "true")
            await_success(system, "first")
            figures = part(system, directory)
            if not system.is_leader():
                raise RuntimeError("the leader has changed")
    except Exception as error:
        raise RuntimeError(f"{error}; the logs are in {directory}") from error
    shutil.rmtree(directory)
    return figures


def parse_flags() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="run", formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("binary", help="the program regency")
    parser.add_argument("--jobs", type=int, nargs="*", default=[200, 2000], help="numbers of jobs for the throughput")
    parser.add_argument("--samples", type=int, default=200, help="jobs for the latency; 0 for none")
    parser.add_argument("--servers", type=int, choices=[1, 3, 5], default=3, help="masters")
    parser.add_argument("--slots", type=int, default=16, help="tasks that the agent can run at a time")
    parser.add_argument("--clients", type=int, default=8, help="connections that submit jobs")
    parser.add_argument("--dir", default=tempfile.gettempdir(), help="a directory on the disk to test")
    parser.add_argument("--json", action="store_true", help="print the results as JSON")
    flags = parser.parse_args()
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        parser.error("start it with chaos-tests/bench/jobs/run")
    return flags


def main() -> int:
    flags = parse_flags()
    steps = [("latency", partial(latency, samples=flags.samples))] if flags.samples else []
    steps += [("throughput", partial(throughput, jobs=jobs, clients=flags.clients)) for jobs in flags.jobs]
    results = []
    for kind, part in steps:
        try:
            figures = {key: round(value, 2) for key, value in measure(flags, part).items()}
        except RuntimeError as error:
            figures = {**part.keywords, "error": str(error)}
        results.append({"measurement": kind, **figures})
        line = ", ".join(f"{key} {value}" for key, value in figures.items())
        print(f"{kind}: {line}", file=sys.stderr if flags.json else sys.stdout, flush=True)
    if flags.json:
        version = subprocess.check_output([flags.binary, "--version"], text=True).splitlines()[0]
        settings = {"servers": flags.servers, "slots": flags.slots, "clients": flags.clients, "cpus": os.cpu_count()}
        print(json.dumps({"version": version, **settings, "results": results}, indent=2))
    return int(any("error" in it for it in results))


if __name__ == "__main__":
    sys.exit(main())
