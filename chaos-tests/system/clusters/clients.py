"""The commands and Marathon's Python client, which know only the masters of east."""

import os
import re
from pathlib import Path

from api import WEST, app, job
from harness import CHECKOUT
from harness.wait import eventually
from peer_cluster import PeerCluster, password


def expect(output: str, *patterns: str) -> None:
    for pattern in patterns:
        assert re.search(pattern, output, re.M), f"no {pattern!r} in:\n{output}"


def app_ids(cluster: PeerCluster) -> set[str]:
    return {it["id"] for it in cluster.client().get("/v2/apps")["apps"]}


def check_marathon(east: PeerCluster, west: PeerCluster) -> None:
    python = ["env", f"PYTHON={os.environ['MARATHON_ENVIRONMENT']}/bin/python", CHECKOUT / "chaos-tests/support/python"]
    script = Path(__file__).with_name("marathon_client.py")
    east.run(*python, script, f"https://{east.addresses[1]}{WEST}", east.pki / "ca.pem", password("admin"))
    expect(west.regency("audit"), "east:admin .*/python")


def check_workflow(east: PeerCluster) -> None:
    """Outputs go from west to east and back."""
    steps = [
        job("count", 'echo ROWS=12 > "$REGENCY_OUTPUT"', "west"),
        job("double", 'echo TWICE=$((2 * ROWS)) > "$REGENCY_OUTPUT"', dependencies=["count"]),
        job("report", 'echo "$ROWS and $TWICE"; echo out of paper >&2; exit 3', "west", dependencies=["double"]),
    ]
    east.write("jobs.json", steps)
    east.regency("job", "apply", "jobs.json")
    expect(east.regency("job", "run", "count", status=3), "12 and 24")
    expect(east.regency("job", "logs", "report"), "12 and 24")
    expect(east.regency("job", "status", "report", "latest"), "west", "failed", "out of paper")
    expect(east.regency("job", "history", "count"), "succeeded")


def check_stop(east: PeerCluster, west: PeerCluster) -> None:
    east.client().start(job("long", "echo at work; exec sleep 600", "west"))
    eventually(lambda: expect(east.regency("job", "logs", "long"), "at work"))
    east.regency("job", "stop", "long")
    [attempt] = east.client().await_run("long", "stopped")["attempts"]
    [task] = west.client().get(f"/tasks?task_id={attempt['taskId']}")["tasks"]
    assert task["state"] == "TASK_KILLED", task


def check_apps(east: PeerCluster, west: PeerCluster) -> None:
    east.write("web.json", app("/web"))
    east.regency("service", "apply", "web.json", "--cluster", "east,west")
    assert app_ids(east) == app_ids(west) == {"/web"}
    east.write("broken.json", app("/broken") | {"beforeDeploy": {"cmd": "exit 1"}})
    east.regency("service", "apply", "broken.json", "--cluster", "east,west", status=1)
    assert "/broken" in app_ids(east) - app_ids(west)

    expect(east.regency("cluster", "list"), f"east .*{east.addresses[1]}", f"west .*{west.addresses[1]}")
    expect(east.regency("service", "list", "--cluster", "all"), "east", "west", "/broken")
    listed = east.regency("service", "list", "--cluster", "west")
    assert "/web" in listed and "/broken" not in listed, listed
    expect(east.regency("service", "list", "--cluster", "north", status=1), "known ones are east, west")
    east.client().call("DELETE", "/v2/apps/web")


def check_silent_peer(east: PeerCluster, west: PeerCluster) -> None:
    admin = east.client()
    admin.start(job("cut-off", "case $MESOS_SANDBOX in */west/a1/*) exec sleep 600; esac", "west", "east"))
    assert admin.await_run("cut-off", "running")["cluster"] == "west"
    west.stop("m1")
    admin.await_run("cut-off", "unknown")
    expect(east.regency("cluster", "list", status=None), "west .*unreachable")
    expect(east.regency("service", "list", "--cluster", "all", status=1), "/broken", "unreachable")
    east.write("late.json", app("/late"))
    expect(east.regency("service", "apply", "late.json", "--cluster", "east,west", status=1), "unreachable")
    assert "/late" not in app_ids(east)

    east.regency("job", "give-up", "cut-off", "--yes")
    assert "cluster" not in admin.await_run("cut-off", "succeeded")
    west.start_master(1)

    def is_guest_stopped() -> None:
        jobs = west.client().get("/regency/jobs")["jobs"]
        assert [it["latestState"] for it in jobs if "cut-off" in it["id"]] == ["stopped"], jobs

    eventually(is_guest_stopped)


def check(east: PeerCluster, west: PeerCluster) -> None:
    check_marathon(east, west)
    check_workflow(east)
    check_stop(east, west)
    check_apps(east, west)
    check_silent_peer(east, west)
