"""A client of one master, and the jobs that the cases submit."""

import json
import os
import pwd
import ssl
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from http.client import HTTPMessage, HTTPSConnection
from typing import Any, Callable, Optional, TypeVar

from wait import eventually

T = TypeVar("T")
Json = dict[str, Any]

USER = pwd.getpwuid(os.geteuid()).pw_name
WEST = "/clusters/west"


def until(check: Callable[[], T], seconds: float = 60) -> T:
    return eventually(check, seconds, interval=0.3)


def job(name: str, command: str, *clusters: str, **fields: object) -> Json:
    """Each of its tasks takes one cpu."""
    run = {"cmd": command, "cpus": 1, "mem": 32, "user": USER}
    return {"id": name, "run": run | ({"clusters": clusters} if clusters else {}), **fields}


def app(name: str, command: str = "exec sleep 600") -> Json:
    return {"id": name, "cmd": command, "cpus": 0.1, "mem": 32, "user": USER, "portDefinitions": []}


@dataclass
class Response:
    status: int
    text: str
    headers: HTTPMessage = field(repr=False)

    def expect(self, status: int, words: str = "") -> None:
        assert self.status == status and words in self.text, f"expected {status} with {words!r}: {self}"


@dataclass
class Client:
    address: str
    context: ssl.SSLContext
    headers: dict[str, str] = field(default_factory=dict)
    connection: Optional[HTTPSConnection] = None

    @contextmanager
    def session(self) -> Iterator["Client"]:
        """A client whose requests share one connection."""
        with closing(HTTPSConnection(self.address, context=self.context, timeout=60)) as connection:
            yield replace(self, connection=connection)

    def send(self, method: str, path: str, body: object = None) -> Response:
        """A string is sent as a form. The body of an event stream is not read."""
        if not self.connection:
            with self.session() as session:
                return session.send(method, path, body)
        is_form = isinstance(body, str)
        headers = {"Content-Type": "application/x-www-form-urlencoded" if is_form else "application/json"}
        self.connection.request(
            method, path, body if is_form or body is None else json.dumps(body), headers | self.headers
        )
        response = self.connection.getresponse()
        if response.headers.get_content_type() == "text/event-stream":
            self.connection.close()
        return Response(response.status, response.read().decode(errors="replace"), response.headers)

    def call(self, method: str, path: str, body: object = None) -> Json:
        response = self.send(method, path, body)
        assert response.status < 300, f"{method} {path}: {response}"
        return json.loads(response.text or "{}")

    def get(self, path: str) -> Json:
        return self.call("GET", path)

    def start(self, definition: Json) -> None:
        self.call("POST", "/regency/runs", definition)

    def has_run(self, name: str, state: str, reason: str = "") -> Json:
        run = self.get(f"/regency/jobs/{name}/runs/latest")
        assert run["state"] == state and reason in (run.get("reason") or ""), f"not {state} {reason}: {run}"
        return run

    def await_run(self, name: str, state: str, reason: str = "") -> Json:
        return until(lambda: self.has_run(name, state, reason))

    def has_successes(self, name: str, count: int) -> None:
        [summary] = (it for it in self.get("/regency/jobs")["jobs"] if it["id"] == name)
        assert (summary["succeededRuns"], summary["unfinishedRuns"]) == (count, 0), summary

    def clusters(self) -> dict[str, Json]:
        return {it["name"]: it for it in self.get("/regency/clusters")["clusters"]}
