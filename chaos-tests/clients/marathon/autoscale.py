"""An app follows real requests: hey sends them through Traefik, whose counters a real Prometheus reads."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

from discovery import free_address, get
from harness.local_cluster import LocalCluster
from harness.wait import until
from harness.workspace import running
from scene import Scene

DELAY_SECONDS = 12
REQUESTS_FOR_EACH = 10
APP = {
    "args": [sys.executable, str(Path(__file__).with_name("backend.py"))],
    "instances": 1,
    "cpus": 0.2,
    "taskKillGracePeriodSeconds": 30,
    "labels": {"traefik.http.routers.site.rule": "PathPrefix(`/`)"},
    "portDefinitions": [{"port": 0, "name": "http"}],
    "readinessChecks": [{"portName": "http", "path": "/ready", "intervalSeconds": 1}],
    "autoscale": {
        "max": 8,
        "query": 'sum(rate(traefik_entrypoint_requests_total{entrypoint="web"}[6s]))',
        "target": REQUESTS_FOR_EACH,
        "scaleDownDelaySeconds": DELAY_SECONDS,
    },
}


class Site:
    def __init__(self, scene: Scene, prometheus_address: str) -> None:
        self.scene, self.prometheus_address = scene, prometheus_address
        self.address, self.metrics_address = free_address(), free_address()

    def call(self, method: str, path: str, body: object = None) -> dict[str, Any]:
        return self.scene.cluster.client(self.scene.cluster.leader()).call(method, path, body)

    def deploy(self, release: str) -> None:
        self.call("PUT", "/v2/apps/site?partialUpdate=false", {**APP, "env": {"RELEASE": release}})
        self.scene.deployed()

    def status(self) -> dict[str, Any]:
        return self.call("GET", "/regency/autoscale/site")

    def counts(self) -> list[int]:
        return [decision["to"] for decision in self.status()["decisions"]]

    def outlast_delay(self) -> None:
        """Waits for more samples than a wrong decision to shrink would need."""
        n_samples = len(self.status()["samples"]) + DELAY_SECONDS + 2
        until("the delay has passed", lambda: len(self.status()["samples"]) >= n_samples, interval=1)

    def traefik(self) -> AbstractContextManager[object]:
        command = [
            os.environ["TRAEFIK"],
            "--global.checkNewVersion=false",
            "--global.sendAnonymousUsage=false",
            f"--entryPoints.web.address={self.address}",
            f"--entryPoints.metrics.address={self.metrics_address}",
            "--metrics.prometheus.entryPoint=metrics",
            "--providers.providersThrottleDuration=200ms",
            "--providers.marathon.endpoint=" + ",".join(self.scene.servers()),
            "--providers.marathon.respectReadinessChecks=true",
        ]
        return running(command)

    def prometheus(self) -> AbstractContextManager[object]:
        config = self.scene.dir / "prometheus.yml"
        job = {"job_name": "traefik", "scrape_interval": "1s", "static_configs": [{"targets": [self.metrics_address]}]}
        config.write_text(json.dumps({"scrape_configs": [job]}))
        command = [
            os.environ["PROMETHEUS"],
            f"--config.file={config}",
            f"--web.listen-address={self.prometheus_address}",
            f"--storage.tsdb.path={self.scene.dir}/tsdb",
            "--log.level=error",
        ]
        return running(command)

    @contextmanager
    def load(self, per_second: int) -> Iterator[None]:
        """Sends requests at this rate, and checks that each gets a 200."""
        command = ["hey", "-z", "10m", "-c", str(per_second // 4), "-q", "4", f"http://{self.address}/"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as hey:
            try:
                yield
            finally:
                hey.send_signal(signal.SIGINT)
            report = hey.communicate()[0]
        codes = dict(re.findall(r"\[(\d+)\]\s+(\d+) responses", report))
        assert list(codes) == ["200"], report
        assert "Error distribution" not in report, report
        print(f"{codes['200']} requests at {per_second} a second, none failed")


def follow_load(site: Site) -> None:
    with site.load(44):
        with site.prometheus():
            until("it has grown", lambda: site.status()["count"] == 5)
            risen = site.counts()
            assert risen == sorted(risen), risen
            site.deploy("2")
            site.scene.kill_leader()
            site.outlast_delay()
        site.outlast_delay()
        assert "Prometheus does not answer" in json.dumps(site.call("GET", "/regency/problems"))
        assert (site.counts(), site.scene.client.get_app("site").tasks_running) == (risen, 5)
    with site.prometheus():
        until("it has shrunk", lambda: len(site.scene.tasks("site")) == 1)
        fallen = site.counts()
        assert fallen[len(risen) :] == sorted(fallen[len(risen) :], reverse=True), fallen
        site.deploy("3")
        site.outlast_delay()
        assert site.counts() == fallen
    print("ok: the count was 1,", ", ".join(map(str, fallen)))


def main(binary: str) -> None:
    prometheus = free_address()
    flags = ["--master-flag=--autoscale-interval=1s", f"--master-flag=--prometheus-url=http://{prometheus}"]
    with LocalCluster(binary, "--timing=wan", "--agents=1", "--agent-flag=--hostname=127.0.0.1", *flags) as cluster:
        site = Site(Scene(cluster), prometheus)
        site.deploy("1")
        with site.traefik():
            until("Traefik has a route", lambda: get(site.address)[0] == 200)
            with site.load(4):
                follow_load(site)
