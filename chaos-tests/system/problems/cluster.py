"""Three masters and two agents with TLS, under the names and ports of the manual."""

import os
import re
import shutil
import ssl
import subprocess
from contextlib import ExitStack
from http.client import HTTPSConnection
from pathlib import Path
from typing import Optional, Union

from wait import eventually

CHECKOUT = Path(__file__).resolve().parents[3]
MASTERS = (1, 2, 3)
ADDRESSES = {"m1": "127.0.0.11", "m2": "127.0.0.12", "m3": "127.0.0.13", "a1": "127.0.0.21", "a2": "127.0.0.22"}
# The master whose wall clock can be shifted.
SHIFTED = 1

Word = Union[str, Path]


class Cluster:
    def __init__(self, program: Path, tools: Path, directory: Path, stack: ExitStack) -> None:
        self.program, self.tools, self.directory, self.stack = program, tools, directory, stack
        self.pki = directory / "pki"
        self.docker = directory / "docker"
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.environment = {
            "PATH": f"{directory}/bin:{os.environ['PATH']}",
            "DOCKER_HOST": f"unix://{self.docker}/docker.sock",
        }
        self.operator = self.environment | {
            "REGENCY_MASTERS": ",".join(f"m{node}.example:5050" for node in MASTERS),
            "REGENCY_TLS_CA": f"{self.pki}/ca.pem",
            "REGENCY_TLS_CERT": f"{self.pki}/client-admin.pem",
            "REGENCY_TLS_KEY": f"{self.pki}/client-admin.key",
        }

    def start(self) -> None:
        self.prepare_machine()
        self.regency("tls", "ca", "--cluster", "problems", "--dir", self.pki)
        for client in ("admin", "prometheus"):
            self.regency("tls", "cert", "--dir", self.pki, "--client", client)
        for name in ADDRESSES:
            self.certify(name)
        self.start_docker()
        self.stack.callback(self.run, CHECKOUT / ".ci/docker", "--end", self.docker)
        self.shift_clock("+0")
        for node in MASTERS:
            self.start_master(node)
        for name in ("a1", "a2"):
            self.stack.callback(self.stop_tasks, name)
            self.start_agent(name)
        eventually(self.is_healthy)

    def prepare_machine(self) -> None:
        links = self.run("ip", "-oneline", "link").splitlines()
        assert not any(re.search(r"\bUP\b", link) for link in links), "not in a new namespace; use `run`"
        self.run("ip", "link", "set", "lo", "up")
        hosts = self.directory / "hosts"
        hosts.write_text("127.0.0.1 localhost\n" + "".join(f"{ip} {name}.example\n" for name, ip in ADDRESSES.items()))
        self.run("mount", "--bind", hosts, "/etc/hosts")
        # What others write to the machine's disk would raise alerts about the masters' disks.
        (self.directory / "masters").mkdir()
        self.run("mount", "-t", "tmpfs", "-o", "size=64G", "masters", self.directory / "masters")
        self.stack.callback(self.run, "umount", self.directory / "masters")
        # libfaketime leaves files there.
        self.run("mount", "-t", "tmpfs", "shm", "/dev/shm")
        self.run("cc", "-shared", "-fPIC", "-o", "syscall.so", Path(__file__).with_name("syscall.c").resolve(), "-ldl")
        programs = self.directory / "bin"
        programs.mkdir()
        (programs / "regency").symlink_to(self.program)
        (programs / "docker").symlink_to(self.docker / "docker")
        libraries = next(self.tools.glob("usr/lib/*-linux-gnu"))
        (programs / "nc").write_text(f'#!/bin/sh\nLD_LIBRARY_PATH={libraries} exec {self.tools}/bin/nc.openbsd "$@"\n')
        (programs / "nc").chmod(0o755)

    def run(self, *words: Word, status: Optional[int] = 0) -> str:
        """The output of an operator's command, which must end with this status unless that is None."""
        ran = subprocess.run(
            words,
            env=self.operator,
            cwd=self.directory,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=120,
        )
        command = " ".join(map(str, words))
        assert status in (None, ran.returncode), f"`{command}` ended with {ran.returncode}, not {status}:\n{ran.stdout}"
        return ran.stdout

    def regency(self, *words: Word, status: Optional[int] = 0) -> str:
        return self.run("regency", *words, status=status)

    def spawn(self, name: str, *words: Word, **variables: str) -> None:
        with self.log(name).open("a") as log:
            process = subprocess.Popen(
                words,
                env=self.environment | variables,
                cwd=self.directory,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        self.processes[name] = process
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)

    def log(self, name: str) -> Path:
        return self.directory / f"{name}.log"

    def certify(self, name: str, *flags: str) -> None:
        kind, identity = ("master", name[1:]) if name.startswith("m") else ("agent", name)
        hosts = [f"--host={name}.example", f"--host={ADDRESSES[name]}"]
        self.regency("tls", "cert", "--dir", self.pki, f"--{kind}", identity, *hosts, *flags)
        self.install(f"{kind}-{identity}", name)

    def install(self, made: str, name: str) -> None:
        """Copies a certificate and its key from where the CA is over the files of a process."""
        for suffix in ("pem", "key"):
            shutil.copy(self.pki / f"{made}.{suffix}", self.directory / f"{name}.{suffix}")

    def listener(self, name: str) -> list[str]:
        return [f"--ip={ADDRESSES[name]}", f"--tls-cert={name}.pem", f"--tls-key={name}.key", "--tls-ca=pki/ca.pem"]

    def start_master(self, node: int) -> None:
        peers = ",".join(f"{it}=m{it}.example:5060:5050:5061" for it in MASTERS)
        faketime = next(self.tools.glob("usr/lib/*/faketime/libfaketimeMT.so.1"))
        clock = {
            "LD_PRELOAD": f"{self.directory}/syscall.so {faketime}",
            "FAKETIME_TIMESTAMP_FILE": str(self.directory / "clock"),
            "FAKETIME_CACHE_DURATION": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "NO_FAKE_STAT": "1",
        }
        flags = [f"--id={node}", "--bootstrap", f"--data-dir=masters/{node}", f"--peers={peers}"]
        name = f"m{node}"
        self.spawn(name, "regency", "master", *flags, *self.listener(name), **(clock if node == SHIFTED else {}))

    def start_agent(self, name: str) -> None:
        flags = [
            "--master=" + ",".join(f"m{node}.example" for node in MASTERS),
            f"--hostname={name}.example",
            f"--work-dir={self.directory / name}",
            "--resources=cpus:2;mem:1024;disk:1024",
            "--isolation=process",
        ]
        if name == "a2":
            flags += ["--containerizers=docker,mesos", f"--docker-socket={self.docker}/docker.sock"]
        self.spawn(name, "regency", "agent", *flags, *self.listener(name))

    def stop_tasks(self, name: str) -> None:
        self.regency("stop-tasks", "--work-dir", self.directory / name, "--grace", "1s")

    def start_docker(self) -> None:
        self.run(CHECKOUT / ".ci/docker", self.docker)

    def shift_clock(self, offset: str) -> None:
        (self.directory / "clock.new").write_text(offset + "\n")
        (self.directory / "clock.new").replace(self.directory / "clock")

    def status(self, *flags: str, status: Optional[int] = 0) -> str:
        return self.regency("status", *flags, status=status)

    def is_healthy(self) -> None:
        status = self.status()
        assert re.search(r"^ *cluster +healthy *$", status, re.M), status
        assert re.search(r"^ *agents +2 attached *$", status, re.M), status

    def leader(self) -> int:
        status = self.status(status=None)
        found = re.search(r"^ *leader +master (\d)", status, re.M)
        assert found, status
        return int(found[1])

    def followers(self) -> list[int]:
        leader = self.leader()
        return [node for node in MASTERS if node != leader]

    def page(self, node: int, path: str) -> str:
        """What this master itself answers: redirections are not followed."""
        context = ssl.create_default_context(cafile=self.pki / "ca.pem")
        context.load_cert_chain(self.pki / "client-admin.pem", self.pki / "client-admin.key")
        connection = HTTPSConnection(f"m{node}.example", 5050, context=context, timeout=30)
        try:
            connection.request("GET", path)
            answer = connection.getresponse()
            assert answer.status == 200, f"master {node} answers {path} with {answer.status}"
            return answer.read().decode()
        finally:
            connection.close()
