"""A cluster whose agents each have a Docker engine, beside a volume plugin that all of them reach."""

import json
import signal
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Optional

from harness.cluster import Cluster, Host, reserve_ports
from harness.docker import Engine
from harness.http import Json
from harness.wait import until
from harness.workspace import running

AGENTS = {"a1": "127.0.0.11", "a2": "127.0.0.12"}
# The image with PostgreSQL and nginx.
IMAGE = "debian"


def docker(engine: Engine, *words: str) -> str:
    command = [f"{engine.dir}/docker", f"--host=unix://{engine.socket}", *words]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


class DockerCluster(Cluster):
    def __init__(self, program: Path, image: str, directory: Path, stack: ExitStack) -> None:
        hosts = {f"m{node}": Host("127.0.0.1", "127.0.0.1") for node in (1, 2, 3)}
        hosts |= {name: Host(ip, ip) for name, ip in AGENTS.items()}
        super().__init__(program, directory, stack, hosts, {node: reserve_ports(stack) for node in (1, 2, 3)})
        directory.chmod(0o755)
        self.storage = directory / "storage"
        self.more_agent_flags: list[str] = []
        self._start_plugin()
        self.engines = {name: stack.enter_context(Engine()) for name in AGENTS}
        for engine in self.engines.values():
            assert engine.flags, "no Docker engine can run here"
            docker(engine, "import", image, IMAGE)
        self.start_masters()
        for name in AGENTS:
            self.start_agent(name)
        self.leader()

    def _start_plugin(self) -> None:
        socket = Path("/run/docker/plugins/rclone.sock")
        for folder in (socket.parent, self.storage):
            folder.mkdir(parents=True)
        folders = [f"--{name}-dir={self.directory / name}" for name in ("base", "cache")]
        command = ["rclone", "serve", "docker", f"--socket-addr={socket}", *folders]
        self.stack.enter_context(running(command, signal.SIGTERM, log=self.log("rclone")))
        until("the plugin listens", socket.exists)

    def agent_flags(self, name: str) -> list[str]:
        flags = [it.removeprefix("--agent-flag=") for it in self.engines[name].flags]
        return [*flags, "--resources=cpus:2;mem:2048;disk:1024;ports:[31000-31099]", *self.more_agent_flags]

    def apply(self, app: Json, *flags: str, status: Optional[int] = 0) -> str:
        (self.directory / "app.json").write_text(json.dumps(app))
        return self.regency("apply", "app.json", *flags, status=status)

    def app(self, name: str) -> Json:
        return self.master(self.leader()).get(f"/v2/apps/{name}")["app"]

    def containers(self, *filters: str) -> list[tuple[str, Json]]:
        """The agent and the output of `docker inspect` for each container that has started, the first one first."""
        found = []
        for name, engine in self.engines.items():
            if ids := docker(engine, "ps", "--all", "--quiet", *(f"--filter={it}" for it in filters)).split():
                found += [(name, it) for it in json.loads(docker(engine, "inspect", *ids))]
        started = [it for it in found if it[1]["State"]["Status"] != "created"]
        return sorted(started, key=lambda it: sortable(it[1]["State"]["StartedAt"]))


def sortable(time: str) -> str:
    """Docker leaves out the zeros at the end of a time."""
    seconds, _, fraction = time.removesuffix("Z").partition(".")
    return f"{seconds}.{fraction:0<9}"
