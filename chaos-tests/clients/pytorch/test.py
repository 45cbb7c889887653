"""Two gangs that each need 60 % of the cluster finish an all-reduce of PyTorch, while small jobs keep it full.

usage: chaos-tests/clients/pytorch/run BINARY
"""

import json
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import torch
from cluster import Cluster

MEMBERS = 3
PATIENCE_SECONDS = 600
# Two agents with five cpus each; a member takes two.
FLAGS = ["--timing=wan", "--agents=2", "--agent-resources=cpus:5;mem:8192"]


def regency(cluster: Cluster, *arguments: str, text: str = "") -> str:
    masters = ",".join(master["http"] for master in cluster.masters)
    command = [sys.argv[1], *arguments, "--masters", masters]
    return subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, check=True).stdout


def latest(cluster: Cluster, job: str) -> dict[str, Any]:
    return cluster.get(cluster.leader(), f"/regency/jobs/{job}/runs/latest")


def wait(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.time() + PATIENCE_SECONDS
    while not condition():
        assert time.time() < deadline, f"waited in vain for {what}"
        time.sleep(0.2)


def gang(name: str, ledger: Path) -> dict[str, Any]:
    cmd = f"exec {sys.executable} {Path(__file__).with_name('all_reduce.py')} {ledger}"
    # Gloo would listen at the address of the host name.
    run = {"cmd": cmd, "gang": MEMBERS, "cpus": 2, "mem": 1500, "env": {"GLOO_SOCKET_IFNAME": "lo"}}
    return {"id": name, "run": {**run, "pools": [name]}}


with Cluster(sys.argv[1], *FLAGS) as cluster:
    ledgers = {name: Path(cluster.dir, name) for name in ("first", "second")}
    for pool in (*ledgers, "small"):
        regency(cluster, "pool", "set", pool)
    small = {"id": "small", "run": {"cmd": "sleep 1.$REGENCY_INDEX", "mem": 32, "count": 100_000, "pools": ["small"]}}
    regency(cluster, "job", "apply", "-", text=json.dumps([small, *(gang(*it) for it in ledgers.items())]))
    regency(cluster, "job", "run", "--detach", "small")
    wait("a full cluster", lambda: latest(cluster, "small")["indexes"]["running"] == 10)
    for name in ledgers:
        regency(cluster, "job", "run", "--detach", name)
    wait("both gangs", lambda: all(latest(cluster, name)["finishedMs"] for name in ledgers))

    runs = sorted((latest(cluster, name) for name in ledgers), key=lambda run: run["startedMs"])
    for run in runs:
        assert (run["state"], run["launches"]) == ("succeeded", MEMBERS), run
        lines = sorted(ledgers[run["job"]].read_text().splitlines())
        assert lines == [f"{rank} {MEMBERS} 6 6" for rank in range(MEMBERS)], lines
        waited, took = (run["startedMs"] - run["createdMs"]) / 1000, (run["finishedMs"] - run["startedMs"]) / 1000
        print(f"ok: gang {run['job']} waited {waited:.1f} s, and reduced in {took:.1f} s")
    small_run = latest(cluster, "small")
    assert small_run["indexes"]["failed"] == 0 and small_run["indexes"]["succeeded"] > 10, small_run
    print(f"ok: PyTorch {torch.__version__}, amid {small_run['indexes']['succeeded']} small tasks")
