"""Five members of Regency or of etcd, each on a machine of its own, which know each other by name."""

from __future__ import annotations

import os
from abc import ABC, abstractmethod
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from http.client import HTTPException
from pathlib import Path
from typing import NamedTuple

from harness.cluster import Ports, Word
from harness.http import Client, Refusal
from harness.hung_disk import HungDisk
from harness.lan import Lan
from harness.tls_cluster import TlsCluster, example_hosts
from harness.wait import eventually, until

MEMBERS = (1, 2, 3, 4, 5)
AGENT = "a1"
NAME_SERVER = "dns"
CLIENT_IP = "192.0.2.1"
NAME_SERVER_IP = "192.0.2.53"
ADDRESSES = {f"m{node}": f"192.0.2.1{node}" for node in MEMBERS} | {AGENT: "192.0.2.21"}
ETCD_PORTS = Ports(raft=2380, http=2379)

REQUEST_TIMEOUT_SECONDS = 2
# As hexadecimal digits. Even compressed, they fill more than one packet.
VALUE_RANDOM_BYTES = 1500
N_KEYS = 100


class Status(NamedTuple):
    term: int
    is_leader: bool
    # Why its timeouts are longer than configured.
    stretched_by: str | None = None


class System(TlsCluster, ABC):
    """Always has certificates, and uses them with `has_tls`: between members, and towards clients."""

    def __init__(self, regency: Path, has_tls: bool, directory: Path, stack: ExitStack) -> None:
        super().__init__("grey", regency, directory, stack, example_hosts(ADDRESSES), self.member_ports())
        self.has_tls = has_tls
        self.lan = Lan(self)
        # Members that have none sync without a detour.
        self.disks: dict[str, HungDisk] = {}
        self.killed: set[int] = set()

    def member_ports(self) -> dict[int, Ports]:
        return {}

    @abstractmethod
    def write(self, client: Client, number: int) -> None: ...

    @abstractmethod
    def read(self, client: Client, number: int) -> None:
        """A linearizable read."""

    @abstractmethod
    def member_status(self, client: Client) -> Status: ...

    def start(self, has_faulty_disks: bool) -> None:
        self.enter_namespace()
        self.lan.create([CLIENT_IP])
        for name, address in (ADDRESSES | {NAME_SERVER: NAME_SERVER_IP}).items():
            self.lan.connect(name, address)
        self.start_name_server()
        if has_faulty_disks:
            self.disks = {f"m{node}": HungDisk(self.directory / f"m{node}.hung") for node in MEMBERS}
        self.start_masters()
        self.leader()

    def start_name_server(self) -> None:
        self.mount_settings("hosts", "127.0.0.1 localhost\n")
        self.mount_settings("nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n")
        self.mount_settings("resolv.conf", f"nameserver {NAME_SERVER_IP}\n")
        flags = ["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/#/"]
        records = [f"--host-record={it.name},{it.ip}" for it in self.hosts.values()]
        self.spawn(NAME_SERVER, *self.launcher(NAME_SERVER), "dnsmasq", *flags, *records)
        eventually(lambda: self.run("getent", "hosts", self.hosts["m1"].name))

    def launcher(self, name: str) -> list[Word]:
        return [*self.lan.launcher(name), *(self.disks[name].launcher() if name in self.disks else [])]

    def master(self, node: int) -> Client:
        address = f"{ADDRESSES[f'm{node}']}:{self.ports[node].http}"
        context = super().master(node).context if self.has_tls else None
        return Client(address, context, timeout=REQUEST_TIMEOUT_SECONDS)

    def kill(self, node: int) -> None:
        self.stop(f"m{node}")
        self.killed.add(node)

    def running_members(self) -> list[int]:
        return [node for node in MEMBERS if self.processes[f"m{node}"].poll() is None]

    def assert_running(self, but: int | None = None) -> None:
        ended = set(MEMBERS) - {*self.running_members(), *self.killed, but}
        assert not ended, f"members {sorted(ended)} have ended by themselves"

    def statuses(self) -> dict[int, Status]:
        """Of the members that answer."""

        def query(node: int) -> Status | None:
            try:
                return self.member_status(self.master(node))
            except (OSError, HTTPException, Refusal):
                return None

        with ThreadPoolExecutor(len(MEMBERS)) as threads:
            return {node: status for node, status in zip(MEMBERS, threads.map(query, MEMBERS)) if status}

    def term(self) -> int:
        return max(it.term for it in until("a member answers", self.statuses).values())

    def leader(self) -> int:
        """That of the highest term: one that is cut off may not know of its successor."""

        def find() -> int | None:
            assert self.running_members(), "all members have ended"
            leaders = {status.term: node for node, status in self.statuses().items() if status.is_leader}
            return leaders[max(leaders)] if leaders else None

        return until("a member leads", find)


