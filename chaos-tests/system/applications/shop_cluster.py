"""The machines of the shop, and what an operator sees of it."""

import json
import os
from typing import Any

from harness.load import request
from harness.machines import TRAEFIK_PORT, Machines
from harness.wait import eventually

WEB = "/shop/web"


class ShopCluster(Machines):
    running_agents = ("a1", "a2")
    has_docker = False
    has_vips = False

    def agent_flags(self, name: str) -> list[str]:
        variables = json.dumps({"PATH": os.environ["PATH"]})
        return [*super().agent_flags(name), f"--executor-environment-variables={variables}"]

    def add_agent(self, name: str) -> None:
        self.running_agents += (name,)
        self.start_agent(name)

    def listing(self, app: str) -> dict[str, Any]:
        return json.loads(self.regency("service", "endpoints", app, "--json"))

    def serving(self, app: str) -> dict[str, str]:
        """The address of each serving task."""
        return {it["task"]: it["address"] for it in self.listing(app)["endpoints"] if it["serving"]}

    def query(self, statement: str) -> str:
        [stable] = self.listing("/shop/db")["stable_ports"]
        return self.run("psql", f"postgresql://postgres@127.0.0.1:{stable['port']}", "-Atc", statement).strip()

    def apply_until_canary(self) -> None:
        output = self.regency("apply", "shop")
        assert f"paused at the canary of {WEB}" in output, output

    def await_greetings(self, *expected: str) -> None:
        """One for each instance, which Traefik asks in turn."""

        def has_greetings() -> None:
            tasks = self.serving(WEB)
            assert len(tasks) == len(expected), tasks
            responses = {request(TRAEFIK_PORT, "shop.example") for _ in range(4 * len(expected))}
            assert responses == {f"{it}! We have 12 apples\n" for it in expected}, responses

        eventually(has_greetings, 90)

    def has_exporters(self, count: int) -> None:
        endpoints = self.listing("/node-exporter")["endpoints"]
        assert len(endpoints) == len({it["address"] for it in endpoints if it["serving"]}) == count, endpoints
        for endpoint in endpoints:
            assert "node_load1 " in self.run("curl", "-sS", f"{endpoint['address']}:{endpoint['port']}/metrics")

    def kill_time(self, task: str) -> float:
        [record] = self.master(self.leader()).get(f"/tasks?task_id={task}")["tasks"]
        assert record["state"] == "TASK_KILLED", record
        return record["statuses"][-1]["timestamp"]
