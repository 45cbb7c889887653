"""DNS queries a second."""

import re
from argparse import Namespace
from functools import partial
from pathlib import Path

from harness.cluster import LOOPBACK
from report import Figures, compare
from simulated_master import SimulatedMaster, real_list
from testbed import DNS_PORT, Testbed, output, resolve

NAMES = {"A": "app-{}.shop.marathon.mesos.", "SRV": "_http._app-{}.shop._tcp.marathon.mesos."}


def measure(testbed: Testbed, queries: Path, seconds: int) -> Figures:
    before = testbed.cpu_seconds("discovery")
    text = output("dnsperf", "-s", LOOPBACK, "-p", DNS_PORT, "-d", queries, "-l", seconds, "-c", 4, "-t", 1)
    cpu = testbed.cpu_seconds("discovery") - before
    totals = dict(re.findall(r"Queries ([a-z ]+): +([\d.]+)", text))
    assert f"NOERROR {totals['completed']} " in text, text
    return {
        "queries a second": float(totals["per second"]),
        "CPU for each, µs": cpu * 1e6 / int(totals["completed"]),
        "lost": int(totals["lost"]),
    }


def run(testbed: Testbed, options: Namespace) -> None:
    original = real_list(testbed)
    for kind, n_apps, n_instances in (("A", 10, 1), ("SRV", 10, 3), ("A", options.apps, 10)):
        master = SimulatedMaster(original, n_apps, n_instances)
        master.open_stream()
        testbed.start_discovery([master.address])
        master.await_follower()
        names = [NAMES[kind].format(app) for app in range(n_apps)]
        for name in names:
            response = resolve(DNS_PORT, name, kind)
            assert sum(map(len, response.answer)) == n_instances, response
        queries = testbed.write("queries", "\n".join(f"{name} {kind}" for name in names))
        contenders = {"discovery": partial(measure, testbed, queries, options.seconds)}
        compare(f"{kind}, {n_apps:,} apps of {n_instances}", options.rounds, contenders)
        master.close_stream()
        testbed.stop("discovery")
