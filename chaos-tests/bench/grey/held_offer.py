"""A framework that gets an offer before the fault, and accepts it afterwards."""

from __future__ import annotations

import asyncio
import shlex
from collections.abc import Coroutine
from typing import TypeVar

from harness.framework import Framework, HttpError
from harness.http import Json
from harness.wait import eventually, until
from systems import Regency

T = TypeVar("T")

PATIENCE_SECONDS = 20
FAILOVER_TIMEOUT_SECONDS = 600


class HeldOffer:
    """Its streams are only read during its calls. Failures are `AssertionError`s."""

    def __init__(self, system: Regency) -> None:
        self.system = system
        self.starts = system.directory / "starts"
        self.loop = asyncio.new_event_loop()
        self.framework, self.offer = self.complete("get an offer", self.subscribe(system.leader()))

    def complete(self, what: str, step: Coroutine[None, None, T]) -> T:
        try:
            return self.loop.run_until_complete(asyncio.wait_for(step, PATIENCE_SECONDS))
        except (OSError, EOFError, ValueError, HttpError, asyncio.TimeoutError) as error:
            raise AssertionError(f"the framework cannot {what}: {error!r}") from error

    async def subscribe(self, node: int, **fields: Json) -> tuple[Framework, Json]:
        """Returns with the first offer. There is one agent, so there is no second."""
        master = self.system.master(node)
        offers: asyncio.Queue[Json] = asyncio.Queue()
        framework = Framework(master.address, "grey", "*", lambda _, offer: offers.put(offer), master.context)
        await framework.subscribe(failover_timeout=FAILOVER_TIMEOUT_SECONDS, checkpoint=True, **fields)
        self.system.stack.callback(self.disconnect, framework)
        return framework, await offers.get()

    def disconnect(self, framework: Framework) -> None:
        framework.close()
        self.loop.run_until_complete(asyncio.wait([framework.reading]))

    def accept(self) -> None:
        """Returns when the task has started. The old stream stays open, or a leader would rescind the offer."""
        subscription = self.subscribe(self.system.leader(), id=self.framework.id)
        framework, offer = self.complete("get its offer again", subscription)
        assert offer["id"] == self.offer["id"], f"offer {self.offer['id']['value']} became {offer['id']['value']}"
        command = f"echo $$ >>{shlex.quote(str(self.starts))}; exec sleep 1000"
        self.complete("accept its offer", framework.launch(self.offer, 0.1, 32, command))
        until("the task has started", self.starts.exists, PATIENCE_SECONDS)

    def assert_one_start(self) -> None:
        def is_running() -> None:
            states = [it["state"] for it in self.system.master(self.system.leader()).get("/master/tasks")["tasks"]]
            assert states == ["TASK_RUNNING"], f"the leader lists the tasks {states}"

        eventually(is_running, PATIENCE_SECONDS)
        n_starts = len(self.starts.read_text().splitlines())
        assert n_starts == 1, f"the task was started {n_starts} times"
