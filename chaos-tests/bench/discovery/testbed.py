"""The processes of one part, and requests to them."""

import json
import os
import subprocess
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any, Union

import dns.message
import dns.query
from wait import eventually

LOOPBACK = "127.0.0.1"
MASTER_IPS = ["127.0.0.11", "127.0.0.12", "127.0.0.13"]
MASTERS = [f"{ip}:5050" for ip in MASTER_IPS]
AGENT_IPS = ["127.0.0.21", "127.0.0.22"]
DNS_PORT = 8053
DISCOVERY = f"{LOOPBACK}:8123"
PATIENCE = 45
SLEEPER = {"cmd": "exec sleep 3600", "cpus": 0.1, "mem": 32}

Json = dict[str, Any]
Word = Union[str, int, Path]


def connect(address: str) -> closing[HTTPConnection]:
    return closing(HTTPConnection(address, timeout=PATIENCE))


def request(connection: HTTPConnection, method: str, path: str, body: object = None) -> bytes:
    data = None if body is None else json.dumps(body).encode()
    connection.request(method, path, data, {"Content-Type": "application/json"})
    response = connection.getresponse()
    content = response.read()
    assert response.status < 300, f"{method} {path}: {response.status} {content!r}"
    return content


def get(address: str, path: str) -> Json:
    with connect(address) as connection:
        return json.loads(request(connection, "GET", path))


def put_app(connection: HTTPConnection, app: str, fields: Json) -> None:
    request(connection, "PUT", f"/v2/apps{app}?force=true", fields)


def resolve(port: int, name: str, kind: str) -> dns.message.Message:
    query = dns.message.make_query(name, kind)
    return dns.query.udp_with_fallback(query, LOOPBACK, PATIENCE, port)[0]


def output(*words: Word) -> str:
    result = subprocess.run(list(map(str, words)), capture_output=True, text=True)
    assert result.returncode == 0, result
    return result.stdout


def cpu_seconds(pid: int) -> float:
    """`utime` and `stime` of proc(5)."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


class Testbed:
    def __init__(self, binary: Path, directory: Path, stack: ExitStack) -> None:
        self.binary = binary
        self.discovery_program: list[Word] = [binary]
        self.directory = directory
        self.stack = stack
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def write(self, name: str, text: str) -> Path:
        path = self.directory / name
        path.write_text(text + "\n")
        return path

    def spawn(self, name: str, *words: Word) -> None:
        with (self.directory / f"{name}.log").open("a") as log:
            self.processes[name] = subprocess.Popen(list(map(str, words)), stdout=log, stderr=log)
        self.stack.callback(self.stop, name)

    def stop(self, name: str) -> None:
        self.processes[name].kill()
        self.processes[name].wait()

    def cpu_seconds(self, *names: str) -> float:
        return sum(cpu_seconds(self.processes[name].pid) for name in names)

    def start_masters(self) -> None:
        peers = ",".join(f"{node}={ip}:5060:5050:5061" for node, ip in enumerate(MASTER_IPS, 1))
        for node, ip in enumerate(MASTER_IPS, 1):
            flags = [f"--id={node}", f"--ip={ip}", f"--hostname={ip}", f"--data-dir={self.directory / ip}"]
            self.spawn(ip, self.binary, "master", "--bootstrap", "--timing=wan", f"--peers={peers}", *flags)
        eventually(self.leader, PATIENCE)

    def start_agents(self) -> None:
        for ip in AGENT_IPS:
            work_dir = f"--work-dir={self.directory / ip}"
            self.stack.callback(output, self.binary, "stop-tasks", work_dir, "--grace=1s")
            flags = [f"--ip={ip}", f"--hostname={ip}", "--isolation=process", "--resources=cpus:64;mem:32768;disk:1024"]
            self.spawn(ip, self.binary, "agent", "--master", ",".join(MASTER_IPS), work_dir, *flags)

    def start_discovery(self, masters: list[str]) -> None:
        flags = [f"--work-dir={self.directory / 'discovery'}", f"--dns-port={DNS_PORT}"]
        self.spawn("discovery", *self.discovery_program, "discovery", "--masters", ",".join(masters), *flags)
        eventually(lambda: get(DISCOVERY, "/health"), PATIENCE)

    def leader(self) -> str:
        for master in MASTERS:
            status = get(master, "/regency/status")
            if status["role"] == "leader" and status["serving"] and status["feature_level"] >= 16:
                return master
        raise AssertionError("no leader at the feature level of discovery")

    def deploy(self, apps: dict[str, Json]) -> None:
        with connect(self.leader()) as connection:
            for app, fields in apps.items():
                put_app(connection, app, SLEEPER | fields)

    def await_serving(self, n_tasks: int) -> Json:
        """The list of endpoints, once this many tasks serve."""

        def check() -> Json:
            listing = get(self.leader(), "/regency/endpoints")
            serving = {it["task"] for it in listing["endpoints"] if it["serving"]}
            assert len(serving) == n_tasks, f"{len(serving)} of {n_tasks} tasks serve: {sorted(serving)}"
            return listing

        return eventually(check, PATIENCE)

    def await_stable_ports(self, count: int) -> Json:
        def check() -> Json:
            listing = get(self.leader(), "/regency/endpoints")
            assert len(listing.get("stable_ports", [])) == count, listing
            return listing

        return eventually(check, PATIENCE)
