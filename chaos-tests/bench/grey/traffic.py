"""Requests to all members at a fixed rate, and the time from which they succeed again."""

from __future__ import annotations

import itertools
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.client import HTTPException
from typing import NamedTuple

from harness.http import Client, Refusal

# Writes have resumed with the first of a series that lasts this long,
STEADY_SECONDS = 5
# and has no longer gap than this.
GAP_SECONDS_MAX = 0.5


class Success(NamedTuple):
    node: int
    sent: float
    answered: float


class Traffic:
    """The members take turns. A request does not wait for the answers to earlier ones."""

    def __init__(self, clients: dict[int, Client], request: Callable[[Client, int], None], rate: float) -> None:
        self.clients, self.request, self.rate = clients, request, rate
        self.idle: dict[int, deque[Client]] = {node: deque() for node in clients}
        # Each gets one new connection at a time: on a busy machine, TLS handshakes would cause timeouts, and so more.
        self.connecting: set[int] = set()
        self.successes: list[Success] = []
        self.last_failures: dict[int, str] = {}
        self.stopped = threading.Event()

    @contextmanager
    def running(self) -> Iterator[Traffic]:
        thread = threading.Thread(target=self.dispatch)
        thread.start()
        try:
            yield self
        finally:
            self.stopped.set()
            thread.join()

    def dispatch(self) -> None:
        due = time.monotonic()
        for number, node in enumerate(itertools.cycle(self.clients)):
            # After a pause of this process, what was missed is not sent in a burst.
            due = max(due + 1 / self.rate, time.monotonic())
            if self.stopped.wait(due - time.monotonic()):
                return
            if self.idle[node]:
                client = self.idle[node].pop()
            elif node in self.connecting:
                continue
            else:
                client = self.clients[node].connected()
                self.connecting.add(node)
            threading.Thread(target=self.send, args=(node, client, number), daemon=True).start()

    def send(self, node: int, client: Client, number: int) -> None:
        sent = time.monotonic()
        try:
            if not client.connection.sock:
                try:
                    client.connection.connect()
                finally:
                    self.connecting.discard(node)
            self.request(client, number)
            self.successes.append(Success(node, sent, time.monotonic()))
        except Refusal as error:
            self.last_failures[node] = str(error)
        except (OSError, HTTPException) as error:
            self.last_failures[node] = repr(error)
            client.connection.close()
        if client.connection.sock:
            self.idle[node].append(client)

    def answers(self, sent_since: float) -> list[float]:
        """When the successes came, in order."""
        return sorted(it.answered for it in self.successes.copy() if it.sent >= sent_since)

    def successes_by_member(self, sent_since: float) -> Counter[int]:
        return Counter(it.node for it in self.successes.copy() if it.sent >= sent_since)


def steady_since(answers: list[float]) -> float | None:
    """The beginning of the first steady series, if one is complete."""
    first = previous = float("-inf")
    for answer in answers:
        if answer - previous > GAP_SECONDS_MAX:
            first = answer
        if answer - first >= STEADY_SECONDS:
            return first
        previous = answer
    return None
