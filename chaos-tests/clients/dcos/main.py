"""The command line of DC/OS, with only a cluster URL and a token; and the rules of routes behind its prefixes."""

import json
import os
import re
import subprocess
import sys
from dataclasses import replace
from itertools import product
from pathlib import Path

from harness.http import Client, Json, tls_context
from harness.local_cluster import LocalCluster
from harness.wait import until
from harness.workspace import workspace

PREFIXES = ["/service/marathon", "/service/metronome", "/mesos", "//mesos//service/marathon/"]
# Those that /openapi.json leaves out.
MESOS_PATHS = ["/master/state.json", "/api/v1", "/api/v1/scheduler", "/teardown", "/flags", "/metrics"]


def issue_token(cluster: LocalCluster, principal: str) -> str:
    body = {"principal": principal, "ttl_seconds": 3600}
    return cluster.client(cluster.leader()).call("POST", "/regency/tokens", body)["token"]


def the_command_line_lists_apps_tasks_and_jobs(cluster: LocalCluster, directory: Path) -> None:
    environment = os.environ | {"DCOS_DIR": str(directory), "DCOS_SSL_VERIFY": cluster.tls_file("ca.pem")}

    def dcos(*words: str, status: int = 0) -> str:
        ran = subprocess.run(["dcos", *words], env=environment, cwd=directory, capture_output=True, text=True)
        assert ran.returncode == status, ran
        return ran.stdout if status == 0 else ran.stderr

    def ids(*words: str) -> list[str]:
        return [it["id"] for it in json.loads(dcos(*words, "--json"))]

    environment["DCOS_URL"] = f"https://{cluster.followers()[0]['http']}"
    refusal = dcos("marathon", "app", "list", status=1)
    assert "401" in refusal, refusal
    environment["DCOS_ACS_TOKEN"] = issue_token(cluster, cluster.credential()[0])
    definitions: dict[str, Json] = {
        "app.json": {"id": "/web", "cmd": "exec sleep 600", "cpus": 0.1, "maintainer": "nobody"},
        "job.json": {"id": "report", "run": {"cmd": "true", "cpus": 0.1, "mem": 32, "disk": 0}},
    }
    for name, definition in definitions.items():
        (directory / name).write_text(json.dumps(definition))
    dcos("marathon", "app", "add", "app.json")
    dcos("job", "add", "job.json")
    [task] = until("the app has a task", lambda: ids("marathon", "task", "list"))
    for master in cluster.masters:
        environment["DCOS_URL"] = f"https://{master['http']}"
        assert ids("marathon", "app", "list") == ["/web"] and "/web" in dcos("marathon", "app", "list")
        assert ids("job", "list") == ["report"] and "report" in dcos("job", "list")
        until("Mesos lists the task", lambda: ids("task") == [task])
        assert task in dcos("task")


def a_prefix_opens_no_route(cluster: LocalCluster) -> None:
    leader = cluster.leader()
    paths = [re.sub(r"\{.*?\}", "absent", it) for it in cluster.get(leader, "/openapi.json")["paths"]]
    anonymous = Client(leader["http"], tls_context(Path(cluster.tls_file("ca.pem"))))
    stranger = replace(anonymous, headers={"Authorization": f"token={issue_token(cluster, 'stranger')}"})
    statuses = set()
    # Refused logins are limited in their rate.
    routes = list(product(("GET", "POST", "DELETE"), (it for it in paths + MESOS_PATHS if "login" not in it)))
    for caller in (anonymous, stranger):
        with caller.session() as client:
            for number, (method, path) in enumerate(routes):
                expected = client.send(method, path).status
                statuses.add(expected)
                prefix = PREFIXES[number % len(PREFIXES)]
                assert client.send(method, prefix + path).status == expected, (method, prefix, path)
    assert {200, 401, 403} <= statuses, statuses


def main(program: str) -> None:
    with workspace("dcos") as (directory, _), LocalCluster(program, "--tls", "--timing=wan") as cluster:
        the_command_line_lists_apps_tasks_and_jobs(cluster, directory)
        print("ok  the command line lists apps, tasks and jobs")
        a_prefix_opens_no_route(cluster)
        print("ok  a prefix opens no route")


if __name__ == "__main__":
    main(*sys.argv[1:])
