"""A cluster that `regency local` starts. Tests that choose the flags or the network of each process use `Cluster`."""

import json
import os
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
from functools import cached_property
from pathlib import Path
from typing import Optional

from harness.http import Client, Json, tls_context
from harness.status import await_leader, status_of
from harness.wait import PATIENCE_SECONDS, until

# Of each master's log, when a test fails.
LOG_END_LINES = 60


def has_ended(pid: int) -> bool:
    """Whether a process has let go of its ports and files.

    A killed one is shown as a zombie as soon as its first thread is dead; the others may still hold them.
    """
    try:
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
        return state == "X" or (state == "Z" and len(os.listdir(f"/proc/{pid}/task")) <= 1)
    except OSError:
        return True


def log_end(process: Json) -> str:
    return "\n".join(Path(process["log"]).read_text().splitlines()[-LOG_END_LINES:])


class LocalCluster:
    """Ends with the `with` block. It takes free ports, or those from $PORT_BASE on.

    Without flags it has three masters and two agents; a test without a failover passes `--masters=1`. `masters` and
    `agents` are those of `regency local --json`, without killed masters.
    """

    def __init__(self, program: str, *flags: str, **variables: str) -> None:
        self._program = program
        self._flags = flags
        self._variables = variables
        # By their logs.
        self._restarted: dict[str, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> "LocalCluster":
        command = [self._program, "local", "--json", "--no-demo", "--no-restart"]
        command += [f"--port-base={os.environ.get('PORT_BASE', 0)}", *self._flags]
        self._local = subprocess.Popen(command, stdout=subprocess.PIPE, env=os.environ | self._variables)
        line = self._local.stdout.readline()
        if not line:
            raise RuntimeError("the cluster did not start")
        ready = json.loads(line)
        self.masters: list[Json] = ready["masters"]
        self.agents: list[Json] = ready["agents"]
        self.dir: str = ready["dir"]
        return self

    def __exit__(self, error_type: Optional[type], *_: object) -> None:
        try:
            if error_type:
                self._print_logs()
        finally:
            for process in self._restarted.values():
                process.kill()
                process.wait()
            self._local.send_signal(signal.SIGINT)
            self._local.communicate()

    def _print_logs(self) -> None:
        """Also keeps a copy of them, because they are removed with the cluster."""
        kept = tempfile.mkdtemp(prefix="regency-logs-")
        for log in Path(self.dir).glob("*.log"):
            shutil.copy(log, kept)
        print(f"-- the logs are kept in {kept}", file=sys.stderr)
        for it in self.masters:
            print(f"-- master {it['id']} says {self.status(it)}; its log ends:\n{log_end(it)}", file=sys.stderr)

    def tls_file(self, name: str) -> str:
        """A file that `--tls` made."""
        return os.path.join(self.dir, "tls", name)

    def credential(self) -> tuple[str, str]:
        """Principal and secret of the administrator that `--tls` made."""
        credential = json.loads(Path(self.tls_file("admin.credential")).read_text())
        return credential["principal"], credential["secret"]

    @cached_property
    def _context(self) -> Optional[ssl.SSLContext]:
        if "--tls" not in self._flags:
            return None
        return tls_context(Path(self.tls_file("ca.pem")), Path(self.tls_file("client-admin")))

    def client(self, master: Json, timeout: float = PATIENCE_SECONDS) -> Client:
        """With `--tls`, that of the administrator."""
        return Client(master["http"], self._context, timeout=timeout, redirects_max=3)

    def get(self, master: Json, path: str) -> Json:
        return self.client(master).get(path)

    def status(self, master: Json) -> Optional[Json]:
        return status_of(self.client(master, timeout=1))

    def leader(self) -> Json:
        """The master that leads and serves, as soon as there is one."""
        node = await_leader([self.client(it, timeout=1) for it in self.masters])
        return next(it for it in self.masters if it["id"] == node)

    def followers(self) -> list[Json]:
        leader = self.leader()
        return [it for it in self.masters if it["id"] != leader["id"]]

    def await_redirects(self) -> None:
        """Until no master names a killed one as the leader.

        Sent to such a one, a driver that was given an address tries that for a day, with Mesos as here.
        """
        alive = {it["http"] for it in self.masters}

        def statuses() -> list[Optional[Json]]:
            return [self.status(it) for it in self.masters]

        def is_known() -> bool:
            return all(it and it["leader"] and it["leader"]["http"] in alive for it in statuses())

        until("each master names a live leader", is_known, details=statuses)

    def addresses(self) -> str:
        return ",".join(it["http"] for it in self.masters)

    def zk_url(self) -> str:
        """What a framework was given when the leader was to be found in ZooKeeper. It needs `--zk-facade`."""
        return f"zk://{','.join(it['zk'] for it in self.masters)}/mesos"

    def pid(self, process: Json) -> int:
        """Of a master or an agent, which may have been started again."""
        restarted = self._restarted.get(process["log"])
        return restarted.pid if restarted else process["pid"]

    def _kill(self, process: Json) -> None:
        pid = self.pid(process)
        os.kill(pid, signal.SIGKILL)
        if restarted := self._restarted.pop(process["log"], None):
            restarted.wait()
        else:
            until(f"process {pid} has ended", lambda: has_ended(pid), interval=0.01)

    def _start(self, process: Json) -> "subprocess.Popen[bytes]":
        with open(process["log"], "ab") as log:
            self._restarted[process["log"]] = subprocess.Popen(process["argv"], stdout=log, stderr=log)
        return self._restarted[process["log"]]

    def kill(self, master: Json) -> None:
        """kill -9."""
        self._kill(master)
        self.masters = [it for it in self.masters if it["id"] != master["id"]]

    def restart(self, master: Json) -> None:
        """Starts a killed master again, and waits until it follows."""
        process = self._start(master)

        def details() -> str:
            return f"exit status {process.poll()}, it says {self.status(master)}; its log ends:\n{log_end(master)}"

        def follows() -> bool:
            assert process.poll() is None, f"master {master['id']} has ended: {details()}"
            status = self.status(master)
            committed = status and status["committed_index"]
            return bool(committed and status["leader"] and status["applied_index"] >= committed)

        until(f"master {master['id']} is back", follows, details=details)
        self.masters = sorted([*self.masters, master], key=lambda it: it["id"])

    def restart_agent(self, agent: Json) -> None:
        """kill -9 of an agent, which is started again at once."""
        self._kill(agent)
        self._start(agent)

    def hand_over(self, master: Json) -> None:
        """Lets a leader hand its leadership to another master."""
        command = [self._program, "members", "transfer-leader", "--masters", master["http"]]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
