"""Faults of masters, agents and frameworks. Each must change a panel, and its runbook must work while it lasts."""

import asyncio
import os
import re
import signal

import panels
from harness import CHECKOUT
from harness.framework import Framework
from harness.http import Client, Json
from harness.wait import eventually, until
from panels import Panel
from problem_cluster import DISK_BYTES, PROBLEM_SECONDS_MAX, ProblemCluster
from problems import apply
from view import View

MIB = 1 << 20
UNREAD_BYTES = 64 * MIB
# A framework counts as declining only after two minutes.
DECLINING_SECONDS_MAX = 120 + PROBLEM_SECONDS_MAX


async def decline(framework: Framework, offer: Json) -> None:
    framework.decline(offer)


async def launch(framework: Framework, offer: Json) -> None:
    await framework.launch(offer, 0.1, 32, "sleep 20")
    await framework.call("SUPPRESS")


async def subscribe(leader: Client, name: str, answer: object = decline, **fields: object) -> Framework:
    """Its role has its name."""
    framework = Framework(leader.address, name, name, answer, leader.context)
    await framework.subscribe(**fields)
    return framework


def change_leader(view: View, cause: signal.Signals) -> None:
    cluster = view.cluster
    old, (first, second) = cluster.leader(), cluster.followers()
    # Its shortened waiting time is that of a slow restart.
    view.expect("master-down", cluster.addresses[old], labels={"instance": cluster.addresses[old]})
    term = cluster.master(old).get("/regency/status")["term"]
    panel = Panel("Leader, and for how long")
    process = cluster.processes[f"m{old}"]

    async def fault() -> int:
        # The record has the time until a framework gets offers again.
        framework = await subscribe(cluster.master(old), "returns", failover_timeout=3600)
        process.send_signal(cause)
        framework.close()
        new = cluster.leader_among(first, second)
        if cause == signal.SIGSTOP:
            process.send_signal(signal.SIGCONT)
        else:
            process.wait()
            cluster.start_master(old)
        offers: asyncio.Queue[Json] = asyncio.Queue()
        framework = await subscribe(cluster.master(new), "returns", lambda _, it: offers.put(it), id=framework.id)
        await asyncio.wait_for(offers.get(), PROBLEM_SECONDS_MAX)
        await framework.end()
        return new

    new = asyncio.run(fault())

    def record() -> Json:
        changes = cluster.master(new).get("/regency/status")["leader_changes"]
        found = [it for it in changes if it["term"] > term and (it.get("from") or {}).get("id") == old]
        assert found, f"no record of the change from master {old}: {changes}"
        return found[0]

    view.say(f"record: {eventually(record, 90)['reason']}")
    panel.await_change()
    eventually(cluster.is_healthy)
    view.run_runbook("leader-changes-often")


def leader_killed(view: View) -> None:
    """The leader is killed, and started again."""
    change_leader(view, signal.SIGKILL)


def leader_frozen(view: View) -> None:
    """The leader is stopped until another master leads."""
    change_leader(view, signal.SIGSTOP)


def follower_frozen(view: View) -> None:
    """A follower is stopped."""
    node = view.cluster.followers()[0]
    instance, process = view.cluster.addresses[node], view.cluster.processes[f"m{node}"]
    down = view.expect("master-down", instance, labels={"instance": instance})
    panel = Panel("Masters")
    process.send_signal(signal.SIGSTOP)
    try:
        view.alerts(down, panel)
    finally:
        process.send_signal(signal.SIGCONT)
    view.alert_ends(down)


def shrink_disk(cluster: ProblemCluster, node: int, free_bytes: int, level: str) -> None:
    def resize() -> None:
        disk = os.statvfs(cluster.data_dir(node))
        cluster.resize_disk(node, (disk.f_blocks - disk.f_bfree) * disk.f_frsize + free_bytes)

    # It is refused if the master has written more in between.
    eventually(resize)
    until(f"the disk is {level}", lambda: cluster.master(node).get("/regency/status")["disk"]["level"] == level)


def disk_low(view: View) -> None:
    """Less than the reserve is free on the leader's disk."""
    cluster = view.cluster
    node = cluster.leader()
    instance = cluster.addresses[node]
    low = view.expect("disk-low", instance, labels={"instance": instance})
    panel = Panel("What is wrong")
    shrink_disk(cluster, node, 64 * MIB, "low")
    view.alerts(low, panel, {"/var/lib/regency/master": str(cluster.data_dir(node))}, INSTANCE=instance)
    cluster.resize_disk(node, DISK_BYTES)
    view.alert_ends(low)


