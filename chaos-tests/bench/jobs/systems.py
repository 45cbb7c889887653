"""A cluster for the benchmarks of jobs, and its client."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from harness.http import Client, Refusal
from harness.local_cluster import LocalCluster
from harness.wait import until

PATIENCE_SECONDS = 300
POLL_SECONDS = 0.05
REMOVALS_PER_REFUSAL = 20
TASK_MEMORY_MIB = 32


@dataclass(frozen=True)
class Shape:
    servers: int
    # Tasks that the one agent can run at a time.
    slots: int


wait = partial(until, seconds=PATIENCE_SECONDS, interval=POLL_SECONDS)


class System:
    """The client of a cluster. Each thread keeps one connection to the leader."""

    def __init__(self, address: str, leader_pid: int) -> None:
        self.address = address
        self.leader_pid = leader_pid
        self.refusals: list[str] = []
        # Jobs that made room for others, with the time of their success.
        self.removed: dict[str, float] = {}
        self._threads = threading.local()
        self._stored: deque[str] = deque()
        self._removal = threading.Lock()

    def request(self, method: str, path: str, body: object = None) -> Any:  # noqa: ANN401
        if not hasattr(self._threads, "client"):
            self._threads.client = Client(self.address, timeout=PATIENCE_SECONDS).connected()
        return self._threads.client.call(method, path, body)

    def leader_peak_mib(self) -> float:
        status = Path(f"/proc/{self.leader_pid}/status").read_text()
        return int(status.partition("VmHWM:")[2].split()[0]) / 1024

    def submit(self, job: str, command: str) -> None:
        """Defines a job that runs a shell command, and starts it."""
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
        """The time at which the leader recorded the job's success. A failure is an error."""
        if job in self.removed:
            return self.removed[job]
        run = self.request("GET", f"/regency/jobs/{job}/runs/latest")
        if run["state"] not in ("waiting", "running", "succeeded"):
            raise RuntimeError(f"{job} did not succeed: {run}")
        return run["finishedMs"] / 1e3 if run["state"] == "succeeded" else None

    def is_leader(self) -> bool:
        status = self.request("GET", "/regency/status")
        return status["role"] == "leader" and status["serving"]


@contextmanager
def regency(program: str, shape: Shape, directory: Path, *master_flags: str) -> Iterator[System]:
    flags = [
        "--agents=1",
        f"--masters={shape.servers}",
        f"--agent-resources=cpus:{shape.slots};mem:{2 * shape.slots * TASK_MEMORY_MIB};disk:8192",
        "--agent-flag=--isolation=process",
        *(f"--master-flag={it}" for it in master_flags),
    ]
    with LocalCluster(program, *flags, TMPDIR=str(directory)) as cluster:
        master = cluster.leader()
        yield System(master["http"], master["pid"])
