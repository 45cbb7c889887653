"""The scenario in which Spark competes with an array that never runs out of tasks."""

import jobs
from application import Application
from harness.local_cluster import LocalCluster


def sharing(cluster: LocalCluster) -> None:
    """Beside an endless array that has filled the cluster, Spark gets half of it, and the array keeps the rest."""
    master = cluster.client(cluster.leader())

    def indexes() -> dict[str, int]:
        return master.get("/regency/jobs/endless/runs/latest")["indexes"]

    run = {"cmd": "sleep 1", "cpus": 1, "mem": 896, "count": 10_000, "pools": ["batch"]}
    master.request("PUT", "/regency/pools/batch", {"weight": 1})
    master.request("PUT", "/regency/jobs", {"id": "endless", "run": run})
    master.request("POST", "/regency/jobs/endless/runs", {})
    jobs.wait("a full cluster", lambda: indexes()["running"] == 2)

    with Application(cluster, cluster.addresses(), **{"spark.mesos.role": "spark"}) as application:
        executors = application.await_executors(1)
        earlier = indexes()["succeeded"]
        assert application.spark.range(1000).count() == 1000
        jobs.wait("ten more tasks of the array", lambda: indexes()["succeeded"] >= earlier + 10)
        application.check(executors)
        print(f"Spark has kept one of two cpus while {indexes()['succeeded'] - earlier} tasks ran", flush=True)
    jobs.wait("a full cluster again", lambda: indexes()["running"] == 2)
