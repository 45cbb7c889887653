"""A master that streams many copies of one real app."""

import json
import queue
import socket
import threading
import uuid
from ipaddress import IPv4Address
from typing import Optional

from harness.cluster import LOOPBACK
from harness.http import Json
from harness.wait import eventually
from testbed import DISCOVERY, Testbed, get

PLACEHOLDER = "original"
FIRST_AGENT = IPv4Address("127.1.0.1")
FIRST_STABLE_PORT = 21000
FOLLOWER_SECONDS_MAX = 150


def real_list(testbed: Testbed) -> Json:
    """The list of a cluster with one task, whose app has a route and a stable port. Stops masters and agents."""
    app = f"/shop/{PLACEHOLDER}"
    labels = {"traefik.enable": "true", f"traefik.http.routers.{PLACEHOLDER}.rule": f"Host(`{PLACEHOLDER}.example`)"}
    testbed.start_agents()
    testbed.deploy({app: {"portDefinitions": [{"port": 0, "name": "http"}], "labels": labels}})
    testbed.deploy({"/caller": {"instances": 0, "upstreams": {"SHOP": f"{app}:http"}}})
    testbed.await_serving(1)
    listing = testbed.await_stable_ports(1)
    listing["apps"] = [it for it in listing["apps"] if it["id"] == app]
    assert listing["apps"][0]["routes"], listing
    for name in reversed(testbed.hosts):
        testbed.stop(name)
    return listing


def copy_for(app: int, item: Json) -> Json:
    return json.loads(json.dumps(item).replace(PLACEHOLDER, f"app-{app}"))


class SimulatedMaster:
    """For one follower. It has as many agents as apps."""

    def __init__(self, original: Json, n_apps: int, n_instances: int) -> None:
        self.original = original
        self.index = original["index"]
        self.cluster = str(uuid.uuid4())
        self.n_instances = n_instances
        self.agents = [self.new_agent(n) for n in range(max(n_apps, n_instances))]
        self.endpoints = [self.new_endpoints(app) for app in range(n_apps)]
        # None ends the stream.
        self.lines: queue.SimpleQueue[Optional[Json]] = queue.SimpleQueue()
        self.listener = socket.create_server((LOOPBACK, 0))
        self.address = f"{LOOPBACK}:{self.listener.getsockname()[1]}"

    def new_agent(self, number: int) -> Json:
        agent = next(it for it in self.original["hosts"] if it["kind"] == "agent")
        prefix = agent["id"].rpartition("-")[0]
        return agent | {"id": f"{prefix}-S{number}", "name": f"a{number}.example", "address": str(FIRST_AGENT + number)}

    def new_endpoints(self, app: int) -> list[Json]:
        endpoints = []
        for number in range(app * self.n_instances, (app + 1) * self.n_instances):
            agent = self.agents[number % len(self.agents)]
            endpoint = copy_for(app, self.original["endpoints"][0])
            endpoint["task"] = endpoint["task"][:-12] + uuid.uuid4().hex[:12]
            endpoint["port"] += number // len(self.agents)
            endpoint.update(agent=agent["id"], address=agent["address"], container_addresses=[agent["address"]])
            endpoints.append(endpoint)
        return endpoints

    def send(self, **fields: object) -> None:
        self.index += 1
        self.lines.put({"cluster": self.cluster, "index": self.index, "complete": False} | fields)

    def open_stream(self) -> None:
        """The next connection gets the complete list."""
        apps = range(len(self.endpoints))
        port = self.original["stable_ports"][0]
        self.send(
            complete=True,
            endpoints=[it for endpoints in self.endpoints for it in endpoints],
            apps=[copy_for(app, self.original["apps"][0]) for app in apps],
            stable_ports=[copy_for(app, port) | {"port": FIRST_STABLE_PORT + app} for app in apps],
            hosts=[it for it in self.original["hosts"] if it["kind"] != "agent"] + self.agents,
        )
        self.thread = threading.Thread(target=self.serve, daemon=True)
        self.thread.start()

    def close_stream(self) -> None:
        self.lines.put(None)
        self.thread.join()

    def serve(self) -> None:
        with self.listener.accept()[0] as stream:
            stream.recv(1 << 16)
            stream.sendall(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")
            line = self.lines.get()
            while line:
                stream.sendall(json.dumps(line, separators=(",", ":")).encode() + b"\n")
                try:
                    line = self.lines.get(timeout=1)
                except queue.Empty:
                    line = {"cluster": self.cluster, "index": line["index"], "complete": False}

    def replace_tasks(self, app: int) -> Json:
        """Returns the change, which is not sent."""
        removed = [{"type": "task", "framework": it["framework"], "task": it["task"]} for it in self.endpoints[app]]
        self.endpoints[app] = self.new_endpoints(app)
        return {"endpoints": self.endpoints[app], "removed": removed}

    def await_follower(self) -> None:
        def check() -> None:
            health = get(DISCOVERY, "/health")
            assert health["index"] == self.index, health
            assert health["endpoints"] == sum(map(len, self.endpoints)), health

        eventually(check, FOLLOWER_SECONDS_MAX)
