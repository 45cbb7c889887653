"""Two gangs that each need 60 % of the cluster finish an all-reduce of PyTorch, while small jobs keep it full.

usage: chaos-tests/clients/pytorch/run BINARY
"""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import torch
from harness.local_cluster import LocalCluster
from harness.wait import until

MEMBERS = 3
PATIENCE_SECONDS = 600
# Two agents with five cpus each; a member takes two.
FLAGS = ["--masters=1", "--timing=wan", "--agents=2", "--agent-resources=cpus:5;mem:8192"]


def regency(cluster: LocalCluster, *arguments: str, text: str = "") -> str:
    command = [sys.argv[1], *arguments, "--masters", cluster.addresses()]
    return subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, check=True).stdout


def latest(cluster: LocalCluster, job: str) -> dict[str, Any]:
    return cluster.get(cluster.leader(), f"/regency/jobs/{job}/runs/latest")


def gang(name: str, ledger: Path) -> dict[str, Any]:
    cmd = f"exec {sys.executable} {Path(__file__).with_name('all_reduce.py')} {ledger}"
    # Gloo would listen at the address of the host name.
    run = {"cmd": cmd, "gang": MEMBERS, "cpus": 2, "mem": 1500, "env": {"GLOO_SOCKET_IFNAME": "lo"}}
    return {"id": name, "run": {**run, "pools": [name]}}


with LocalCluster(sys.argv[1], *FLAGS) as cluster:
    ledgers = {name: Path(cluster.dir, name) for name in ("first", "second")}
    for pool in (*ledgers, "small"):
        regency(cluster, "pool", "set", pool)
    small = {"id": "small", "run": {"cmd": "sleep 1.$REGENCY_INDEX", "mem": 32, "count": 100_000, "pools": ["small"]}}
    regency(cluster, "job", "apply", "-", text=json.dumps([small, *(gang(*it) for it in ledgers.items())]))
    regency(cluster, "job", "run", "--detach", "small")
    until(
        "the cluster is full",
        lambda: latest(cluster, "small")["indexes"]["running"] == 10,
        PATIENCE_SECONDS,
        interval=1,
    )
    for name in ledgers:
        regency(cluster, "job", "run", "--detach", name)
    until(
        "both gangs have ended",
        lambda: all(latest(cluster, name)["finishedMs"] for name in ledgers),
        PATIENCE_SECONDS,
        interval=1,
    )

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
