"""`/openapi.json` against a cluster: a generated client deploys an app, and schemathesis checks every response.

usage: chaos-tests/clients/run openapi BINARY [EXAMPLES]

EXAMPLES is the number of random requests for each operation. From 50 on, boundary values are tried too.
"""

from __future__ import annotations

import json
import os
import random
import ssl
import subprocess
import sys
from pathlib import Path
from typing import Any

import requests
import schemathesis
from examples import replay
from harness.local_cluster import LocalCluster
from harness.wait import until

CHECKS = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance"


def deploy_with_generated_client(cluster: LocalCluster, url: str, token: str) -> None:
    generate = ["openapi-python-client", "generate", "--path=openapi.json", "--meta=none", "--fail-on-warning"]
    # It has no reader for the stream of `exec`.
    config = {"content_type_overrides": {"application/recordio": "application/octet-stream"}, "post_hooks": []}
    Path(cluster.dir, "generator.json").write_text(json.dumps(config))
    subprocess.run([*generate, "--config=generator.json", "--output-path=generated"], cwd=cluster.dir, check=True)
    sys.path.append(cluster.dir)
    from generated import AuthenticatedClient
    from generated.api.apps import create_app, get_app, patch_app
    from generated.models import AppInput

    trust = ssl.create_default_context(cafile=cluster.tls_file("ca.pem"))
    client = AuthenticatedClient(url, token=token, verify_ssl=trust, raise_on_unexpected_status=True)
    app = AppInput(id="/shop/web", cmd="exec sleep 1000", cpus=0.1, mem=32)
    assert create_app.sync(client=client, body=app).id == "/shop/web"
    assert patch_app.sync("shop/web", client=client, body=AppInput(instances=2), force=True).deployment_id

    def app_status() -> object:
        return get_app.sync("shop/web", client=client).app

    until("two tasks run", lambda: app_status().tasks_running >= 2, details=app_status)
    status = app_status()
    assert (status.cpus, [task.state for task in status.tasks]) == (0.1, ["TASK_RUNNING"] * 2), status


def populate(cluster: LocalCluster, url: str, session: requests.Session) -> dict[str, str]:
    """Makes one thing of each kind, and returns their names by path parameter. These responses are checked too."""
    schema = schemathesis.openapi.from_path(Path(cluster.dir, "openapi.json"))
    names = {"app": "shop/web", "group": "shop", "job": "report", "run": "latest", "schedule": "daily", "name": "one"}

    def call(line: str, body: object = None, **other: str) -> dict[str, Any]:
        method, path = line.split()
        response = session.request(method, url + path.format(**{**names, **other}), json=body)
        assert response.ok, f"{line}: {response.text}"
        schema[path.partition("?")[0]][method].validate_response(response)
        return response.json()

    run = {"cmd": "exit 1", "cpus": 0.1, "env": {"A": {"secret": "one"}}}
    call("PUT /regency/secrets/{name}", {"data": "AQ=="})
    call("PUT /regency/pools/{name}", {"guarantee": {"cpus": 1}})
    call("PUT /regency/agent-groups/{name}", {"resources": "cpus:1;mem:64", "max": 1})
    call("POST /regency/tokens", {"principal": "ci", "ttl_seconds": 3600})
    call("POST /v1/jobs", {"id": "report", "run": run})
    call("POST /v1/jobs", {"id": "image", "run": {"docker": {"image": "none"}}, "dependencies": ["report"]})
    call("POST /v1/jobs/{job}/schedules", {"id": "daily", "cron": "0 3 * * *"})
    call("POST /regency/jobs/{job}/pause")
    call("POST /regency/jobs/{job}/backfill", {"from": "2024-03-01", "to": "2024-03-01"})
    call("POST /v1/jobs/{job}/runs")
    call("POST /regency/jobs/{job}/runs", {})
    call("PUT /regency/jobs?dryRun=true&plan=true", [{"id": "report", "run": {**run, "mem": 64}}])
    autoscaled = {**run, "autoscale": {"max": 2, "cpuPercent": 50}}
    names["id"] = call("PUT /v2/apps/{app}", autoscaled, app="b")["deploymentId"]
    call("PUT /v2/apps/{app}?dryRun=true&plan=true&force=true", {"cpus": 99})
    assert "needs dryRun=true" in session.put(f"{url}/v2/apps/b?plan=true&force=true", json={"cpus": 99}).text
    call("GET /regency/usage")
    call("GET /regency/autoscale/{app}", app="b")
    call("GET /regency/explain?framework=marathon")
    call("GET /v2/queue?embed=lastUnusedOffers")
    call("GET /v1/jobs?embed=activeRuns,schedules,history,historySummary")
    task = call("GET /v2/apps?embed=failures&embed=condition&embed=readiness&embed=taskStats")["apps"][1]["tasks"][0]
    return {**names, "task": task["id"], "version": task["version"], "agent_id": task["slaveId"]}


def main() -> None:
    examples = int(sys.argv[2]) if len(sys.argv) > 2 else 3
    with LocalCluster(sys.argv[1], "--tls", "--masters=1", "--agents=1", "--timing=wan") as cluster:
        master, token = cluster.leader(), Path(cluster.tls_file("admin.token")).read_text().strip()
        url, session = f"https://{master['http']}", requests.Session()
        session.trust_env, session.verify = False, cluster.tls_file("ca.pem")
        session.headers["Authorization"] = f"Bearer {token}"
        Path(cluster.dir, "openapi.json").write_bytes(session.get(f"{url}/openapi.json").content)
        replay(url, session)
        print("ok: the examples work", flush=True)
        deploy_with_generated_client(cluster, url, token)
        print("ok: a generated client deploys an app", flush=True)

        existing = {**populate(cluster, url, session), "raft": cluster.status(master)["members"][0]["raft"]}
        # No random command may run, and no random address may be fetched.
        call = {"type": "DEACTIVATE_AGENT", "deactivate_agent": {"agent_id": {"value": existing["agent_id"]}}}
        session.post(f"{url}/api/v1", json=call).raise_for_status()
        hooks = {"SCHEMATHESIS_HOOKS": str(Path(__file__).with_name("hooks.py")), "EXISTING": json.dumps(existing)}
        command = [
            *("schemathesis", "run", "openapi.json", f"--url={url}", f"--tls-verify={session.verify}"),
            *(f"--header=Authorization: Bearer {token}", f"--checks={CHECKS}", f"--max-examples={examples}"),
            *("--suppress-health-check=all", "--warnings=off", "--no-shrink", "--request-timeout=60"),
            f"--seed={os.environ.get('REGENCY_SEED', random.getrandbits(32))}",
            f"--phases={'coverage,fuzzing' if examples >= 50 else 'fuzzing'}",
            # It never ends.
            "--exclude-path=/v2/events",
        ]
        # Reads come first, while all things exist.
        for methods in ("--include-method=GET", "--exclude-method=GET"):
            subprocess.run([*command, methods], cwd=cluster.dir, env={**os.environ, **hooks}, check=True)


main()