def no_writes(view: View) -> None:
    """The disk of one follower is full, and then the other is stopped."""
    cluster = view.cluster
    full, stopped = cluster.followers()
    outage = view.expect("no-leader", "no leader", labels={})
    panel = Panel("Writes")
    shrink_disk(cluster, full, 0, "full")
    cluster.stop(f"m{stopped}", signal.SIGTERM)
    view.alerts(outage, panel)
    cluster.start_master(stopped)
    cluster.resize_disk(full, DISK_BYTES)
    view.alert_ends(outage)


def masters_dead(view: View) -> None:
    """All masters are killed."""
    silence = view.expect("no-master-answers", "no master", labels={})
    panel = Panel("Writes")
    for node in view.cluster.ports:
        view.cluster.stop(f"m{node}")
    view.alerts(silence, panel)
    view.cluster.start_masters()
    view.alert_ends(silence)


def agent_dead(view: View) -> None:
    """An agent is killed."""
    unreachable = view.expect("agent-unreachable", "a2.example")
    panel = Panel("Agents")
    view.cluster.stop("a2")
    view.alerts(unreachable, panel, seconds=2 * PROBLEM_SECONDS_MAX)
    view.cluster.start_agent("a2")
    view.alert_ends(unreachable)


def set_quota(cluster: ProblemCluster, role: str, guarantees: dict[str, float], limits: dict[str, float]) -> None:
    amounts = {
        kind: {name: {"value": value} for name, value in values.items()}
        for kind, values in (("guarantees", guarantees), ("limits", limits))
    }
    call = {"type": "UPDATE_QUOTA", "update_quota": {"force": True, "quota_configs": [{"role": role} | amounts]}}
    cluster.leading().request("POST", "/api/v1", call)


def declining(view: View) -> None:
    """A framework declines every offer, while another waits."""
    declines = view.expect("framework-declines-all", "decline every offer", labels={})
    panel = Panel("Decline everything")
    # The allocator lets no framework starve another, so the waiting needs a cause of its own.
    set_quota(view.cluster, "waits", {}, {"cpus": 0, "mem": 0})

    async def fault() -> None:
        frameworks = [await subscribe(view.cluster.leading(), name) for name in ("waits", "declines")]
        await asyncio.to_thread(view.alerts, declines, panel, seconds=DECLINING_SECONDS_MAX, ROLE="waits")
        for framework in frameworks:
            await framework.end()

    asyncio.run(fault())
    view.alert_ends(declines)


def slow_reader(view: View) -> None:
    """A framework leaves 64 MiB of events unread."""
    cluster = view.cluster
    slow = view.expect("framework-reads-slowly", "does not read", labels={})
    panel = Panel("Unread events")
    # So that it holds no offers.
    set_quota(cluster, "reader", {}, {"cpus": 0, "mem": 0})
    leader = cluster.leading()
    # Each is unknown, and is answered by an event with its long name.
    tasks = [{"task_id": {"value": f"{n:020000}"}} for n in range(100)]

    def unread_bytes() -> float:
        metrics = leader.request("GET", "/metrics")
        return float(re.findall(r"^regency_master_framework_stream_bytes_max (\S+)", metrics, re.M)[0])

    async def fault() -> None:
        framework = await subscribe(leader, "reader")
        framework.reading.cancel()
        for _ in range(200):
            if await asyncio.to_thread(unread_bytes) >= UNREAD_BYTES:
                break
            await framework.call("RECONCILE", tasks=tasks)
        await asyncio.to_thread(view.alerts, slow, panel)
        await framework.end()

    asyncio.run(fault())
    view.alert_ends(slow)


def work(view: View) -> None:
    """No fault: a task under a quota, a job, an app that scales and an agent group give the other panels data."""
    cluster = view.cluster
    set_quota(cluster, "work", {"cpus": 0.1, "mem": 16}, {"cpus": 100, "mem": 100_000})
    cluster.leading().request("POST", "/regency/jobs", {"id": "idle", "run": {"cmd": "true"}})
    apply(cluster, "/scaled", "sleep 3600", "a1.example", autoscale={"max": 2, "cpuPercent": 60, "warmUpSeconds": 1})
    cluster.regency("agents", "group", "set", "workers", "--resources=cpus:1;mem:512", "--max=1")

    def scaling_has_data() -> None:
        panels.draw(60, "--check", "--strict", f"{CHECKOUT}/grafana/regency-scaling.json")

    async def run_task() -> None:
        framework = await subscribe(cluster.leading(), "work", launch)
        await asyncio.to_thread(until, "its task has finished", lambda: has_finished_task(cluster, "work"), 60, 1)
        await framework.end()

    asyncio.run(run_task())
    eventually(scaling_has_data, 180)


def has_finished_task(cluster: ProblemCluster, name: str) -> bool:
    frameworks = cluster.leading().get("/frameworks")["frameworks"]
    return any(it["name"] == name and it["completed_tasks"] for it in frameworks)
