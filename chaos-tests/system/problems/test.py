"""Makes the faults on one cluster, round by round; see `run`."""

import shutil
import signal
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import monitoring
from faults import ROUNDS, Fault
from harness import prometheus
from harness.wait import eventually, interrupted
from problem_cluster import ProblemCluster
from view import View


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


def run_round(cluster: ProblemCluster, faults: list[Fault], failures: list[str]) -> bool:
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
        eventually(cluster.is_healthy, 30)
        eventually(monitoring.scrapes_all, 30)
        eventually(is_quiet, 60)
    failures += [view.name for view in views if view.has_failed]
    expected = [problem for view in views for problem in view.expected]
    misleading = [it for it in monitoring.fired_since(began) if not any(one.explains(it) for one in expected)]
    failures += [f"misleading alert {it}" for it in misleading]
    return all(ended)


def main(program: str, tools: str, *names: str) -> int:
    known = [fault.__name__ for faults in ROUNDS for fault in faults]
    if set(names) - set(known):
        print(f"the faults are {', '.join(known)}", file=sys.stderr)
        return 2
    chosen = set(names or known)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    began, directory = time.monotonic(), Path(tempfile.mkdtemp(prefix="problems-"))
    print(f"logs are in {directory}, and stay there after a failure", flush=True)
    failures: list[str] = []
    with ExitStack() as stack:
        cluster = ProblemCluster(Path(program), Path(tools), directory, stack)
        cluster.start()
        monitoring.start(cluster)
        for faults in ROUNDS:
            faults = [it for it in faults if it.__name__ in chosen]
            if faults and not run_round(cluster, faults, failures):
                print("further rounds are left out: a fault was not repaired")
                break
    if failures:
        print(f"failed: {', '.join(failures)}, in {time.monotonic() - began:.0f} s")
        return 1
    shutil.rmtree(directory)
    print(f"{len(chosen)} faults were shown and ended, in {time.monotonic() - began:.0f} s")
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
