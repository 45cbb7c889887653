"""Benchmarks of writes and of the stores. docs/benchmarks/store.md has the method."""

from __future__ import annotations

import argparse
import os
import selectors
import socket
import statistics
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from systems import PATIENCE_SECONDS, Shape, System, regency, wait

CLIENTS = 32
JOBS = 1000
ROUNDS = 3
CHANGES_PER_SECOND = 20


@contextmanager
def cluster(program: str, masters: int, *flags: str) -> Iterator[System]:
    with (
        tempfile.TemporaryDirectory() as directory,
        regency(program, Shape(masters, 1), Path(directory), "--timing=wan", *flags) as system,
    ):

        def is_upgraded() -> bool:
            status = system.request("GET", "/regency/status")
            return status["feature_level"] == status["feature_level_max"]

        wait("the feature level is raised", is_upgraded)
        yield system


def heap_mib(system: System) -> float:
    status = Path(f"/proc/{system.leader_pid}/status").read_text()
    return int(status.partition("RssAnon:")[2].split()[0]) / 1024


def cpu_ms(system: System) -> float:
    """Of the leader; the id of its clock is that of clock_getcpuclockid(3)."""
    return 1000 * time.clock_gettime(~system.leader_pid << 3 | 2)


def submit(system: System, count: int) -> float:
    """Submits runs that fit nowhere, and returns their rate. Plain sockets leave the processors to the masters."""
    system.request("PUT", "/regency/jobs", [{"id": f"j{n}", "run": {"cmd": "true", "cpus": 2}} for n in range(JOBS)])
    host, port = system.address.split(":")
    headers = f"HTTP/1.1\r\nHost: {system.address}\r\nContent-Length: 0\r\n\r\n"
    requests = (f"POST /regency/jobs/j{n % JOBS}/runs {headers}".encode() for n in range(count))
    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        began = time.monotonic()
        for _ in range(CLIENTS):
            connection = stack.enter_context(socket.create_connection((host, int(port)), PATIENCE_SECONDS))
            selector.register(connection, selectors.EVENT_READ, (connection, connection.makefile("rb")))
            connection.sendall(next(requests))
        accepted = 0
        while accepted < count:
            for key, _ in selector.select():
                connection, reader = key.data
                head = b""
                while (line := reader.readline()).strip():
                    head += line
                if not head.startswith(b"HTTP/1.1 201"):
                    raise RuntimeError(f"refused after {accepted} runs: {head!r}")
                reader.read(int(head.lower().partition(b"content-length:")[2].split()[0]))
                accepted += 1
                connection.sendall(next(requests, b""))
        return count / (time.monotonic() - began)


def submission_rate(program: str) -> float:
    with cluster(program, 3) as system:
        return submit(system, 5000)


def submissions(flags: argparse.Namespace) -> None:
    if flags.peer:
        compare_submissions(flags)
        return
    for _ in range(ROUNDS):
        print(f"{submission_rate(flags.program):.0f} submissions a second", flush=True)


def compare_submissions(flags: argparse.Namespace) -> None:
    ratios = []
    for pair in range(ROUNDS):
        rates = {}
        for program in (flags.program, flags.peer) if pair % 2 else (flags.peer, flags.program):
            rates[program] = submission_rate(program)
        ratios.append(rates[flags.program] / rates[flags.peer])
        print(f"{rates[flags.program]:.0f} submissions a second, the peer {rates[flags.peer]:.0f}", flush=True)
    print(f"ratio: median {statistics.median(ratios):.1f}, from {min(ratios):.1f} to {max(ratios):.1f}")


def backlog(flags: argparse.Namespace) -> None:
    with cluster(flags.program, 3) as system:
        rate = submit(system, 100_000)
        used = system.request("GET", "/regency/stores")["stores"][1]["used_ratio"]
        print(f"100,000 runs wait, {rate:.0f} a second; {used:.0%} of the store; heap {heap_mib(system):.0f} MiB")


def apps(flags: argparse.Namespace) -> None:
    app = {"cmd": "true", "instances": 0, "portDefinitions": []}
    with cluster(flags.program, 1) as small, cluster(flags.program, 1) as large:
        costs = {}
        for system, count in (small, 100), (large, 10_000):
            for first in range(0, count, 100):
                system.request("PUT", "/v2/apps", [{**app, "id": f"a{first + n}"} for n in range(100)])
            wait("all are deployed", lambda system=system: not system.request("GET", "/v2/deployments"))
            costs[system] = 0.0
        for turn in range(5):
            for system in costs:
                before = cpu_ms(system)
                for n in range(10):
                    system.request("PUT", f"/v2/apps/b{turn}-{n}", app)
                wait("they are deployed", lambda system=system: not system.request("GET", "/v2/deployments"))
                costs[system] += (cpu_ms(system) - before) / 50
        print(f"{costs[small]:.2f} ms beside 100, {costs[large]:.2f} beside 10,000: {costs[large] / costs[small]:.2f}")


def heap(flags: argparse.Namespace) -> None:
    with cluster(flags.program, 1, "--snapshot-every-entries=1000", "--log-keep-entries=1000") as system:
        for period in range(12):
            samples = []
            end = time.monotonic() + flags.minutes * 5
            while (began := time.monotonic()) < end:
                fields = {"cmd": "true", "env": {"PADDING": os.urandom(8000).hex()}}
                if len(samples) % 4:
                    system.request("PUT", "/regency/jobs/job", {"run": fields})
                else:
                    system.request("PUT", "/v2/apps/app?force=true", {**fields, "instances": 0})
                samples.append(heap_mib(system))
                time.sleep(max(0, began + 1 / CHANGES_PER_SECOND - time.monotonic()))
            sizes = f"{min(samples):.0f} to {max(samples):.0f} MiB, median {statistics.median(samples):.0f}"
            print(f"until minute {(period + 1) * flags.minutes / 12:.0f}: {len(samples)} changes, {sizes}", flush=True)


def main() -> None:
    benchmarks = {it.__name__: it for it in (submissions, backlog, apps, heap)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("benchmark", choices=benchmarks)
    parser.add_argument("program", help="a release build of regency")
    parser.add_argument("--peer", help="another release, for 'submissions'")
    parser.add_argument("--minutes", type=int, default=60, help="the duration of 'heap'")
    flags = parser.parse_args()
    benchmarks[flags.benchmark](flags)


if __name__ == "__main__":
    main()
