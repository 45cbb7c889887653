"""The command line of an operator of a cluster with TLS and ACLs."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import Any

from harness.local_cluster import LocalCluster
from harness.wait import PATIENCE_SECONDS, until


class Shell:
    """Runs lines of sh in which `regency` acts as the administrator, and asks a follower first."""

    def __init__(self, binary: str, cluster: LocalCluster, directory: Path) -> None:
        self.cluster, self.dir = cluster, directory
        (directory / "regency").symlink_to(Path(binary).resolve())
        self.env = {
            **os.environ,
            "PATH": f"{directory}:{os.environ['PATH']}",
            "REGENCY_MASTERS": ",".join(it["http"] for it in [*cluster.followers(), cluster.leader()]),
            "REGENCY_TLS_CA": cluster.tls_file("ca.pem"),
            "REGENCY_TOKEN_FILE": cluster.tls_file("admin.token"),
        }

    def run(self, line: str, text: str = "") -> subprocess.CompletedProcess[str]:
        options = {"cwd": self.dir, "env": self.env, "timeout": 2 * PATIENCE_SECONDS}
        return subprocess.run(line, shell=True, input=text, text=True, capture_output=True, **options)

    def ok(self, line: str, text: str = "") -> str:
        result = self.run(line, text)
        assert result.returncode == 0, result
        return result.stdout

    def json(self, line: str) -> dict[str, Any]:
        return json.loads(self.ok(f"{line} --json"))

    def fails(self, line: str, message: str, text: str = "") -> None:
        result = self.run(line, text)
        assert result.returncode != 0 and message in result.stdout + result.stderr, result

    def start(self, line: str) -> subprocess.Popen[bytes]:
        return subprocess.Popen(f"exec {line}", shell=True, cwd=self.dir, env=self.env, stdin=subprocess.PIPE)

    def until_prints(self, line: str, text: str, interval: float = 1) -> None:
        until(f"`{line}` prints '{text}'", lambda: text in self.run(line).stdout, interval=interval)

    def read(self, name: str) -> str:
        """A file that a started command may not have made yet."""
        file = self.dir / name
        return file.read_text() if file.exists() else ""

    def until_has(self, name: str, text: str) -> None:
        until(f"{name} has '{text}'", lambda: text in self.read(name), details=lambda: self.read(name))

    def await_tokens(self) -> None:
        """A follower waits only a second for a token that it lacks. Its list of tokens waits for all earlier writes."""
        for master in self.cluster.masters:
            self.cluster.get(master, "/regency/tokens")

    def allow(self, principal: str, *lists: str) -> None:
        """Gives a principal the administrator's entry in these ACLs, and waits until all masters have the file."""

        def digests() -> set[str]:
            return {self.cluster.get(it, "/regency/status")["security"]["acls_digest"] for it in self.cluster.masters}

        path, before = Path(self.cluster.tls_file("acls.json")), digests()
        acls = json.loads(path.read_text())
        for name in lists:
            acls[name][0]["principals"]["values"].append(principal)
        path.write_text(json.dumps(acls))
        until("the ACLs are loaded", lambda: not digests() & before)
