"""The scenario in which Spark competes with an array that never runs out of tasks."""

import jobs
from application import Application
from cluster import Cluster
from lending import send


def sharing(cluster: Cluster) -> None:
    """Beside an endless array that has filled the cluster, Spark gets half of it, and the array keeps the rest."""

    def indexes() -> dict[str, int]:
        return cluster.get(cluster.leader(), "/regency/jobs/endless/runs/latest")["indexes"]

    run = {"cmd": "sleep 1", "cpus": 1, "mem": 896, "count": 10_000, "pools": ["batch"]}
    send(cluster, "PUT", "/regency/pools/batch", {"weight": 1})
    send(cluster, "PUT", "/regency/jobs", {"id": "endless", "run": run})
    send(cluster, "POST", "/regency/jobs/endless/runs", {})
    jobs.wait("a full cluster", lambda: indexes()["running"] == 2)

    masters = ",".join(master["http"] for master in cluster.masters)
    with Application(cluster, masters, **{"spark.mesos.role": "spark"}) as application:
        executors = application.await_executors(1)
        earlier = indexes()["succeeded"]
        assert application.spark.range(1000).count() == 1000
        jobs.wait("ten more tasks of the array", lambda: indexes()["succeeded"] >= earlier + 10)
        application.check(executors)
        print(f"Spark has kept one of two cpus while {indexes()['succeeded'] - earlier} tasks ran", flush=True)
    jobs.wait("a full cluster again", lambda: indexes()["running"] == 2)
