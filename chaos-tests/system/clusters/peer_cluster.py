"""A cluster with its own CA, authentication and permissive ACLs, and the pair east and west."""

import base64
import json
from contextlib import ExitStack
from pathlib import Path
from typing import Optional
from urllib.parse import urlsplit

from api import JobClient
from harness import CHECKOUT
from harness.cluster import Host, reserve_ports
from harness.http import Json, tls_context
from harness.tls_cluster import TlsCluster
from harness.wait import eventually
from harness.workspace import reserve_port

USERS = ("admin", "reader", "stranger")
ANY = {"type": "ANY"}


def password(user: str) -> str:
    return f"password-of-{user}"


def acls() -> Json:
    """Everything for everybody, and by name for east's admin. East's reader may only use the front."""
    example = json.loads((CHECKOUT / "deploy/acls.json.example").read_text())
    del example["permissive"]
    principals = ({"values": ["east:admin"]}, ANY)
    lists = {name: [entries[0] | {"principals": it} for it in principals] for name, entries in example.items()}
    lists["get_endpoints"].insert(0, {"principals": {"values": ["east:reader"]}, "paths": ANY})
    # That an entry names it must open nothing else.
    lists["view_flags"] = [{"principals": {"values": ["east:stranger"]}, "flags": ANY}]
    return {"permissive": True, **lists}


class PeerCluster(TlsCluster):
    def __init__(self, name: str, program: Path, parent: Path, stack: ExitStack, n_masters: int, cpus: int) -> None:
        ports = {node + 1: reserve_ports(stack) for node in range(n_masters)}
        hosts = dict.fromkeys(["a1", *(f"m{node}" for node in ports)], Host())
        super().__init__(name, program, parent / name, stack, hosts, ports)
        self.cpus = cpus
        self.write("credentials.json", {"credentials": [{"principal": it, "secret": password(it)} for it in USERS]})
        self.write("acls.json", acls())

    def write(self, name: str, content: object) -> None:
        draft = self.directory / "draft"
        draft.touch(0o600)
        draft.write_text(json.dumps(content))
        draft.replace(self.directory / name)

    def set_peers(self, *entries: Json) -> None:
        self.write("peers.yaml", {"peers": entries})

    def entry_for(self, caller: str, masters: Optional[list[str]] = None) -> Json:
        """The entry of this cluster in the file of another."""
        pattern = f"client-{caller}*.pem"
        if not any(self.pki.glob(pattern)):
            self.certify_client(f"{caller}@peer-cluster")
        [certificate] = self.pki.glob(pattern)
        return {
            "name": self.name,
            "masters": masters or list(self.addresses.values()),
            "ca": str(self.pki / "ca.pem"),
            "cert": str(certificate),
            "key": str(certificate.with_suffix(".key")),
        }

    def start(self) -> None:
        self.start_masters()
        self.start_agent("a1")

    def master_flags(self, node: int) -> list[str]:
        return [
            *super().master_flags(node),
            "--timing=wan" if len(self.ports) > 1 else "--timing=lan",
            f"--cluster={self.name}",
            "--peer-clusters=peers.yaml",
            "--credentials=credentials.json",
            "--acls=acls.json",
            *(f"--authenticate-http-{it}" for it in ("readonly", "readwrite", "frameworks")),
        ]

    def agent_flags(self, name: str) -> list[str]:
        return [
            *super().agent_flags(name),
            f"--port={reserve_port(self.stack)}",
            f"--resources=cpus:{self.cpus};mem:4096;disk:1024",
            "--acls=acls.json",
        ]

    def client(self, user: str = "admin", node: Optional[int] = None) -> JobClient:
        """By default of the first master that runs."""
        node = node or next(it for it in self.ports if self.processes[f"m{it}"].poll() is None)
        secret = base64.b64encode(f"{user}:{password(user)}".encode()).decode()
        return JobClient(self.addresses[node], tls_context(self.pki / "ca.pem"), {"Authorization": f"Basic {secret}"})

    def peer_client(self, caller: str, node: int) -> JobClient:
        """With the certificate of the masters of another cluster."""
        context = tls_context(self.pki / "ca.pem", Path(self.entry_for(caller)["cert"]).with_suffix(""))
        return JobClient(self.addresses[node], context, {"Regency-Cluster": caller})

    def leader(self) -> int:
        """As the summary for peers names it."""
        address = eventually(lambda: self.client().get("/regency/peer/summary"))["leader"]
        return next(node for node, it in self.addresses.items() if it == address)

    def is_healthy(self) -> None:
        summary = self.client().get("/regency/peer/summary")
        assert summary["agents"] == 1, summary

    def connect(self, peer: "PeerCluster", masters: Optional[list[str]] = None) -> None:
        """Makes it the only peer, and returns when every master reaches it at these addresses."""
        entry = peer.entry_for(self.name, masters)
        self.set_peers(entry)

        def is_reached() -> None:
            for node in self.ports:
                listed = self.client(node=node).clusters()
                assert list(listed) == [self.name, peer.name] and not listed[peer.name]["error"], listed
                assert urlsplit(listed[peer.name]["url"]).netloc in entry["masters"], listed

        eventually(is_reached)


def start_pair(east: PeerCluster, west: PeerCluster) -> None:
    """East calls west, and is not called."""
    east.set_peers(west.entry_for("east"))
    west.set_peers({"name": "east", "masters": []})
    west.start()
    east.start()
    eventually(west.is_healthy)
    eventually(east.is_healthy)
    east.connect(west)
