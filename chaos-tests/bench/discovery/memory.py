"""The resident memory of discovery with a large list."""

import re
import time
from argparse import Namespace
from pathlib import Path

from report import header, row
from simulated_master import SimulatedMaster, real_list
from testbed import DISCOVERY, DNS_PORT, Testbed, get, resolve

INSTANCES = 10
# Longer than the default of `--save-interval`, so that each figure includes saving the list.
REST_SECONDS = 2.5


def measure(testbed: Testbed, master: SimulatedMaster, step: str) -> None:
    master.await_follower()
    response = resolve(DNS_PORT, "app-0.shop.marathon.mesos", "A")
    assert sum(map(len, response.answer)) == INSTANCES, response
    time.sleep(REST_SECONDS)
    status = Path(f"/proc/{testbed.processes['discovery'].pid}/status").read_text()
    sizes = dict(re.findall(r"(\w+):\s+(\d+) kB", status))
    row(step, *(int(sizes[it]) / 1024 for it in ("VmRSS", "RssAnon", "VmHWM")))


def run(testbed: Testbed, options: Namespace) -> None:
    master = SimulatedMaster(real_list(testbed), options.apps, INSTANCES)
    master.open_stream()
    testbed.start_discovery([master.address])
    header(f"{options.apps * INSTANCES:,} endpoints, after", "RSS, MiB", "anonymous part", "peak RSS")
    measure(testbed, master, "the first list")

    for _ in range(options.rounds):
        master.close_stream()
        master.open_stream()
        master.await_follower()
    measure(testbed, master, f"{options.rounds} reconnects")

    before = testbed.cpu_seconds("discovery")
    for app in range(options.apps):
        master.send(**master.replace_tasks(app))
    measure(testbed, master, "changes that replace all tasks")
    cpu_ms = (testbed.cpu_seconds("discovery") - before) * 1000 / options.apps

    for app in range(options.apps):
        master.replace_tasks(app)
    master.close_stream()
    master.open_stream()
    measure(testbed, master, "a reconnect with only new tasks")

    for path in ("/traefik", "/v1/enumerate", "/v1/axfr"):
        get(DISCOVERY, path)
    measure(testbed, master, "`/traefik`, `/v1/enumerate` and `/v1/axfr`")
    master.close_stream()
    print(f"\nCPU time for a change of one app: {cpu_ms:.1f} ms")
