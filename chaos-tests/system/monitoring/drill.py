"""Makes the faults on one cluster, round by round; see `run`."""

import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import fast_prometheus
import outages
import panels
import problems
from harness import prometheus
from harness.wait import eventually, interrupted
from problem_cluster import ProblemCluster
from view import View

Fault = Callable[[View], None]


class Round(NamedTuple):
    """Faults that do not disturb each other, and are made at the same time."""

    faults: list[Fault]
    # Tickets that follow from these faults may outlast them, so such rounds come last. No other page may fire.
    has_consequences: bool = False


ROUNDS = [
    Round([problems.crash, problems.flapping, problems.certificate, problems.docker]),
    Round([problems.link]),
    Round([problems.directory, problems.clock]),
    Round([outages.leader_killed]),
    Round([outages.leader_frozen]),
    Round([outages.work], has_consequences=True),
    Round([outages.declining, outages.slow_reader, outages.agent_dead], has_consequences=True),
    Round([outages.follower_frozen], has_consequences=True),
    Round([outages.no_writes], has_consequences=True),
    Round([outages.disk_low], has_consequences=True),
    Round([outages.masters_dead], has_consequences=True),
]


def ends(fault: Fault, view: View) -> bool:
    view.say(str(fault.__doc__))
    try:
        fault(view)
    except Exception:
        view.fail(traceback.format_exc())
        return False
    return True


def is_quiet() -> None:
    alerts = prometheus.query("ALERTS")
    assert not alerts, f"alerts without a fault: {alerts}"


def run_round(cluster: ProblemCluster, faults: list[Fault], has_consequences: bool, failures: list[str]) -> bool:
    """Adds what was wrong to `failures`, and returns whether all faults were repaired."""
    began = time.monotonic()
    views = [View(cluster, fault.__name__) for fault in faults]
    with ThreadPoolExecutor(len(faults)) as pool:
        try:
            ended = list(pool.map(ends, faults, views))
        except KeyboardInterrupt:
            interrupted.set()
            raise
    if all(ended):
        eventually(fast_prometheus.scrapes_all, 30)
        if has_consequences:
            eventually(cluster.is_whole, 60)
        else:
            eventually(cluster.is_healthy, 30)
            eventually(is_quiet, 60)
    failures += [view.name for view in views if view.has_failed]
    expected = [problem for view in views for problem in view.expected]
    misleading = [it for it in fast_prometheus.fired_since(began) if not any(one.explains(it) for one in expected)]
    if has_consequences:
        misleading = [it for it in misleading if it["severity"] == "critical"]
    failures += [f"misleading alert {it}" for it in misleading]
    return all(ended)


def main(program: str, tools: str, *names: str) -> int:
    known = [fault.__name__ for it in ROUNDS for fault in it.faults]
    if set(names) - set(known):
        print(f"the faults are {', '.join(known)}", file=sys.stderr)
        return 2
    chosen = set(names or known)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    began, directory = time.monotonic(), Path(tempfile.mkdtemp(prefix="drill-"))
    print(f"logs are in {directory}, and stay there after a failure", flush=True)
    failures: list[str] = []
    with ExitStack() as stack:
        cluster = ProblemCluster(Path(program), Path(tools), directory, stack)
        cluster.start()
        fast_prometheus.start(cluster)
        for faults, has_consequences in ROUNDS:
            faults = [it for it in faults if it.__name__ in chosen]
            if faults and not run_round(cluster, faults, has_consequences, failures):
                print("further rounds are left out: a fault was not repaired")
                break
        else:
            if not names:
                panels.check_all_had_data(time.monotonic() - began)
                print("each query of each panel had data")
            panels.save_pictures(time.monotonic() - began)
    if failures:
        print(f"failed: {', '.join(failures)}, in {time.monotonic() - began:.0f} s")
        return 1
    shutil.rmtree(directory)
    print(f"all faults were shown and ended, in {time.monotonic() - began:.0f} s")
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
