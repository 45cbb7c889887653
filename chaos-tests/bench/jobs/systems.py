"""A cluster of Regency and one of Nomad, with the same servers and capacity, behind one interface."""

from __future__ import annotations

import json
import signal
import threading
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from harness.http import Client, Refusal
from harness.local_cluster import LocalCluster
from harness.wait import until
from harness.workspace import running

PATIENCE_SECONDS = 300
POLL_SECONDS = 0.05
REMOVALS_PER_REFUSAL = 20
TASK_MEMORY_MIB = 32
JOBS_FEATURE_LEVEL = 8
# Nomad counts processors in MHz.
TASK_MHZ = 100


@dataclass(frozen=True)
class Shape:
    servers: int
    # Tasks that the one agent can run at a time.
    slots: int


wait = partial(until, seconds=PATIENCE_SECONDS, interval=POLL_SECONDS)


class System(ABC):
    """The client of a cluster. Each thread keeps one connection to the leader."""

    def __init__(self, address: str, leader_pid: int) -> None:
        self.address = address
        self.leader_pid = leader_pid
        self.refusals: list[str] = []
        # Jobs that made room for others, with the time of their success.
        self.removed: dict[str, float] = {}
        self._threads = threading.local()

    def request(self, method: str, path: str, body: object = None) -> Any:  # noqa: ANN401
        if not hasattr(self._threads, "client"):
            self._threads.client = Client(self.address, timeout=PATIENCE_SECONDS).connected()
        return self._threads.client.call(method, path, body)

    def leader_peak_mib(self) -> float:
        status = Path(f"/proc/{self.leader_pid}/status").read_text()
        return int(status.partition("VmHWM:")[2].split()[0]) / 1024

    @abstractmethod
    def submit(self, job: str, command: str) -> None:
        """Defines a job that runs a shell command, and starts it."""

    @abstractmethod
    def succeeded_at(self, job: str) -> float | None:
        """The time at which the leader recorded the job's success. A failure is an error."""

    @abstractmethod
    def is_leader(self) -> bool:
        """Whether the server that gets the requests leads."""


class Regency(System):
    def __init__(self, address: str, leader_pid: int) -> None:
        super().__init__(address, leader_pid)
        self._stored: deque[str] = deque()
        self._removal = threading.Lock()

    def submit(self, job: str, command: str) -> None:
        self._write("PUT", f"/regency/jobs/{job}", {"run": {"cmd": command, "cpus": 1, "mem": TASK_MEMORY_MIB}})
        self._write("POST", f"/regency/jobs/{job}/runs", {})
        self._stored.append(job)

    def _write(self, method: str, path: str, body: object) -> None:
        """Repeats a request while the store is full."""

        def is_written() -> bool:
            try:
                self.request(method, path, body)
            except Refusal as refusal:
                if refusal.status != 403:
                    raise
                self.refusals.append(path)
                self._make_room()
                return False
            return True

        wait(f"{method} {path} is not refused", is_written, interval=10 * POLL_SECONDS)

    def _make_room(self) -> None:
        """Removes the oldest jobs that have succeeded, since each keeps its last run for ever."""
        with self._removal:
            for _ in range(REMOVALS_PER_REFUSAL):
                if not self._stored or not (end := self.succeeded_at(self._stored[0])):
                    return
                job = self._stored.popleft()
                self.request("DELETE", f"/regency/jobs/{job}")
                self.removed[job] = end

    def succeeded_at(self, job: str) -> float | None:
        if job in self.removed:
            return self.removed[job]
        run = self.request("GET", f"/regency/jobs/{job}/runs/latest")
        if run["state"] not in ("waiting", "running", "succeeded"):
            raise RuntimeError(f"{job} did not succeed: {run}")
        return run["finishedMs"] / 1e3 if run["state"] == "succeeded" else None

    def is_leader(self) -> bool:
        status = self.request("GET", "/regency/status")
        return status["role"] == "leader" and status["serving"]


