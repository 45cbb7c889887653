"""The cost of a peer, in rounds that take turns. The method is in docs/benchmarks/workloads.md."""

import time
from concurrent.futures import ThreadPoolExecutor
from statistics import median
from typing import Callable

from api import WEST, JobClient, app, job
from harness.wait import eventually
from peer_cluster import PeerCluster

ROUNDS = 5
SUBMITTERS = 8


def read_ms(client: JobClient, path: str, count: int) -> float:
    """The median."""
    times = []
    with client.session() as session:
        for _ in range(count):
            began = time.perf_counter()
            session.send("GET", path).expect(200, "/app-0")
            times.append(time.perf_counter() - began)
    return 1000 * median(times)


def runs_per_second(home: JobClient, clusters: list[str], count: int) -> float:
    name = f"round-{time.monotonic_ns()}"

    def submit(first: int) -> None:
        with home.session() as session:
            for _ in range(first, count, SUBMITTERS):
                session.call("POST", f"/regency/jobs/{name}/runs")

    home.call("PUT", "/regency/jobs", job(name, "true", *clusters))
    began = time.perf_counter()
    with ThreadPoolExecutor(SUBMITTERS) as pool:
        list(pool.map(submit, range(SUBMITTERS)))
    with home.session() as session:
        eventually(lambda: session.has_successes(name, count), 60 + count, interval=0.05)
    return count / (time.perf_counter() - began)


def compare(unit: str, sides: dict[str, Callable[[], float]]) -> float:
    """The median of the second side over that of the first. One more round warms up."""
    results: dict[str, list[float]] = {name: [] for name in sides}
    for number in range(ROUNDS + 1):
        for name in sorted(sides, reverse=number % 2 == 1):
            result = sides[name]()
            if number > 0:
                results[name].append(result)
    for name, values in results.items():
        print(f"{name:24} {median(values):8.2f} {unit} ({min(values):.2f} to {max(values):.2f})")
    first, second = map(median, results.values())
    print(f"{'ratio':24} {second / first:8.2f}")
    return second / first


def measure(east: PeerCluster, west: PeerCluster, size: int) -> None:
    home = east.client(node=east.leader())
    peer = west.client(node=west.leader())
    peer.call("PUT", "/v2/apps", [app(f"/app-{it}") | {"instances": 0} for it in range(10)])
    reads = {
        "direct read": lambda: read_ms(peer, "/v2/apps", size),
        "read through the front": lambda: read_ms(home, f"{WEST}/v2/apps", size),
    }
    compare("ms", reads)
    runs = {
        "at home": lambda: runs_per_second(home, [], size),
        "in a peer": lambda: runs_per_second(home, ["west"], size),
    }
    assert compare("runs/s", runs) >= 0.5, "a peer has less than half the rate of the home"
