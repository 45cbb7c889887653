"""A client of one master, and the jobs that the cases submit."""

import os
import pwd

from harness.http import Client, Json
from harness.wait import eventually

USER = pwd.getpwuid(os.geteuid()).pw_name
WEST = "/clusters/west"


def job(name: str, command: str, *clusters: str, **fields: object) -> Json:
    """Each of its tasks takes one cpu."""
    run = {"cmd": command, "cpus": 1, "mem": 32, "user": USER}
    return {"id": name, "run": run | ({"clusters": clusters} if clusters else {}), **fields}


def app(name: str, command: str = "exec sleep 600") -> Json:
    return {"id": name, "cmd": command, "cpus": 0.1, "mem": 32, "user": USER, "portDefinitions": []}


class JobClient(Client):
    def start(self, definition: Json) -> None:
        self.call("POST", "/regency/runs", definition)

    def has_run(self, name: str, state: str, reason: str = "") -> Json:
        run = self.get(f"/regency/jobs/{name}/runs/latest")
        assert run["state"] == state and reason in (run.get("reason") or ""), f"not {state} {reason}: {run}"
        return run

    def await_run(self, name: str, state: str, reason: str = "") -> Json:
        return eventually(lambda: self.has_run(name, state, reason))

    def has_successes(self, name: str, count: int) -> None:
        [summary] = (it for it in self.get("/regency/jobs")["jobs"] if it["id"] == name)
        assert (summary["succeededRuns"], summary["unfinishedRuns"]) == (count, 0), summary

    def clusters(self) -> dict[str, Json]:
        return {it["name"]: it for it in self.get("/regency/clusters")["clusters"]}
