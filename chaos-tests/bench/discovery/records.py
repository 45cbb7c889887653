"""All records and HTTP routes of discovery and of Mesos-DNS, for one state."""

import asyncio
import json
import os
import shutil
from argparse import Namespace
from collections import Counter
from pathlib import Path

import observations
from differences import Differences
from harness import CHECKOUT
from harness.cluster import LOOPBACK
from harness.wait import eventually
from observations import Observation
from report import header, row
from testbed import DISCOVERY, DNS_PORT, MASTERS, PATIENCE, Testbed, get
from workloads import launch_tasks, start_builtin_workloads

MANUAL = CHECKOUT / "docs/workloads/dns.md"
PEER_DNS_PORT = 8054
PEER_HTTP_PORT = 8124
PEER = f"{LOOPBACK}:{PEER_HTTP_PORT}"
EXTRA_NAMES = {
    "absent.mesos.",
    "absent.marathon.mesos.",
    "_absent._tcp.marathon.mesos.",
    "suspended.marathon.mesos.",
    "_worker._tcp.marathon.mesos.",
    "WEB.Marathon.mesos.",
    "_WEB._tcp.marathon.mesos.",
    "web.*.marathon.mesos.",
}


def start_mesos_dns(testbed: Testbed) -> None:
    settings = {
        "Masters": MASTERS,
        "Listener": LOOPBACK,
        "Port": PEER_DNS_PORT,
        "HTTPListener": LOOPBACK,
        "HttpPort": PEER_HTTP_PORT,
        "ExternalOn": False,
        "RecurseOn": False,
        "Resolvers": [],
    }
    program = Path(shutil.which(os.environ["MESOS_DNS"])).resolve()
    testbed.spawn("mesos-dns", program, "-config", testbed.write("config.json", json.dumps(settings)))
    eventually(lambda: get(PEER, "/v1/version"), PATIENCE)


def all_names() -> set[str]:
    """Those that either server lists, and the domains above them."""
    names = set(EXTRA_NAMES)
    for record in (*observations.zone(DISCOVERY), *observations.zone(PEER)):
        name = record.name
        while name:
            names.add(name)
            name = name.partition(".")[2]
    return names


def observe(address: str, dns_port: int, names: set[str]) -> set[Observation]:
    found = {*observations.zone(address), *observations.enumeration(address), *observations.settings(address)}
    for name in names:
        found.update(observations.lookups(address, name), observations.responses(dns_port, name))
    return found


def compare(testbed: Testbed) -> None:
    unhealthy = start_builtin_workloads(testbed)
    testbed.start_discovery(MASTERS)
    start_mesos_dns(testbed)
    names = all_names()
    ours = observe(DISCOVERY, DNS_PORT, names)
    theirs = observe(PEER, PEER_DNS_PORT, names)
    header(f"records for {len(names)} names", "equal", "only discovery", "only Mesos-DNS")
    for source in ("axfr", "dns", "hosts", "services", "enumerate"):
        records = {it for it in ours | theirs if it.source == source and it.kind in observations.RECORD_TYPES}
        row(source, len(records & ours & theirs), len(records - theirs), len(records - ours))
        assert records & ours & theirs, f"no equal records in {source}"

    differences = Differences(ours, theirs, unhealthy)
    topics = {it: differences.topic(it) for it in sorted(ours ^ theirs)}
    header("topic in the manual", "differences")
    for topic, count in Counter(filter(None, topics.values())).items():
        row(topic, count)
    manual = MANUAL.read_text().partition("## Differences from Mesos-DNS")[2]
    unlisted = [it for it, topic in topics.items() if not topic or f"\n| {topic} |" not in manual]
    for it in unlisted:
        print("only discovery:" if it in ours else "only Mesos-DNS:", *it)
    assert not unlisted, f"{len(unlisted)} differences are not listed in {MANUAL}"


async def compare_with_framework(testbed: Testbed) -> None:
    framework = await launch_tasks(testbed.leader_address())
    try:
        await asyncio.to_thread(compare, testbed)
    finally:
        await framework.end()


def run(testbed: Testbed, _: Namespace) -> None:
    testbed.start_agents()
    asyncio.run(compare_with_framework(testbed))
