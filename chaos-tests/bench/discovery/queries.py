"""DNS queries a second, beside dnsmasq with the same records."""

import re
from argparse import Namespace
from functools import partial
from pathlib import Path

from harness.cluster import LOOPBACK
from harness.wait import eventually
from report import Figures, compare
from simulated_master import SimulatedMaster, real_list
from testbed import DISCOVERY, DNS_PORT, PATIENCE, Testbed, get, output, resolve

PORTS = {"discovery": DNS_PORT, "dnsmasq": 8054}
NAMES = {"A": "app-{}.shop.marathon.mesos.", "SRV": "_http._app-{}.shop._tcp.marathon.mesos."}


def start_dnsmasq(testbed: Testbed, names: list[str]) -> None:
    """It gets only the records that the responses for these names need."""
    zone = get(DISCOVERY, "/v1/axfr")["Records"]
    services = [(name, *target.split(":")) for name in names for target in zone["SRVs"].get(name, [])]
    hosts = names + [host for _, host, _ in services]
    lines = [f"{ip} {host[:-1]}" for host in hosts for ip in zone["As"].get(host, [])]
    hosts_file = testbed.write("hosts", "\n".join(lines))
    settings = [f"port={PORTS['dnsmasq']}", f"listen-address={LOOPBACK}", "bind-interfaces", "user=root"]
    settings += ["no-resolv", "no-hosts", "local=/mesos/", "local-ttl=1", f"addn-hosts={hosts_file}"]
    settings += [f"srv-host={name[:-1]},{host[:-1]},{port},0,1" for name, host, port in services]
    config = testbed.write("dnsmasq.conf", "\n".join(settings))
    testbed.spawn("dnsmasq", "dnsmasq", "--keep-in-foreground", "--pid-file", "--log-facility=-", "-C", config)

    def has_started() -> None:
        log = testbed.log("dnsmasq").read_text()
        assert f"[{testbed.processes['dnsmasq'].pid}]: read {hosts_file}" in log, log

    eventually(has_started, PATIENCE)


def measure(testbed: Testbed, server: str, queries: Path, seconds: int) -> Figures:
    before = testbed.cpu_seconds(server)
    text = output("dnsperf", "-s", LOOPBACK, "-p", PORTS[server], "-d", queries, "-l", seconds, "-c", 4, "-t", 1)
    cpu = testbed.cpu_seconds(server) - before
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
        start_dnsmasq(testbed, names)
        for name in names:
            ours, theirs = (resolve(port, name, kind) for port in PORTS.values())
            assert sum(map(len, ours.answer)) == n_instances, ours
            assert ours.answer == theirs.answer, f"{ours}\n{theirs}"
            assert set(map(str, ours.additional)) == set(map(str, theirs.additional)), f"{ours}\n{theirs}"
        queries = testbed.write("queries", "\n".join(f"{name} {kind}" for name in names))
        contenders = {server: partial(measure, testbed, server, queries, options.seconds) for server in PORTS}
        compare(f"{kind}, {n_apps:,} apps of {n_instances}", options.rounds, contenders)
        master.close_stream()
        for server in PORTS:
            testbed.stop(server)
