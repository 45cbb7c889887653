"""A cluster whose masters and agents the test starts one by one. Where `LocalCluster` will do, use that."""

import os
import signal
import subprocess
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple, Optional, Union

from harness.http import Client
from harness.status import await_leader
from harness.wait import PATIENCE_SECONDS
from harness.workspace import reserve_port

Word = Union[str, int, Path]

LOOPBACK = "127.0.0.1"


class Host(NamedTuple):
    # By which others reach it.
    name: str = LOOPBACK
    # On which it listens.
    ip: str = LOOPBACK


class Ports(NamedTuple):
    """Of a master, in the order of `--peers`."""

    raft: int = 5060
    http: int = 5050
    agent: int = 5061


def reserve_ports(stack: ExitStack) -> Ports:
    return Ports(*(reserve_port(stack) for _ in Ports._fields))


class Cluster:
    """Its processes run in `directory`, and end with `stack`. A subclass adds their flags.

    `hosts` has the masters `m1`, `m2` and so on, and the agents `a1`, `a2` and so on. A master that `ports` leaves out
    has the default ones.
    """

    def __init__(
        self,
        program: Path,
        directory: Path,
        stack: ExitStack,
        hosts: dict[str, Host],
        ports: Optional[dict[int, Ports]] = None,
    ) -> None:
        self.program, self.directory, self.stack, self.hosts = program.resolve(), directory, stack, hosts
        self.ports = {int(name[1:]): Ports() for name in hosts if name.startswith("m")} | (ports or {})
        self.addresses = {node: f"{hosts[f'm{node}'].name}:{it.http}" for node, it in self.ports.items()}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        # Of all processes, and in addition of the operator's commands.
        self.environment = {"PATH": f"{directory}/bin:{os.environ['PATH']}"}
        self.operator = {"REGENCY_MASTERS": ",".join(self.addresses.values())}
        for name in ("bin", "masters"):
            (directory / name).mkdir(parents=True)
        (directory / "bin/regency").symlink_to(self.program)

    def master_flags(self, node: int) -> list[str]:
        return []

    def agent_flags(self, name: str) -> list[str]:
        return []

    def launcher(self, name: str) -> list[Word]:
        """The words that precede the command of a master or an agent."""
        return []

    def member(self, node: int) -> str:
        return ":".join([f"{node}={self.hosts[f'm{node}'].name}", *map(str, self.ports[node])])

    def data_dir(self, node: int) -> Path:
        return self.directory / f"masters/{node}"

    def start_master(self, node: int) -> None:
        self.start_member(node, self.ports, "--bootstrap")

    def start_member(self, node: int, members: Iterable[int], *words: str) -> None:
        """Starts a master whose `--peers` are these members."""
        name, peers = f"m{node}", ",".join(map(self.member, members))
        flags = [f"--id={node}", f"--ip={self.hosts[name].ip}", f"--data-dir={self.data_dir(node)}", f"--peers={peers}"]
        self.spawn(name, *self.launcher(name), "regency", "master", *words, *flags, *self.master_flags(node))

    def start_masters(self) -> None:
        for node in self.ports:
            self.start_master(node)

    def start_agent(self, name: str) -> None:
        host, work_dir = self.hosts[name], f"--work-dir={self.directory / name}"
        if name not in self.processes:
            self.stack.callback(self.regency, "stop-tasks", work_dir, "--grace=1s")
        # As in the manual, the default port is left out.
        masters = ",".join(
            self.hosts[f"m{node}"].name + ("" if it.agent == Ports().agent else f":{it.agent}")
            for node, it in self.ports.items()
        )
        flags = [f"--master={masters}", f"--ip={host.ip}", f"--hostname={host.name}", work_dir]
        self.spawn(name, *self.launcher(name), "regency", "agent", *flags, *self.agent_flags(name))

    def spawn(self, name: str, *words: Word) -> None:
        with self.log(name).open("a") as log:
            process = subprocess.Popen(
                list(map(str, words)),
                env=self.environment,
                cwd=self.directory,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        self.processes[name] = process
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)

    def stop(self, name: str, cause: signal.Signals = signal.SIGKILL) -> None:
        process = self.processes[name]
        assert process.poll() is None, f"{name} has ended by itself; see {self.log(name)}"
        process.send_signal(cause)
        process.wait(PATIENCE_SECONDS)

    def log(self, name: str) -> Path:
        return self.directory / f"{name}.log"

    def run(self, *words: Word, status: Optional[int] = 0) -> str:
        """The output of an operator's command, which must end with this status unless that is None."""
        command = list(map(str, words))
        ran = subprocess.run(
            command,
            env=self.environment | self.operator,
            cwd=self.directory,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=2 * PATIENCE_SECONDS,
        )
        line = " ".join(command)
        assert status in (None, ran.returncode), f"`{line}` ended with {ran.returncode}, not {status}:\n{ran.stdout}"
        return ran.stdout

    def regency(self, *words: Word, status: Optional[int] = 0) -> str:
        return self.run("regency", *words, status=status)

    def status(self, *flags: str, status: Optional[int] = 0) -> str:
        return self.regency("status", *flags, status=status)

    def master(self, node: int) -> Client:
        """What this master itself answers: redirections are not followed."""
        return Client(f"{self.hosts[f'm{node}'].ip}:{self.ports[node].http}")

    def leader(self) -> int:
        """The master that leads and serves, as soon as there is one."""
        return await_leader([self.master(node) for node in self.ports])

    def followers(self) -> list[int]:
        leader = self.leader()
        return [node for node in self.ports if node != leader]
