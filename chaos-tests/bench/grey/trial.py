"""One fault in one new cluster. It is a process in namespaces of its own, so that nothing outlives it."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from pathlib import Path

from faults import ROWS
from harness.wait import attempts, eventually
from held_offer import HeldOffer
from systems import MEMBERS, Etcd, Regency, System
from traffic import GAP_SECONDS_MAX, STEADY_SECONDS, Traffic, steady_since

# A cluster is in service once each member has served, within this time, half of the requests that it gets in it.
SERVICE_SECONDS = 2
POLL_SECONDS = 0.1
# The shell stays to reap orphans.
UNSHARE = ("unshare", "--net", "--pid", "--mount-proc", "--kill-child", "bash", "-c", '"$@"; exit', "trial")


@dataclass
class Trial:
    row: str
    # With etcd, it only makes the certificates.
    regency: str
    is_etcd: bool
    has_tls: bool
    limit_seconds: float
    # Writes a second for all members together, and as many reads.
    rate: int
    directory: str


@dataclass
class Outcome:
    # From the fault until writes resumed. None if they did not within the limit.
    seconds: float | None = None
    # Acknowledged between the fault and the end of the measurement.
    writes: int = 0
    # The increase of the highest term in that time.
    elections: int = 0
    # Why members had longer timeouts than configured when the fault began.
    stretched_by: str | None = None
    # Whether it was accepted under its id, and its task started once. None with etcd, and if writes did not resume.
    offer_kept: bool | None = None
    offer_failure: str | None = None
    # With this, nothing was measured.
    error: str | None = None


def run_apart(trial: Trial) -> Outcome:
    log = Path(trial.directory) / "trial.log"
    with log.open("w") as errors:
        command = [*UNSHARE, sys.executable, __file__, json.dumps(asdict(trial))]
        ran = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors)
    if ran.returncode:
        lines = log.read_text().strip().splitlines()
        return Outcome(error=lines[-1] if lines else f"the trial ended with status {ran.returncode}")
    return Outcome(**json.loads(ran.stdout))


def await_service(when: str, system: System, writes: Traffic, reads: Traffic) -> None:
    began = time.monotonic()
    n_min = SERVICE_SECONDS * writes.rate / len(MEMBERS) / 2

    def is_in_service() -> None:
        since = max(began, time.monotonic() - SERVICE_SECONDS)
        for kind, traffic in (("writes", writes), ("reads", reads)):
            counts = traffic.successes_by_member(since)
            lacking = {it: traffic.last_failures.get(it) for it in system.running_members() if counts[it] < n_min}
            assert not lacking, (
                f"too few {kind} succeed {when}; is the machine too busy? Last failures by member: {lacking}"
            )

    eventually(is_in_service, interval=POLL_SECONDS)


def await_resumption(writes: Traffic, since: float, deadline: float) -> float | None:
    """When writes resumed, if that was before the deadline. Only those count that were sent `since`."""
    for _ in attempts(deadline + STEADY_SECONDS + GAP_SECONDS_MAX - time.monotonic(), POLL_SECONDS):
        answers = writes.answers(since)
        if resumed := steady_since(answers):
            return resumed if resumed <= deadline else None
        if not answers and time.monotonic() > deadline:
            break
    return None


def failure_of(check: Callable[[], None]) -> str | None:
    try:
        check()
    except AssertionError as error:
        return str(error)
    return None


def measure(trial: Trial, system: System, stack: ExitStack) -> Outcome:
    fault = ROWS[trial.row](system)
    system.start(fault.needs_faulty_disks)
    clients = {node: system.master(node) for node in MEMBERS}
    writes = stack.enter_context(Traffic(clients, system.write, trial.rate).running())
    reads = stack.enter_context(Traffic(clients, system.read, trial.rate).running())
    await_service("in the new cluster", system, writes, reads)
    fault.prepare()
    offer = HeldOffer(system) if isinstance(system, Regency) else None
    await_service("before the fault", system, writes, reads)
    system.assert_running()

    leader = system.leader()
    statuses = system.statuses()
    term = max(it.term for it in statuses.values())
    assert leader in statuses and statuses[leader][:2] == (term, True), f"{leader} leads no longer: {statuses}"
    began = time.monotonic()
    fault.begin(leader)
    in_effect = time.monotonic()
    resumed = await_resumption(writes, in_effect, began + trial.limit_seconds)
    answers = writes.answers(in_effect)
    (system.directory / "writes.log").write_text("".join(f"{it - began:.3f}\n" for it in answers))
    outcome = Outcome(
        seconds=round(resumed - began, 3) if resumed else None,
        writes=len(answers),
        elections=system.term() - term,
        stretched_by=", ".join(sorted({it.stretched_by for it in statuses.values() if it.stretched_by})) or None,
    )

    if offer and resumed:
        outcome.offer_failure = failure_of(offer.accept)
    fault.end(leader)
    if offer and resumed:
        # The old leader returns with what it knew, and must not launch the task again.
        await_service("after the fault has ended", system, writes, reads)
        outcome.offer_failure = outcome.offer_failure or failure_of(offer.assert_one_start)
        outcome.offer_kept = not outcome.offer_failure
    # A master aborts when its disk has hung for long.
    system.assert_running(but=leader if fault.needs_faulty_disks else None)
    return outcome


def main() -> None:
    trial = Trial(**json.loads(sys.argv[1]))
    with ExitStack() as stack:
        system = (Etcd if trial.is_etcd else Regency)(Path(trial.regency), trial.has_tls, Path(trial.directory), stack)
        print(json.dumps(asdict(measure(trial, system, stack))))


if __name__ == "__main__":
    main()
