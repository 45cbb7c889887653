"""A cluster with its own CA, authentication and permissive ACLs, and the pair east and west."""

import base64
import json
import ssl
from contextlib import ExitStack
from pathlib import Path
from typing import Optional
from urllib.parse import urlsplit

from api import Client, Json, until
from cluster import CHECKOUT, Cluster
from workspace import reserve_port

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


class PeerCluster(Cluster):
    def __init__(self, name: str, program: Path, parent: Path, stack: ExitStack, n_masters: int, cpus: int) -> None:
        # Only methods that are replaced here use the folder of tools.
        super().__init__(program, parent, parent / name, stack)
        self.name = name
        self.cpus = cpus
        # For Raft, HTTP and agents.
        self.ports = {node + 1: [reserve_port(stack) for _ in range(3)] for node in range(n_masters)}
        self.addresses = {node: f"127.0.0.1:{ports[1]}" for node, ports in self.ports.items()}
        self.operator["REGENCY_MASTERS"] = ",".join(self.addresses.values())
        (self.directory / "bin").mkdir(parents=True)
        (self.directory / "bin/regency").symlink_to(program)
        self.regency("tls", "ca", "--cluster", name, "--dir", self.pki)
        for identity in ("--agent=a1", *(f"--master={node}" for node in self.ports)):
            self.regency("tls", "cert", "--dir", self.pki, identity, "--host=127.0.0.1")
        self.regency("tls", "cert", "--dir", self.pki, "--client=admin")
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
            self.regency("tls", "cert", "--dir", self.pki, f"--client={caller}@peer-cluster")
        [certificate] = self.pki.glob(pattern)
        return {
            "name": self.name,
            "masters": masters or list(self.addresses.values()),
            "ca": str(self.pki / "ca.pem"),
            "cert": str(certificate),
            "key": str(certificate.with_suffix(".key")),
        }

    def start(self) -> None:
        for node in self.ports:
            self.start_master(node)
        self.stack.callback(self.stop_tasks, "a1")
        self.start_agent("a1")

    def listener(self, name: str) -> list[str]:
        return ["--ip=127.0.0.1", f"--tls-cert=pki/{name}.pem", f"--tls-key=pki/{name}.key", "--tls-ca=pki/ca.pem"]

    def member(self, node: int) -> str:
        return f"{node}=127.0.0.1:" + ":".join(map(str, self.ports[node]))

    def start_master(self, node: int) -> None:
        flags = [
            f"--id={node}",
            "--bootstrap",
            f"--data-dir=m{node}",
            "--peers=" + ",".join(map(self.member, self.ports)),
            "--timing=wan" if len(self.ports) > 1 else "--timing=lan",
            f"--cluster={self.name}",
            "--peer-clusters=peers.yaml",
            "--credentials=credentials.json",
            "--acls=acls.json",
            *(f"--authenticate-http-{it}" for it in ("readonly", "readwrite", "frameworks")),
        ]
        self.spawn(f"m{node}", "regency", "master", *flags, *self.listener(f"master-{node}"))

    def start_agent(self, name: str) -> None:
        flags = [
            "--master=" + ",".join(f"127.0.0.1:{ports[2]}" for ports in self.ports.values()),
            "--hostname=127.0.0.1",
            f"--port={reserve_port(self.stack)}",
            f"--work-dir={self.directory / name}",
            f"--resources=cpus:{self.cpus};mem:4096;disk:1024",
            "--isolation=process",
            "--acls=acls.json",
        ]
        self.spawn(name, "regency", "agent", *flags, *self.listener(f"agent-{name}"))

    def kill_master(self, node: int) -> None:
        process = self.processes[f"m{node}"]
        assert process.poll() is None, f"master {node} of {self.name} has ended by itself"
        process.kill()
        process.wait()

    def client(self, user: str = "admin", node: Optional[int] = None) -> Client:
        """By default of the first master that runs."""
        node = node or next(it for it in self.ports if self.processes[f"m{it}"].poll() is None)
        secret = base64.b64encode(f"{user}:{password(user)}".encode()).decode()
        context = ssl.create_default_context(cafile=self.pki / "ca.pem")
        return Client(self.addresses[node], context, {"Authorization": f"Basic {secret}"})

    def peer_client(self, caller: str, node: int) -> Client:
        """With the certificate of the masters of another cluster."""
        entry = self.entry_for(caller)
        context = ssl.create_default_context(cafile=entry["ca"])
        context.load_cert_chain(entry["cert"], entry["key"])
        return Client(self.addresses[node], context, {"Regency-Cluster": caller})

    def leader(self) -> int:
        address = until(lambda: self.client().get("/regency/peer/summary"))["leader"]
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

        until(is_reached)


def start_pair(east: PeerCluster, west: PeerCluster) -> None:
    """East calls west, and is not called."""
    east.set_peers(west.entry_for("east"))
    west.set_peers({"name": "east", "masters": []})
    west.start()
    east.start()
    until(west.is_healthy)
    until(east.is_healthy)
    east.connect(west)
