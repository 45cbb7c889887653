"""The scenario in which Spark gets back a guarantee that its pool has lent."""

from typing import Any

import jobs
from application import Application
from harness.local_cluster import LocalCluster


def lending(cluster: LocalCluster) -> None:
    """Preemptible jobs use the whole guarantee of Spark's pool until Spark starts, and again after it has ended."""
    master = cluster.client(cluster.leader())

    def borrower() -> dict[str, Any]:
        return master.get("/regency/jobs/borrower/runs/latest")

    guarantee = {"cpus": 2, "mem": 2000}
    master.request("PUT", "/regency/pools/spark", {"guarantee": guarantee, "lend": True, "lendAfterSeconds": 2})
    master.request("PUT", "/regency/pools/batch", {"minRunTimeSeconds": 1})
    run = {"cmd": "exec sleep 1000", "cpus": 1, "mem": 1400, "count": 2, "pools": ["batch"], "preemptible": True}
    master.request("PUT", "/regency/jobs", {"id": "borrower", "run": run})
    master.request("POST", "/regency/jobs/borrower/runs", {})
    jobs.wait("two borrowers", lambda: borrower()["indexes"]["running"] == 2)
    lent = master.get("/regency/pools/spark")["lent"]
    assert lent == {"cpus": 2, "mem": 1800}, lent

    with Application(cluster, cluster.addresses(), **{"spark.mesos.role": "spark"}) as application:
        executors = application.await_executors()
        jobs.during(jobs.total, application.spark, lambda: None)
        application.check(executors)
        causes = [preemption["cause"] for preemption in borrower()["preemptions"]]
        assert causes and all("guarantee of pool 'spark'" in cause for cause in causes), causes
        print(f"Spark has {len(executors)} executors; the borrowers were preempted {causes[0]}", flush=True)
    jobs.wait("the borrowers again", lambda: borrower()["indexes"]["running"] == 2)
    assert borrower()["launches"] == 4, borrower()
