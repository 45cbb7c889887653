"""A checkout of a shop, and the commands that its pipeline runs."""

import json
import os
import subprocess
from pathlib import Path

from harness.http import Json
from harness.local_cluster import LocalCluster
from harness.wait import PATIENCE_SECONDS

PAUSED = 3
HAS_CHANGES = 4

FILES = {
    "application.yaml": "application: shop-${var.stage}\nvariables: {stage: null, tag: null, migration: 'true'}\n",
    "web.yaml": """
id: ${var.stage}/web
cmd: exec sleep 900
cpus: 0.1
instances: 2
env: {TAG: "${var.tag}"}
labels: {REGENCY_MIN_UPTIME_SECONDS: "0", NOTE: "$${var.kept}"}
beforeDeploy: {cmd: "${var.migration}"}
canary: {instances: 1}
""",
    "db.yaml": """
id: ${var.stage}/db
cmd: exec sleep 900
cpus: 0.1
role: ${var.stage}
labels: {REGENCY_MIN_UPTIME_SECONDS: "0"}
container: {type: MESOS, volumes: [{containerPath: data, mode: RW, persistent: {size: 10}}]}
""",
    "billing.yaml": """
id: ${var.stage}.billing
run: {cmd: exec sleep 900, cpus: 0.1, env: {TAG: "${var.tag}"}}
schedules: [{id: leap-day, cron: 0 0 29 2 *}]
""",
}


class Pipeline:
    def __init__(self, program: str, cluster: LocalCluster, directory: Path, stage: str) -> None:
        self.program, self.stage = program, stage
        self.folder = directory / stage
        self.environment = os.environ | {"REGENCY_MASTERS": cluster.addresses()}
        self.folder.mkdir()
        for name, text in FILES.items():
            (self.folder / name).write_text(text)

    def run(self, *words: str, status: int = 0, text: str = "") -> "subprocess.CompletedProcess[str]":
        command = [self.program, *words]
        ran = subprocess.run(
            command, env=self.environment, input=text, capture_output=True, text=True, timeout=3 * PATIENCE_SECONDS
        )
        assert ran.returncode == status, f"{words} ended with {ran.returncode}:\n{ran.stdout}{ran.stderr}"
        return ran

    def read(self, *words: str) -> Json:
        return json.loads(self.run(*words, "--json").stdout)

    def with_folder(self, verb: str, tag: str, *flags: str, status: int = 0) -> "subprocess.CompletedProcess[str]":
        values = [f"--var=stage={self.stage}", f"--var=tag={tag}"]
        return self.run(verb, str(self.folder), *values, "--detailed-exit-status", *flags, status=status)

    def replace(self, name: str, old: str, new: str) -> None:
        file = self.folder / name
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))

    def tags(self) -> dict[str, str]:
        """Of each stored member of its application."""
        _, *members = self.read("export", f"--application=shop-{self.stage}")
        return {it["id"]: it.get("run", it).get("env", {}).get("TAG", "") for it in members}