class Nomad(System):
    def submit(self, job: str, command: str) -> None:
        task = {
            "Name": "task",
            "Driver": "raw_exec",
            "Config": {"command": "/bin/sh", "args": ["-c", command]},
            "Resources": {"CPU": TASK_MHZ, "MemoryMB": TASK_MEMORY_MIB},
        }
        group = {
            "Name": "group",
            "Tasks": [task],
            "RestartPolicy": {"Attempts": 0, "Mode": "fail"},
            "ReschedulePolicy": {"Attempts": 0, "Unlimited": False},
        }
        self.request("PUT", "/v1/jobs", {"Job": {"ID": job, "Type": "batch", "TaskGroups": [group]}})

    def succeeded_at(self, job: str) -> float | None:
        for allocation in self.request("GET", f"/v1/job/{job}/allocations"):
            if allocation["ClientStatus"] == "complete":
                return allocation["ModifyTime"] / 1e9
            if allocation["ClientStatus"] not in ("pending", "running"):
                raise RuntimeError(f"{job} did not succeed: {allocation}")
        return None

    def is_leader(self) -> bool:
        return self.request("GET", "/v1/agent/self")["stats"]["nomad"]["leader"] == "true"


def leader(servers: list[System]) -> System:
    def look() -> System | None:
        try:
            return next((it for it in servers if it.is_leader()), None)
        except (ConnectionError, Refusal):
            return None

    return wait("there is a leader", look)


@contextmanager
def regency(program: str, shape: Shape, directory: Path, *master_flags: str) -> Iterator[System]:
    flags = [
        "--agents=1",
        f"--masters={shape.servers}",
        f"--agent-resources=cpus:{shape.slots};mem:{2 * shape.slots * TASK_MEMORY_MIB};disk:8192",
        # Nomad's raw_exec sets no limits either.
        "--agent-flag=--isolation=process",
        *(f"--master-flag={it}" for it in master_flags),
    ]
    with LocalCluster(program, *flags, TMPDIR=str(directory)) as cluster:
        master = cluster.leader(JOBS_FEATURE_LEVEL)
        yield Regency(master["http"], master["pid"])


def nomad_settings(number: int, shape: Shape, directory: Path) -> dict[str, Any]:
    """Of a server, or after the last of them of the client. Nothing looks for updates, clouds, Consul or Vault."""

    def ports(of: int) -> dict[str, int]:
        return {name: 4646 + 10 * of + n for n, name in enumerate(["http", "rpc", "serf"])}

    def servers(port: str) -> list[str]:
        return [f"127.0.0.1:{ports(it)[port]}" for it in range(shape.servers)]

    server = {
        "enabled": True,
        "bootstrap_expect": shape.servers,
        "server_join": {"retry_join": servers("serf"), "retry_interval": "1s"},
    }
    client = {
        "enabled": True,
        "servers": servers("rpc"),
        "network_interface": "lo",
        "cpu_total_compute": shape.slots * TASK_MHZ,
        "memory_total_mb": 2 * shape.slots * TASK_MEMORY_MIB,
        # The result must not depend on how full the disk is.
        "gc_disk_usage_threshold": 99,
        "options": {
            "driver.allowlist": "raw_exec",
            "fingerprint.denylist": "env_aws,env_gce,env_azure,env_digitalocean,consul,vault",
        },
    }
    is_server = number < shape.servers
    return {
        "name": f"node-{number}",
        "data_dir": str(directory / f"node-{number}"),
        "bind_addr": "127.0.0.1",
        "ports": ports(number),
        "advertise": dict.fromkeys(ports(number), "127.0.0.1"),
        "disable_update_check": True,
        "consul": {"auto_advertise": False, "server_auto_join": False, "client_auto_join": False},
        "vault": {"enabled": False},
        **({"server": server} if is_server else {"client": client}),
        "plugin": [{"raw_exec": {"config": {"enabled": True}}}],
    }


@contextmanager
def nomad(program: str, shape: Shape, directory: Path) -> Iterator[System]:
    with ExitStack() as stack:

        def start(number: int) -> System:
            settings, file = nomad_settings(number, shape, directory), directory / f"node-{number}.json"
            file.write_text(json.dumps(settings))
            command = [program, "agent", f"-config={file}"]
            child = stack.enter_context(running(command, signal.SIGINT, log=file.with_suffix(".log")))
            return Nomad(f"127.0.0.1:{settings['ports']['http']}", child.pid)

        system = leader([start(number) for number in range(shape.servers)])
        start(shape.servers)
        wait("the client is ready", lambda: any(it["Status"] == "ready" for it in system.request("GET", "/v1/nodes")))
        yield system
