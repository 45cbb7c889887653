"""Steady requests to a proxy, none of which is repeated."""

import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.client import HTTPException

from harness.http import Client


def request(port: int, host: str) -> str:
    # Traefik would repeat a GET that fails on a reused connection: see `Transport` in Go's net/http.
    response = Client(f"127.0.0.1:{port}", headers={"Host": host}, timeout=20).send("POST", "/")
    assert response.status == 200, f"{host}: {response.status} {response.text.strip()}"
    return response.text


@dataclass
class Tally:
    """The results of the requests that began in one period."""

    name: str
    may_fail: bool = False
    began: float = field(default_factory=time.monotonic)
    pending: int = 0
    slowest: float = 0
    responses: Counter[str] = field(default_factory=Counter)
    failures: list[str] = field(default_factory=list)
    # When each failed request began.
    failed_at: list[float] = field(default_factory=list)

    def report(self) -> None:
        requests = sum(self.responses.values()) + len(self.failures)
        print(
            f"{self.name:<26}{time.monotonic() - self.began:4.0f} s {requests:6} requests, "
            f"slowest {self.slowest:5.2f} s, {len(self.failures)} failed{' (allowed)' if self.may_fail else ''}"
        )
        if not self.may_fail:
            for failure in self.failures[:10]:
                print(f"    {failure}")

    def has_passed(self) -> bool:
        return self.may_fail or (bool(self.responses) and not self.failures)


class Load:
    """A client for each of `hosts`, with a pause in seconds between its requests."""

    def __init__(self, port: int, hosts: list[tuple[str, float]], name: str) -> None:
        self.port = port
        self.tallies = [Tally(name)]
        self.changed = threading.Condition()
        self.stopped = threading.Event()
        self.clients = [threading.Thread(target=self.send, args=host) for host in hosts]

    @contextmanager
    def running(self) -> Iterator[None]:
        """Fails at its end if a request has failed that must not."""
        for client in self.clients:
            client.start()
        try:
            yield
        finally:
            self.stopped.set()
            for client in self.clients:
                client.join()
            self.tallies[-1].report()
        failed = [tally.name for tally in self.tallies if not tally.has_passed()]
        assert not failed, f"requests failed in: {', '.join(failed)}"

    def begin(self, name: str, may_fail: bool = False) -> None:
        """Begins a period, and waits for the requests of the previous one, so that the next fault hits none of them."""
        with self.changed:
            previous = self.tallies[-1]
            self.changed.wait_for(lambda: previous.responses or previous.failures)
            self.tallies.append(Tally(name, may_fail))
            self.changed.wait_for(lambda: previous.pending == 0)
        previous.report()

    def send(self, host: str, pause: float) -> None:
        while not self.stopped.wait(pause):
            with self.changed:
                tally = self.tallies[-1]
                tally.pending += 1
            began = time.monotonic()
            try:
                body = request(self.port, host)
                with self.changed:
                    tally.responses[body] += 1
            except (AssertionError, HTTPException, OSError) as error:
                tally.failures.append(f"{time.strftime('%T', time.gmtime())} {error!r}")
                tally.failed_at.append(began)
            with self.changed:
                tally.slowest = max(tally.slowest, time.monotonic() - began)
                tally.pending -= 1
                self.changed.notify_all()
