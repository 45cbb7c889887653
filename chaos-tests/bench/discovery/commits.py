"""The rate and latency of commits that change routes, with and without followers of the stream."""

import itertools
import json
import time
import uuid
from argparse import Namespace
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from followers import Followers, following
from report import Figures, compare, percentile
from testbed import Testbed, connect, get, put_app

WRITERS = (1, 8)


def write(leader: str, tag: str, deadline: float, apps: list[str]) -> list[float]:
    """Gives each app in turn a new host name, and returns the latencies in milliseconds."""
    latencies: list[float] = []
    turns = itertools.cycle(apps)
    with connect(leader) as connection:
        while (began := time.monotonic()) < deadline:
            app = next(turns)
            rule = f"Host(`{app[1:]}-{len(latencies)}.{tag}.example`)"
            labels = {"traefik.enable": "true", f"traefik.http.routers.{app[1:]}.rule": rule}
            put_app(connection, app, {"labels": labels})
            latencies.append((time.monotonic() - began) * 1000)
    return latencies


def counters(testbed: Testbed, leader: str, followers: Followers) -> Figures:
    return {
        "commits a second": get(leader, "/regency/status")["committed_index"],
        "CPU of the masters, cores": testbed.cpu_seconds(*(f"m{node}" for node in testbed.ports)),
        "CPU of the followers, cores": followers.cpu_seconds(),
        "CPU of the writers, cores": time.process_time(),
    }


def measure(testbed: Testbed, apps: list[str], seconds: int, n_writers: int, n_followers: int) -> Figures:
    leader = testbed.leader_address()
    tag = uuid.uuid4().hex[:8]
    shares = [apps[n::n_writers] for n in range(n_writers)]
    with following(n_followers, leader) as followers, ThreadPoolExecutor(n_writers) as pool:
        before = counters(testbed, leader, followers)
        began = time.monotonic()
        latencies = list(itertools.chain(*pool.map(partial(write, leader, tag, began + seconds), shares)))
        elapsed = time.monotonic() - began
        after = counters(testbed, leader, followers)
    assert testbed.leader_address() == leader, "the leader changed"
    assert tag in json.dumps(get(leader, "/regency/endpoints")), "the writes did not change the list"
    return {
        "writes a second": len(latencies) / elapsed,
        "median latency, ms": percentile(latencies, 50),
        "99th percentile, ms": percentile(latencies, 99),
        **{name: (after[name] - before[name]) / elapsed for name in before},
        "MiB a second to all followers": followers.n_bytes / elapsed / 2**20,
    }


def run(testbed: Testbed, options: Namespace) -> None:
    apps = [f"/app-{n}" for n in range(max(options.apps // 5, *WRITERS))]
    testbed.deploy({app: {"instances": 0, "portDefinitions": [{"port": 0, "name": "http"}]} for app in apps})
    # A warm-up, in which the apps get their routes.
    measure(testbed, apps, options.seconds, max(WRITERS), 0)
    for n_writers in WRITERS:
        load = partial(measure, testbed, apps, options.seconds, n_writers)
        contenders = {f"{count:,} followers": partial(load, count) for count in (options.followers, 0)}
        compare(f"writers: {n_writers}", options.rounds, contenders)
