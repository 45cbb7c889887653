"""A cluster with a CA of its own, whose operator has the certificate `admin`."""

import re
import shutil
from contextlib import ExitStack
from pathlib import Path
from typing import Optional

from harness.cluster import Cluster, Host, Ports
from harness.http import Client, tls_context


def tls_flags(name: str) -> list[str]:
    """Those of a process whose files were installed under this name."""
    return [f"--tls-cert={name}.pem", f"--tls-key={name}.key", "--tls-ca=pki/ca.pem"]


def example_hosts(addresses: dict[str, str]) -> dict[str, Host]:
    """Under the names of the manual, which `enter_namespace` makes known."""
    return {name: Host(f"{name}.example", ip) for name, ip in addresses.items()}


class TlsCluster(Cluster):
    def __init__(
        self,
        name: str,
        program: Path,
        directory: Path,
        stack: ExitStack,
        hosts: dict[str, Host],
        ports: Optional[dict[int, Ports]] = None,
    ) -> None:
        super().__init__(program, directory, stack, hosts, ports)
        self.name = name
        self.pki = directory / "pki"
        self.operator |= {
            "REGENCY_TLS_CA": f"{self.pki}/ca.pem",
            "REGENCY_TLS_CERT": f"{self.pki}/client-admin.pem",
            "REGENCY_TLS_KEY": f"{self.pki}/client-admin.key",
        }
        self.regency("tls", "ca", "--cluster", name, "--dir", self.pki)
        self.certify_client("admin")
        for host in hosts:
            self.certify(host)

    def certify_client(self, name: str) -> None:
        self.regency("tls", "cert", "--dir", self.pki, "--client", name)

    def certify(self, name: str, *flags: str) -> None:
        kind, identity = ("master", name[1:]) if name.startswith("m") else ("agent", name)
        hosts = [f"--host={it}" for it in dict.fromkeys(self.hosts[name])]
        self.regency("tls", "cert", "--dir", self.pki, f"--{kind}", identity, *hosts, *flags)
        self.install(f"{kind}-{identity}", name)

    def install(self, made: str, name: str) -> None:
        """Copies a certificate and its key from where the CA is over the files of a process."""
        for suffix in ("pem", "key"):
            shutil.copy(self.pki / f"{made}.{suffix}", self.directory / f"{name}.{suffix}")

    def master_flags(self, node: int) -> list[str]:
        return tls_flags(f"m{node}")

    def agent_flags(self, name: str) -> list[str]:
        return [*tls_flags(name), "--isolation=process"]

    def master(self, node: int) -> Client:
        return Client(self.addresses[node], tls_context(self.pki / "ca.pem", self.pki / "client-admin"))

    def enter_namespace(self) -> None:
        """Sets up the new namespaces for network and mounts in which the test was started."""
        links = self.run("ip", "-oneline", "link")
        assert not re.search(r"\bUP\b", links), "not in a new namespace; use `run`"
        self.run("ip", "link", "set", "lo", "up")
        lines = "".join(f"{it.ip} {it.name}\n" for it in self.hosts.values())
        self.mount_settings("hosts", f"127.0.0.1 localhost\n{lines}")
        # libfaketime leaves files there, and so does PostgreSQL when it is killed.
        self.run("mount", "-t", "tmpfs", "shm", "/dev/shm")

    def mount_settings(self, name: str, text: str) -> None:
        (self.directory / name).write_text(text)
        self.run("mount", "--bind", name, f"/etc/{name}")
