"""A stable port beside HAProxy in TCP mode, in front of the same tasks."""

import json
import os
import re
import shlex
from argparse import Namespace
from functools import partial

from harness.cluster import LOOPBACK
from harness.http import Json
from harness.wait import eventually
from report import Figures, compare
from testbed import MASTERS, PATIENCE, Testbed, get, output

COMMON_SETTINGS = """
global
  maxconn 1000
defaults
  timeout connect 5s
  timeout client 1m
  timeout server 1m
"""
WEB_SERVER = """
global
  nbthread 1
frontend web
  mode http
  bind "${HOST}:${PORT0}"
  http-request return status 200 content-type application/json string {}
"""
HTTP_LOADS = {"keep-alive requests": [], "new connections": ["-H", "Connection: close"]}

# By the id of the app behind them.
Ports = dict[str, int]


def start_servers(testbed: Testbed) -> Json:
    config = testbed.write("web.cfg", COMMON_SETTINGS + WEB_SERVER)
    common = {
        "portDefinitions": [{"port": 0, "name": "main"}],
        "env": {name: os.environ[name] for name in ("PATH", "LD_LIBRARY_PATH") if name in os.environ},
    }
    apps = {
        "/bulk": common | {"cmd": "exec iperf3 --server --bind $HOST --port $PORT0"},
        "/web": common | {"cmd": f"exec haproxy -f {shlex.quote(str(config))}"},
        "/caller": {"instances": 0, "upstreams": {"BULK": "/bulk:main", "WEB": "/web:main"}},
    }
    testbed.start_agents()
    testbed.deploy(apps)
    testbed.await_serving(2)
    return testbed.await_stable_ports(2)


def start_haproxy(testbed: Testbed, name: str, listing: Json, first_port: int, *settings: str) -> Ports:
    lines = [COMMON_SETTINGS, "mode tcp", *settings]
    ports = {}
    for port, endpoint in enumerate(listing["endpoints"], first_port):
        lines += [f"listen {port}", f"bind {LOOPBACK}:{port}", f"server task {endpoint['address']}:{endpoint['port']}"]
        ports[endpoint["app"]] = port
    testbed.spawn(name, "haproxy", "-f", testbed.write(f"{name}.cfg", "\n".join(lines)))
    return ports


def measure(testbed: Testbed, proxy: str, ports: Ports, seconds: int) -> Figures:
    before = testbed.cpu_seconds(proxy)
    result = json.loads(output("iperf3", "--json", "--client", LOOPBACK, "--port", ports["/bulk"], "--time", seconds))
    assert "error" not in result, f"{proxy}: {result['error']}"
    received = result["end"]["sum_received"]
    figures = {
        "bulk, Gbit/s": received["bits_per_second"] / 1e9,
        "bulk: CPU for a GiB, s": (testbed.cpu_seconds(proxy) - before) * 2**30 / received["bytes"],
    }
    for load, flags in HTTP_LOADS.items():
        before = testbed.cpu_seconds(proxy)
        text = output("wrk", "-t", 1, "-c", 32, "-d", seconds, *flags, f"http://{LOOPBACK}:{ports['/web']}/")
        totals = re.search(r"(\d+) requests in.*Requests/sec: +([\d.]+)", text, re.S)
        assert totals and "Socket errors" not in text and "Non-2xx" not in text, f"{proxy}, {load}: {text}"
        figures[f"{load} a second"] = float(totals[2])
        figures[f"{load}: CPU for each, µs"] = (testbed.cpu_seconds(proxy) - before) * 1e6 / int(totals[1])
    return figures


def run(testbed: Testbed, options: Namespace) -> None:
    listing = start_servers(testbed)
    testbed.start_discovery(MASTERS)
    proxies = {
        "discovery": {it["backends"][0]["app"]: it["port"] for it in listing["stable_ports"]},
        "haproxy": start_haproxy(testbed, "haproxy", listing, 9000),
        "haproxy-splice": start_haproxy(testbed, "haproxy-splice", listing, 9010, "option splice-auto"),
    }
    for ports in proxies.values():
        eventually(partial(get, f"{LOOPBACK}:{ports['/web']}", "/"), PATIENCE)
    contenders = {proxy: partial(measure, testbed, proxy, ports, options.seconds) for proxy, ports in proxies.items()}
    compare("load", options.rounds, contenders)
