"""Queries to a Prometheus that a test has started, by default in a network namespace of its own."""

from urllib.parse import urlencode

from harness.http import Client, Json

ADDRESS = "127.0.0.1:9090"

Labels = dict[str, str]


def get(path: str, address: str = ADDRESS, **parameters: str) -> Json:
    return Client(address).get(f"/api/v1/{path}?{urlencode(parameters)}")["data"]


def query(expression: str, address: str = ADDRESS) -> list[Labels]:
    return [it["metric"] for it in get("query", address, query=expression)["result"]]


def alerts(name: str, labels: Labels) -> list[Json]:
    """Those that are pending or firing."""
    wanted = labels | {"alertname": name}
    return [it for it in get("alerts")["alerts"] if wanted.items() <= it["labels"].items()]
