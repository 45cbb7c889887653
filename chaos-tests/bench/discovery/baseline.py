"""Queries and a stable port, beside the discovery of an earlier build. Both follow the same masters, in turns."""

from argparse import Namespace
from collections.abc import Callable
from functools import partial
from pathlib import Path

import forwarding
import queries
from harness.cluster import LOOPBACK
from harness.wait import eventually
from report import Figures, compare
from testbed import MASTERS, PATIENCE, Testbed, get

QUERIES = {"A": "web.marathon.mesos. A", "SRV": "_main._web._tcp.marathon.mesos. SRV"}


def measure(testbed: Testbed, program: Path, ports: forwarding.Ports, seconds: int) -> Figures:
    testbed.discovery_program = [program]
    testbed.start_discovery(MASTERS)
    eventually(partial(get, f"{LOOPBACK}:{ports['/web']}", "/"), PATIENCE)
    figures = forwarding.measure(testbed, "discovery", ports, seconds)
    for kind, query in QUERIES.items():
        measured = queries.measure(testbed, testbed.write("queries", query), seconds)
        figures |= {f"{kind}: {name}": value for name, value in measured.items()}
    testbed.stop("discovery")
    return figures


def run(testbed: Testbed, options: Namespace) -> None:
    listing = forwarding.start_servers(testbed)
    ports = {it["backends"][0]["app"]: it["port"] for it in listing["stable_ports"]}
    programs = {"discovery": testbed.program, "baseline": options.baseline.resolve()}
    contenders: dict[str, Callable[[], Figures]] = {
        name: partial(measure, testbed, program, ports, options.seconds) for name, program in programs.items()
    }
    compare("load", options.rounds, contenders)
