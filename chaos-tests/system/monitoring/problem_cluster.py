"""Three masters and two agents with TLS, under the names and ports of the manual."""

import re
from contextlib import ExitStack
from pathlib import Path

from harness import CHECKOUT
from harness.cluster import Word
from harness.http import Client
from harness.status import await_leader
from harness.tls_cluster import TlsCluster, example_hosts, tls_flags
from harness.wait import eventually

ADDRESSES = {"m1": "127.0.0.11", "m2": "127.0.0.12", "m3": "127.0.0.13", "a1": "127.0.0.21", "a2": "127.0.0.22"}
# The master whose wall clock can be shifted.
SHIFTED = 1
# Some problems are only reported when they have lasted.
PROBLEM_SECONDS_MAX = 150
DISK_BYTES = 64 << 30


class ProblemCluster(TlsCluster):
    def __init__(self, program: Path, tools: Path, directory: Path, stack: ExitStack) -> None:
        super().__init__("drill", program, directory, stack, example_hosts(ADDRESSES))
        self.tools = tools
        self.docker = directory / "docker"
        self.environment["DOCKER_HOST"] = f"unix://{self.docker}/docker.sock"

    def start(self) -> None:
        self.prepare_machine()
        self.certify_client("prometheus")
        self.start_docker()
        self.stack.callback(self.run, CHECKOUT / ".ci/docker", "--end", self.docker)
        self.shift_clock("+0")
        self.start_masters()
        for name in ("a1", "a2"):
            self.start_agent(name)
        eventually(self.is_healthy, PROBLEM_SECONDS_MAX)

    def prepare_machine(self) -> None:
        self.enter_namespace()
        # What others write to the machine's disk would raise alerts about the masters' disks.
        for node in self.ports:
            self.data_dir(node).mkdir()
            self.run("mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "master", self.data_dir(node))
            self.stack.callback(self.run, "umount", self.data_dir(node))
        self.run("cc", "-shared", "-fPIC", "-o", "syscall.so", Path(__file__).with_name("syscall.c").resolve(), "-ldl")
        programs = self.directory / "bin"
        (programs / "docker").symlink_to(self.docker / "docker")
        libraries = next(self.tools.glob("usr/lib/*-linux-gnu"))
        (programs / "nc").write_text(f'#!/bin/sh\nLD_LIBRARY_PATH={libraries} exec {self.tools}/bin/nc.openbsd "$@"\n')
        (programs / "nc").chmod(0o755)

    def launcher(self, name: str) -> list[Word]:
        if name != f"m{SHIFTED}":
            return []
        faketime = next(self.tools.glob("usr/lib/*/faketime/libfaketimeMT.so.1"))
        return [
            "env",
            f"LD_PRELOAD={self.directory}/syscall.so {faketime}",
            f"FAKETIME_TIMESTAMP_FILE={self.directory}/clock",
            "FAKETIME_CACHE_DURATION=1",
            "FAKETIME_DONT_FAKE_MONOTONIC=1",
            "NO_FAKE_STAT=1",
        ]

    def master_flags(self, node: int) -> list[str]:
        # Snapshots give their panels data. The buffer has room for a slow reader.
        flags = ["--snapshot-every-entries=100", f"--max-stream-buffer-bytes={100 << 20}"]
        return [*super().master_flags(node), *flags]

    def agent_flags(self, name: str) -> list[str]:
        resources = "--resources=cpus:2;mem:1024;disk:1024"
        if name == "a1":
            # Control groups give the panels of usage data.
            return [*tls_flags(name), resources, "--isolation=cgroups/cpu,cgroups/mem"]
        docker = ["--containerizers=docker,mesos", f"--docker-socket={self.docker}/docker.sock"]
        return [*super().agent_flags(name), resources, *docker]

    def leading(self) -> Client:
        return self.master(self.leader())

    def leader_among(self, *nodes: int) -> int:
        """Does not wait for the answer of a master that is frozen."""
        return await_leader([self.master(node) for node in nodes])

    def resize_disk(self, node: int, n_bytes: int) -> None:
        self.run("mount", "-o", f"remount,size={n_bytes}", self.data_dir(node))

    def start_docker(self) -> None:
        self.run(CHECKOUT / ".ci/docker", self.docker)

    def shift_clock(self, offset: str) -> None:
        (self.directory / "clock.new").write_text(offset + "\n")
        (self.directory / "clock.new").replace(self.directory / "clock")

    def is_whole(self) -> None:
        """All masters and agents are back, though problems may be listed."""
        self.regency("members", "health")
        status = self.status()
        assert re.search(r"^ *agents +2 attached *$", status, re.M), status

    def is_healthy(self) -> None:
        status = self.status()
        assert re.search(r"^ *cluster +healthy *$", status, re.M), status
        assert re.search(r"^ *agents +2 attached *$", status, re.M), status
