"""A cluster with TLS and authentication, on a bridge that leads nowhere else.

Each agent has a network namespace and a discovery, and a2 has Docker. The test's own namespace is the machine `edge`,
with the masters, Traefik, Prometheus and a fourth discovery.
"""

import json
import os
import re
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from harness import CHECKOUT, prometheus
from harness.cluster import Word
from harness.lan import Lan
from harness.tls_cluster import TlsCluster, example_hosts, tls_flags
from harness.traefik import default_certificate
from harness.wait import eventually

MASTERS = (1, 2, 3)
AGENTS = ("a1", "a2", "a3")
MACHINES = ("edge", *AGENTS)
ADDRESSES = {f"m{node}": f"192.0.2.1{node}" for node in MASTERS} | {it: f"192.0.2.2{it[1]}" for it in AGENTS}
# That of the first bridge of `.ci/docker`.
GATEWAY = "198.18.0.1"
VIP_RANGE = "10.200.0.0/16"
TRAEFIK_PORT = 8000
AUTHENTICATION = ("--authenticate-http-readonly", "--authenticate-http-readwrite")


class Machines(TlsCluster):
    running_agents: tuple[str, ...] = AGENTS
    has_docker = True
    has_vips = True

    def __init__(self, program: Path, directory: Path, stack: ExitStack) -> None:
        super().__init__("discovery", program, directory, stack, example_hosts(ADDRESSES))
        self.lan = Lan(self)
        self.docker = directory / "docker"
        self.environment["DOCKER_HOST"] = f"unix://{self.docker}/docker.sock"
        (directory / "bin/docker").symlink_to(self.docker / "docker")
        self.certificate_flag = default_certificate(program, directory)

    def start(self) -> None:
        self.enter_namespace()
        self.mount_settings("resolv.conf", "nameserver 127.0.0.1\n")
        # PostgreSQL does not run as root.
        self.directory.chmod(0o755)
        self.connect_agents()
        self.certify_client("edge")
        self.install("client-edge", "edge")
        self.start_masters()
        for name in MACHINES:
            self.start_discovery(name)
        if self.has_docker:
            self.start_docker()
        for name in self.running_agents:
            self.start_agent(name)
        eventually(self.is_healthy, 60)
        self.start_traefik()

    def connect_agents(self) -> None:
        self.lan.create(ADDRESSES[f"m{node}"] for node in MASTERS)
        for name in AGENTS:
            self.lan.connect(name, ADDRESSES[name])

    def launcher(self, name: str) -> list[Word]:
        return self.lan.launcher(name)

    def run_on(self, machine: str, *words: Word) -> str:
        return self.run(*self.launcher(machine), *words)

    def master_flags(self, node: int) -> list[str]:
        return [*super().master_flags(node), *AUTHENTICATION, "--authenticate-http-frameworks"]

    def agent_flags(self, name: str) -> list[str]:
        flags = [*AUTHENTICATION, "--resources=cpus:4;mem:4096;disk:1024;ports:[31000-32000]"]
        if name == "a2" and self.has_docker:
            flags += ["--containerizers=docker,mesos", f"--docker-socket={self.docker}/docker.sock"]
        return [*super().agent_flags(name), *flags]

    def start_docker(self) -> None:
        self.run_on("a2", CHECKOUT / ".ci/docker", self.docker, f"--dns={GATEWAY}")
        self.stack.callback(self.run_on, "a2", CHECKOUT / ".ci/docker", "--end", self.docker)

    def start_discovery(self, machine: str) -> None:
        flags = [
            f"--masters={self.operator['REGENCY_MASTERS']}",
            f"--work-dir=discovery-{machine}",
            f"--ip=127.0.0.1,{GATEWAY}" if machine == "a2" and self.has_docker else "--ip=127.0.0.1",
            *([f"--vip-range={VIP_RANGE}"] if self.has_vips else []),
            *tls_flags(machine),
        ]
        self.spawn(f"discovery-{machine}", *self.launcher(machine), "regency", "discovery", *flags)

    def start_traefik(self) -> None:
        flags = [
            f"--entrypoints.web.address=127.0.0.1:{TRAEFIK_PORT}",
            "--global.checkNewVersion=false",
            "--providers.http.endpoint=http://127.0.0.1:8123/traefik",
            "--providers.http.pollInterval=1s",
            "--providers.providersThrottleDuration=1s",
            "--serversTransport.insecureSkipVerify=true",
            self.certificate_flag,
        ]
        self.spawn("traefik", os.environ["TRAEFIK"], *flags)

    def start_prometheus(self) -> None:
        tls = {"ca_file": "pki/ca.pem", "cert_file": "edge.pem", "key_file": "edge.key"}
        targets = {
            "url": "https://m1.example:5050/regency/targets?kind=task",
            "refresh_interval": "5s",
            "tls_config": tls,
        }
        relabeling = [
            {"source_labels": ["__meta_regency_port_name"], "regex": "http", "action": "keep"},
            {"source_labels": ["__meta_regency_app"], "target_label": "app"},
            {"source_labels": ["__meta_regency_task"], "target_label": "task"},
        ]
        jobs = [
            {"job_name": "apps", "http_sd_configs": [targets], "relabel_configs": relabeling},
            {"job_name": "discovery", "static_configs": [{"targets": ["127.0.0.1:8123"]}]},
        ]
        settings = self.directory / "prometheus.yml"
        settings.write_text(json.dumps({"global": {"scrape_interval": "2s"}, "scrape_configs": jobs}))
        flags = [
            f"--config.file={settings}",
            "--storage.tsdb.path=series",
            f"--web.listen-address={prometheus.ADDRESS}",
        ]
        self.spawn("prometheus", "prometheus", *flags)

    def health(self, machine: str) -> dict[str, Any]:
        return json.loads(self.run_on(machine, "curl", "-sS", "127.0.0.1:8123/health"))

    def has_status(self, machine: str, status: str) -> None:
        health = self.health(machine)
        assert health["status"] == status, f"{machine}: {health}"

    def is_healthy(self) -> None:
        status = self.status()
        agents = f"agents +{len(self.running_agents)} attached"
        for line in ("writes +committed", "masters +3 of 3 voters alive.*", agents):
            assert re.search(rf"^ *{line} *$", status, re.M), status
        # The test itself changes the leader often.
        problems = re.findall(r"^ *(?:problem|warning) .*", status, re.M)
        assert all("leader-changes-often" in it for it in problems), status
        for machine in MACHINES:
            self.has_status(machine, "current")

    def dig(self, machine: str, *words: str) -> list[str]:
        return sorted(self.run_on(machine, "dig", "@127.0.0.1", "+short", "+tries=1", *words).splitlines())
