"""Finds the places at which the agent and its shim use files for one job, and then fails each in a trial of its own."""

import argparse
import random
import sys
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from harness.cluster import Cluster, Host, reserve_ports
from harness.docker import Engine
from harness.workspace import workspace
from places import ERRORS, Fault
from trial import ISOLATIONS, STORIES, Setting, run_trial

# Trials often wait for an agent to be fit again.
TRIALS_AT_ONCE = 6
# A call of a timer, or one that races with the end of its phase, may not occur in its trial.
REACHED_RATIO_MIN = 0.75
PROGRESS_EVERY = 100


def parse_flags() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=lambda it: Path(it).resolve(strict=True))
    parser.add_argument("--kind", choices=ISOLATIONS, default="process", help="how the task is confined")
    parser.add_argument("--errors", nargs="+", choices=ERRORS, default=ERRORS)
    parser.add_argument("--only", default="", metavar="TEXT", help="only the places that have this in their names")
    parser.add_argument("--sample", type=int, metavar="N", help="only so many trials, at random")
    parser.add_argument("--seed", type=int, default=0, help="of that sample")
    return parser.parse_args()


def start_master(flags: argparse.Namespace, directory: Path, stack: ExitStack) -> Setting:
    agent_flags = []
    if flags.kind == "docker":
        engine = stack.enter_context(Engine())
        if not engine.flags:
            print("NOT CHECKED: no Docker engine can run")
            sys.exit()
        agent_flags = [it.removeprefix("--agent-flag=") for it in engine.flags]
    ports = reserve_ports(stack)
    cluster = Cluster(flags.program, directory, stack, {"m1": Host()}, {1: ports})
    cluster.start_masters()
    cluster.leader()
    return Setting(flags.program, directory, cluster.addresses[1], f"127.0.0.1:{ports.agent}", flags.kind, agent_flags)


def plan_trials(flags: argparse.Namespace, setting: Setting) -> list[tuple[str, Fault]]:
    trials = []
    for story in STORIES:
        result = run_trial(setting, story, story, None)
        assert not result.violation, f"{story}, without a fault: {result.violation}"
        places = [it for it in result.places if flags.only in str(it)]
        trials += [(story, Fault(it, error)) for it in places for error in flags.errors if it.can_fail_with(error)]
    if flags.sample:
        return random.Random(flags.seed).sample(sorted(trials), min(flags.sample, len(trials)))
    return trials


def main() -> None:
    flags = parse_flags()
    with workspace("file-faults") as (directory, stack):
        setting = start_master(flags, directory, stack)
        trials = plan_trials(flags, setting)
        print(f"{len(trials)} trials")
        pool = ProcessPoolExecutor(TRIALS_AT_ONCE)
        stack.callback(pool.shutdown, cancel_futures=True)
        results = [pool.submit(run_trial, setting, f"t{number}", *it) for number, it in enumerate(trials)]
        n_reached = n_wrong = 0
        for number, ((story, fault), future) in enumerate(zip(trials, results)):
            result = future.result()
            n_reached += result.has_failed_call
            if result.violation:
                n_wrong += 1
                print(f"WRONG t{number}, {story}, {fault.error} in {fault.place}: {result.violation}")
            if (number + 1) % PROGRESS_EVERY == 0:
                print(f"{number + 1} done")
        print(f"{flags.kind}: {n_reached} of {len(trials)} trials reached their place, {n_wrong} are wrong")
        assert n_wrong == 0, "the ledger contradicts the masters"
        assert n_reached > 0 and n_reached >= REACHED_RATIO_MIN * len(trials), "too few places were reached"


if __name__ == "__main__":
    main()