def random_value() -> str:
    return os.urandom(VALUE_RANDOM_BYTES).hex()


class Regency(System):
    def start(self, has_faulty_disks: bool) -> None:
        super().start(has_faulty_disks)
        self.start_agent(AGENT)
        eventually(self.is_complete)

    def is_complete(self) -> None:
        status = self.master(self.leader()).get("/regency/status")
        assert status["feature_level"] == status["feature_level_max"], "the feature level is not raised"
        assert status["agents_attached"] == 1, "the agent is not attached"

    def master_flags(self, node: int) -> list[str]:
        return super().master_flags(node) if self.has_tls else []

    def agent_flags(self, name: str) -> list[str]:
        flags = super().agent_flags(name) if self.has_tls else ["--isolation=process"]
        return [*flags, "--resources=cpus:1;mem:256;disk:256"]

    def write(self, client: Client, number: int) -> None:
        run = {"cmd": "true", "cpus": 0.1, "mem": 32, "env": {"VALUE": random_value()}}
        client.request("PUT", f"/regency/jobs/key-{number % N_KEYS}", {"run": run})

    def read(self, client: Client, number: int) -> None:
        client.request("GET", "/v2/apps")

    def member_status(self, client: Client) -> Status:
        status = client.get("/regency/status")
        is_leader = status["role"] == "leader" and status["serving"]
        return Status(status["term"], is_leader, status["timing"]["stretched_by"])


class Etcd(System):
    """Through the JSON gateway of its gRPC API."""

    def member_ports(self) -> dict[int, Ports]:
        return dict.fromkeys(MEMBERS, ETCD_PORTS)

    def start_master(self, node: int) -> None:
        name, scheme = f"m{node}", "https" if self.has_tls else "http"
        peers = {it: f"{scheme}://{self.hosts[f'm{it}'].name}:{ETCD_PORTS.raft}" for it in MEMBERS}
        client_url = f"{scheme}://{ADDRESSES[name]}:{ETCD_PORTS.http}"
        flags = [
            f"--name={name}",
            f"--data-dir={self.data_dir(node)}",
            f"--listen-client-urls={client_url}",
            f"--advertise-client-urls={client_url}",
            f"--listen-peer-urls={scheme}://{ADDRESSES[name]}:{ETCD_PORTS.raft}",
            f"--initial-advertise-peer-urls={peers[node]}",
            f"--initial-cluster={','.join(f'm{it}={url}' for it, url in peers.items())}",
            # The default since 3.5.
            "--pre-vote",
            "--logger=zap",
        ]
        if self.has_tls:
            files = [f"cert-file={name}.pem", f"key-file={name}.key", "trusted-ca-file=pki/ca.pem", "client-cert-auth"]
            flags += [f"{prefix}{it}" for prefix in ("--", "--peer-") for it in files]
        self.spawn(name, *self.launcher(name), "etcd", *flags)

    def write(self, client: Client, number: int) -> None:
        client.request("POST", "/v3/kv/put", {"key": encode(f"key-{number % N_KEYS}"), "value": encode(random_value())})

    def read(self, client: Client, number: int) -> None:
        client.request("POST", "/v3/kv/range", {"key": encode("absent"), "serializable": False})

    def member_status(self, client: Client) -> Status:
        status = client.call("POST", "/v3/maintenance/status", {})
        # Fields that are 0 are left out.
        return Status(int(status.get("raftTerm", 0)), status.get("leader") == status["header"]["member_id"])


def encode(text: str) -> str:
    return b64encode(text.encode()).decode()
