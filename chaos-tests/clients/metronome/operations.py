"""Every call of the Python client. Each scenario goes on from the one before."""

from __future__ import annotations

import unittest
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

from google.protobuf.json_format import MessageToDict, ParseDict
from harness.local_cluster import LocalCluster
from harness.wait import PATIENCE_SECONDS, until
from metronome import MetronomeClient, MetronomeHttpError, NotFoundError
from metronome.models import JobRun, JobSpec, ScheduleSpec

SMALL = {"cpus": 0.1, "mem": 32, "disk": 0}

raises = unittest.TestCase().assertRaises


class Scene:
    def __init__(self, cluster: LocalCluster) -> None:
        cluster.leader()
        self.cluster = cluster
        self.dir = Path(cluster.dir)
        # The first server forwards each call to the leader.
        masters = [*cluster.followers(), cluster.leader()]
        self.client = MetronomeClient([f"http://{it['http']}" for it in masters], timeout=PATIENCE_SECONDS)

    def http(self, method: str, path: str, body: object = None) -> dict[str, Any]:
        """A request that the client has no call for."""
        return self.cluster.client(self.cluster.leader()).call(method, path, body)

    def definition(self, job: str) -> dict[str, Any]:
        return self.http("GET", f"/regency/jobs/{job}")["definition"]

    def await_status(self, run: JobRun, status: int) -> JobRun:
        until(
            f"{run.jobId} is {JobRun.Status.Name(status)}",
            lambda: self.client.get_run(run.jobId, run.id).status == status,
        )
        return self.client.get_run(run.jobId, run.id)


def job(name: str, **run: object) -> JobSpec:
    return ParseDict({"id": name, "run": {**SMALL, **run}}, JobSpec())


def instant(text: str) -> datetime:
    return datetime.strptime(text, "%Y-%m-%dT%H:%M:%S.%f%z")


def refused(status: int, call: Callable[..., object], *arguments: object) -> MetronomeHttpError:
    with raises(NotFoundError if status == 404 else MetronomeHttpError) as caught:
        call(*arguments)
    assert caught.exception.status_code == status, caught.exception
    return caught.exception


def ping(scene: Scene) -> None:
    """ping"""
    assert scene.client.ping() == "pong"


def definitions(scene: Scene) -> None:
    """a job with every field of the client is created, read, listed, updated and deleted"""
    client = scene.client
    assert client.list_jobs() == []
    full = job(
        "prod.full",
        cmd="./report.sh",
        disk=16,
        user="nobody",
        env={"MODE": "full"},
        placement={
            "constraints": [
                {"attribute": "rack", "operator": "EQ", "value": "a"},
                {"attribute": "zone", "operator": "LIKE", "value": "west-.*"},
                {"attribute": "hostname", "operator": "UNLIKE", "value": "db.*"},
            ]
        },
        artifacts=[{"uri": "file:///srv/report.tar", "extract": True, "executable": True, "cache": True}],
        maxLaunchDelay=60,
        docker={"image": "report:1"},
        volumes=[{"containerPath": "/data", "hostPath": "/srv/data", "mode": "RO"}],
        restart={"policy": "ON_FAILURE", "activeDeadlineSeconds": 120},
    )
    full.description = "every field"
    full.labels["team"] = "data"
    created = client.create_job(full)
    assert created == full, created
    assert client.get_job(full.id) == full
    assert client.get_job(full.id, active_runs=True, schedules=True, history_summary=True) == full
    assert client.list_jobs() == [full]
    assert client.list_jobs(active_runs=True, schedules=True, history=True, history_summary=True) == [full]

    full.run.ClearField("cmd")
    full.run.args.extend(["report", "--all"])
    full.run.mem = 64
    assert client.update_job(full.id, full) == client.get_job(full.id) == full
    assert client.delete_job(full.id).status_code == 200
    assert client.list_jobs() == []


def refusals(scene: Scene) -> None:
    """refusals become the client's exceptions"""
    client = scene.client
    client.create_job(job("taken", cmd="true"))
    refused(409, client.create_job, job("taken", cmd="false"))
    error = refused(422, client.create_job, job("negative", cmd="true", cpus=-1))
    assert [it["path"] for it in error.error_details] == ["/run/cpus"], error.error_details
    refused(422, client.create_schedule, "taken", ScheduleSpec(id="late", cron="0 25 * * *"))
    for call in client.get_job, client.delete_job, client.run_job, client.list_runs, client.list_schedules:
        refused(404, call, "absent")
    refused(404, client.update_job, "absent", job("absent", cmd="true"))
    for call in client.get_run, client.stop_run, client.get_schedule, client.delete_schedule:
        refused(404, call, "taken", "absent")
    refused(404, client.update_schedule, "taken", "absent", ScheduleSpec(id="absent", cron="0 0 * * *"))
    assert [(it.id, it.run.cmd) for it in client.list_jobs()] == [("taken", "true")]
    client.delete_job("taken")


