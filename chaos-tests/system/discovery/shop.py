"""What an operator does with the apps, and what must hold for them."""

import json
from typing import Any

import definitions
from definitions import Definition
from harness import prometheus
from harness.load import request
from harness.machines import ADDRESSES, MACHINES, TRAEFIK_PORT, Machines
from harness.wait import eventually

WEB_APPS = ("web", "bridge", "dcos-bridge", "dcos-host")

Endpoint = dict[str, Any]


class Shop:
    def __init__(self, cluster: Machines) -> None:
        self.cluster = cluster
        self.version = 1
        self.instances = 3
        self.database_port = 31001

    def deploy(self) -> None:
        self.apply(definitions.database(self.database_port))
        # First, since a VIP must work on a bridge for which no task has asked by an upstream.
        self.apply(definitions.dcos("dcos-bridge", definitions.ON_BRIDGE))
        eventually(lambda: self.responds("dcos-bridge"), 30)
        self.apply(definitions.dcos("dcos-host", definitions.ON_HOST))
        self.apply(definitions.bridge())
        self.apply_web()
        eventually(self.all_respond, 30)

    def apply(self, definition: Definition, *flags: str, kind: str = "service") -> None:
        file = self.cluster.directory / "definition.json"
        file.write_text(json.dumps(definition))
        self.cluster.regency(kind, "apply", file, *flags)

    def apply_web(self, *flags: str) -> None:
        self.apply(definitions.web(self.version, self.instances), *flags)

    def begin_upgrade(self) -> set[str]:
        """Returns the tasks that it replaces."""
        old = self.tasks("web")
        self.version += 1
        self.apply_web("--detach")
        return old

    def finish_upgrade(self, old: set[str]) -> None:
        self.apply_web()
        eventually(self.is_settled, 30)
        assert not self.tasks("web") & old, f"some of {old} were not replaced"

    def upgrade(self) -> None:
        self.finish_upgrade(self.begin_upgrade())

    def listing(self, app: str) -> dict[str, Any]:
        return json.loads(self.cluster.regency("service", "endpoints", f"/shop/{app}", "--json"))

    def endpoints(self, app: str) -> list[Endpoint]:
        return self.listing(app)["endpoints"]

    def tasks(self, *apps: str) -> set[str]:
        return {it["task"] for app in apps for it in self.endpoints(app)}

    def is_settled(self) -> None:
        endpoints = self.endpoints("web")
        assert [it["serving"] for it in endpoints] == [True] * self.instances, endpoints

    def responds(self, app: str) -> None:
        response = json.loads(request(TRAEFIK_PORT, f"{app}.example"))
        assert response["task"].startswith(f"shop_{app}."), response
        assert (response["apples"], response["database_port"]) == (12, self.database_port), response

    def all_respond(self) -> None:
        for app in WEB_APPS:
            self.responds(app)

    def addresses(self) -> tuple[list[Endpoint], int]:
        """The web app's endpoints and the database's stable port, according to the masters."""
        [stable] = [it for it in self.listing("db")["stable_ports"] if "vip" not in it]
        return self.endpoints("web"), stable["port"]

    def is_reachable(self, web: list[Endpoint], stable_port: int) -> None:
        """By names, stable port and VIP, from each machine. It asks no master."""
        for machine in MACHINES:
            addresses = self.cluster.dig(machine, "web.shop.marathon.mesos")
            assert addresses == sorted({it["address"] for it in web}), f"{machine}: {addresses}"
            found = self.services(machine, "_http._web.shop._tcp.marathon.mesos")
            assert found == {(it["address"], it["port"]) for it in web}, f"{machine}: {found}"
            found = self.services(machine, "_pg._db.shop._tcp.marathon.mesos")
            assert found == {(ADDRESSES["a1"], self.database_port)}, f"{machine}: {found}"
            for address in (f"127.0.0.1:{stable_port}", f"{definitions.VIP_NAME}:5432"):
                url = f"postgresql://postgres@{address}?connect_timeout=10"
                port = self.cluster.run_on(machine, definitions.POSTGRES / "psql", url, "-Atc", "show port")
                assert int(port) == self.database_port, f"{machine}: {address} leads to {port}"

    def services(self, machine: str, name: str) -> set[tuple[str, int]]:
        records = [line.split() for line in self.cluster.dig(machine, "+tcp", name, "SRV")]
        return {(address, int(it[2])) for it in records for address in self.cluster.dig(machine, it[3])}

    def is_scraped(self) -> None:
        scraped = {(it["app"], it["task"]) for it in prometheus.query("shop_up")}
        assert scraped == {(f"/shop/{app}", task) for app in WEB_APPS for task in self.tasks(app)}, scraped
        has_series(f"regency_discovery_endpoints == {len(self.tasks('db', *WEB_APPS))}")
        has_series("regency_discovery_stale == 0")
        has_series("regency_discovery_dns_queries_total > 0")
        has_series("regency_forwarder_admitted_total > 0")


def has_series(expression: str) -> None:
    assert prometheus.query(expression), f"Prometheus has no {expression}"
