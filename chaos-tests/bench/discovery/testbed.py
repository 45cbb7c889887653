"""The processes of one part, and requests to them."""

import os
import subprocess
from contextlib import AbstractContextManager, ExitStack
from pathlib import Path

import dns.message
import dns.query
from harness.cluster import LOOPBACK, Cluster, Host, Word
from harness.http import Client, Json
from harness.wait import eventually

MASTER_IPS = ["127.0.0.11", "127.0.0.12", "127.0.0.13"]
MASTERS = [f"{ip}:5050" for ip in MASTER_IPS]
AGENT_IPS = ["127.0.0.21", "127.0.0.22"]
AGENTS = {f"a{number}": Host(ip, ip) for number, ip in enumerate(AGENT_IPS, 1)}
HOSTS = {f"m{node}": Host(ip, ip) for node, ip in enumerate(MASTER_IPS, 1)} | AGENTS
DNS_PORT = 8053
DISCOVERY = f"{LOOPBACK}:8123"
PATIENCE = 45
SLEEPER = {"cmd": "exec sleep 3600", "cpus": 0.1, "mem": 32}


def connect(address: str) -> AbstractContextManager[Client]:
    return Client(address, timeout=PATIENCE).session()


def get(address: str, path: str) -> Json:
    return Client(address, timeout=PATIENCE).get(path)


def put_app(connection: Client, app: str, fields: Json) -> None:
    connection.request("PUT", f"/v2/apps{app}?force=true", fields)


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


class Testbed(Cluster):
    def __init__(self, program: Path, directory: Path, stack: ExitStack) -> None:
        super().__init__(program, directory, stack, HOSTS)
        # It may tell where the libraries of the other servers are.
        self.environment = {**os.environ, **self.environment}
        self.discovery_program: list[Word] = [self.program]

    def write(self, name: str, text: str) -> Path:
        path = self.directory / name
        path.write_text(text + "\n")
        return path

    def cpu_seconds(self, *names: str) -> float:
        return sum(cpu_seconds(self.processes[name].pid) for name in names)

    def master_flags(self, node: int) -> list[str]:
        return ["--timing=wan"]

    def agent_flags(self, name: str) -> list[str]:
        return ["--isolation=process", "--resources=cpus:64;mem:32768;disk:1024"]

    def start_agents(self) -> None:
        for name in AGENTS:
            self.start_agent(name)

    def start_discovery(self, masters: list[str]) -> None:
        flags = [f"--work-dir={self.directory / 'discovery'}", f"--dns-port={DNS_PORT}"]
        self.spawn("discovery", *self.discovery_program, "discovery", "--masters", ",".join(masters), *flags)
        eventually(lambda: get(DISCOVERY, "/health"), PATIENCE)

    def leader_address(self) -> str:
        return self.addresses[self.leader()]

    def deploy(self, apps: dict[str, Json]) -> None:
        with connect(self.leader_address()) as connection:
            for app, fields in apps.items():
                put_app(connection, app, SLEEPER | fields)

    def await_serving(self, n_tasks: int) -> Json:
        """The list of endpoints, once this many tasks serve."""

        def check() -> Json:
            listing = get(self.leader_address(), "/regency/endpoints")
            serving = {it["task"] for it in listing["endpoints"] if it["serving"]}
            assert len(serving) == n_tasks, f"{len(serving)} of {n_tasks} tasks serve: {sorted(serving)}"
            return listing

        return eventually(check, PATIENCE)

    def await_stable_ports(self, count: int) -> Json:
        def check() -> Json:
            listing = get(self.leader_address(), "/regency/endpoints")
            assert len(listing.get("stable_ports", [])) == count, listing
            return listing

        return eventually(check, PATIENCE)