def schedules(scene: Scene) -> None:
    """a schedule is created, read, listed, updated and deleted, and starts runs"""
    client, due = scene.client, scene.dir / "due"
    client.create_job(job("timed", cmd=f"echo $REGENCY_DUE >>{due}"))
    assert client.list_schedules("timed") == []
    given = ScheduleSpec(
        id="yearly",
        cron="30 6 1 1 *",
        timezone="Asia/Tokyo",
        startingDeadlineSeconds=60,
        concurrencyPolicy=ScheduleSpec.ALLOW,
        enabled=True,
    )
    created = client.create_schedule("timed", given)
    assert MessageToDict(created) == {**MessageToDict(given), "nextRunAt": created.nextRunAt}, created
    first = instant(created.nextRunAt)
    assert f"{first.astimezone(timezone(timedelta(hours=9))):%m-%d %H:%M}" == "01-01 06:30", first
    assert first > datetime.now(timezone.utc)
    assert client.list_schedules("timed") == [client.get_schedule("timed", "yearly")] == [created]
    refused(409, client.create_schedule, "timed", ScheduleSpec(id="yearly", cron="0 0 * * *"))

    client.update_job("timed", client.get_job("timed"))
    assert client.list_schedules("timed") == [created]
    created.cron = "* * * * * * *"
    assert client.update_schedule("timed", "yearly", created).cron == created.cron
    until("the schedule has started a run", due.exists)
    assert client.delete_schedule("timed", "yearly").status_code == 200
    assert client.list_schedules("timed") == []
    client.delete_job("timed", stop_current_job_runs=True)


def runs(scene: Scene) -> None:
    """runs succeed, fail and are stopped, and the history has each"""
    client, status = scene.client, scene.dir / "status"
    client.create_job(job("gated", cmd=f"until test -s {status}; do sleep 0.05; done; exit $(cat {status})"))

    def start() -> JobRun:
        status.unlink(missing_ok=True)
        run = client.run_job("gated")
        assert run.jobId == "gated" and not run.completedAt, run
        active = scene.await_status(run, JobRun.ACTIVE)
        assert [it.status for it in active.tasks] == [JobRun.JobRunTask.TASK_RUNNING], active
        assert client.list_runs("gated") == [active]
        return run

    good = start()
    refused(409, client.delete_job, "gated")
    status.write_text("0")
    ended = scene.await_status(good, JobRun.SUCCESS)
    assert instant(ended.createdAt) < instant(ended.completedAt)
    bad = start()
    status.write_text("3")
    scene.await_status(bad, JobRun.FAILED)
    stopped = start()
    assert client.stop_run("gated", stopped.id).status_code == 200
    scene.await_status(stopped, JobRun.FAILED)
    assert client.list_runs("gated") == []

    # The client's parameters for the history are not Metronome's, and its JobSpec has no field for it.
    assert client.list_jobs(history=True) == [client.get_job("gated", history_summary=True)]
    history = scene.http("GET", "/v1/jobs/gated?embed=history")["history"]
    assert (history["successCount"], history["failureCount"]) == (1, 2), history
    assert [it["id"] for it in history["successfulFinishedRuns"]] == [good.id], history
    assert [it["id"] for it in history["failedFinishedRuns"]] == [stopped.id, bad.id], history

    start()
    assert client.delete_job("gated", stop_current_job_runs=True).status_code == 200
    assert client.list_jobs() == []


def added_fields(scene: Scene) -> None:
    """jobs with fields that the client lacks are read and run, and keep them in an update"""
    client, lines = scene.client, scene.dir / "lines"
    array = {"count": 3, "parallelism": 2, "priority": 70, "retries": {"count": 2, "delaySeconds": 0}}
    limits = {"timeoutSeconds": 600, "deadlineSeconds": 900, "retryLostAfterSeconds": 300, "role": "batch"}
    extract = {
        "id": "extract",
        "run": {**SMALL, **array, **limits, "cmd": f"test $REGENCY_ATTEMPT = 2 && echo $REGENCY_INDEX >>{lines}"},
        "schedules": [{"id": "never", "cron": "0 0 * * *", "enabled": False, "missedPolicy": "ALL"}],
    }
    report = {
        "id": "report",
        "run": {**SMALL, "cmd": f"echo report >>{lines}"},
        "dependencies": [{"id": "extract", "condition": "done"}],
    }
    scene.http("PUT", "/regency/jobs", [extract, report])
    listed = client.list_jobs()
    assert listed == [client.get_job("extract"), client.get_job("report")]
    assert [it.run.cmd for it in listed] == [extract["run"]["cmd"], report["run"]["cmd"]]
    assert [it.id for it in client.list_schedules("extract")] == ["never"]
    for read in listed:
        before = scene.definition(read.id)
        read.description = "edited"
        assert client.update_job(read.id, read) == read
        assert scene.definition(read.id) == {**before, "description": "edited"}, scene.definition(read.id)

    run = client.run_job("extract")
    scene.await_status(client.get_run("report", run.id), JobRun.SUCCESS)
    assert client.get_run("extract", run.id).status == JobRun.SUCCESS
    *indexes, last = lines.read_text().split()
    assert (sorted(indexes), last) == (["0", "1", "2"], "report")


def failover(scene: Scene) -> None:
    """the client goes on when the master that it asks first, the leader, is killed"""
    client, leader = scene.client, scene.cluster.leader()
    client.servers.sort(key=lambda it: it != f"http://{leader['http']}")
    before = client.list_jobs()
    scene.cluster.kill(leader)
    assert client.list_jobs() == before
    scene.await_status(client.run_job("report"), JobRun.SUCCESS)


SCENARIOS = [ping, definitions, refusals, schedules, runs, added_fields, failover]
