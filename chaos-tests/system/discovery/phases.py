"""The changes and faults. Each leaves a healthy cluster, so that any selection can run."""

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from signal import SIGCONT, SIGKILL, SIGSTOP, SIGTERM

import definitions
from definitions import OUTAGE_SECONDS
from harness.load import Load
from harness.machines import ADDRESSES, AGENTS, MACHINES, MASTERS, Machines
from harness.wait import eventually
from shop import WEB_APPS, Shop, has_series
from traffic import firewall, moving_route, restore, shutdown

UPGRADES = int(os.environ.get("UPGRADES", 10))


@contextmanager
def same_tasks(shop: Shop, *apps: str) -> Iterator[None]:
    before = shop.tasks(*apps)
    yield
    after = shop.tasks(*apps)
    assert before == after, f"{before - after} were replaced by {after - before}"


def upgrades(shop: Shop, load: Load) -> None:
    load.begin(f"{UPGRADES} upgrades")
    for _ in range(UPGRADES):
        shop.upgrade()


def scale_down(shop: Shop, load: Load) -> None:
    load.begin("scale-down")
    shop.instances -= 1
    shop.cluster.regency("service", "scale", "/shop/web", str(shop.instances))
    eventually(shop.is_settled, 30)


def drain(shop: Shop, load: Load) -> None:
    load.begin("gentle drain")
    assert ADDRESSES["a3"] in {it["address"] for it in shop.endpoints("web")}, "there is nothing to drain"
    shop.cluster.regency("agents", "drain", "--gently", "--wait", "a3.example")
    eventually(shop.is_settled, 30)
    assert {it["address"] for it in shop.endpoints("web")} == {ADDRESSES["a2"]}
    shop.cluster.regency("agents", "reactivate", "a3.example")


def followed_leader(cluster: Machines) -> int:
    """Makes the master lead that Traefik's discovery follows, so that one fault hits both."""
    followed = cluster.health("edge")["master"]
    assert followed, "the discovery follows no master"
    [node] = [it for it in MASTERS if f"m{it}.example" in followed]
    if cluster.leader() != node:
        cluster.regency("members", "transfer-leader", str(node))
    assert cluster.leader() == node and cluster.health("edge")["master"] == followed
    return node


def killed_leader(shop: Shop, load: Load) -> None:
    """Between withdrawal and signal: the next leader must keep the delay."""
    load.begin("killed leader")
    leader = eventually(lambda: followed_leader(shop.cluster), 30)
    old = shop.begin_upgrade()

    def has_withdrawn() -> None:
        assert any(it["task"] in old and not it["serving"] for it in shop.endpoints("web")), "none is withdrawn"

    eventually(has_withdrawn, 60)
    shop.cluster.stop(f"m{leader}", SIGKILL)
    shop.finish_upgrade(old)
    shop.cluster.start_master(leader)


def frozen_leader(shop: Shop, load: Load) -> None:
    """While new instances start: the next leader withdraws the old ones, and the frozen one does not tell of it."""
    load.begin("frozen leader")
    leader = eventually(lambda: followed_leader(shop.cluster), 30)
    process = shop.cluster.processes[f"m{leader}"]
    old = shop.begin_upgrade()
    process.send_signal(SIGSTOP)
    shop.finish_upgrade(old)
    process.send_signal(SIGCONT)


def agent_restarts(shop: Shop, load: Load) -> None:
    load.begin("restart of each agent")
    cluster = shop.cluster

    def is_missed() -> None:
        status = cluster.status(status=None)
        assert "2 attached" in status, status

    with same_tasks(shop, "db", *WEB_APPS):
        for name, cause in zip(AGENTS, (SIGKILL, SIGKILL, SIGTERM)):
            cluster.stop(name, cause)
            eventually(is_missed, 30)
            cluster.start_agent(name)
            eventually(cluster.is_healthy, 60)


def outage(shop: Shop, load: Load) -> None:
    load.begin("no masters")
    cluster = shop.cluster
    is_reachable = partial(shop.is_reachable, *shop.addresses())

    def watch_half() -> None:
        end = time.monotonic() + OUTAGE_SECONDS / 2
        while (left := end - time.monotonic()) > 0:
            time.sleep(min(left, 20))
            is_reachable()
        for machine in MACHINES:
            eventually(partial(cluster.has_status, machine, "stale"), 30)
        eventually(lambda: has_series("regency_discovery_stale == 1"), 30)

    with same_tasks(shop, "db", *WEB_APPS):
        for node in MASTERS:
            cluster.stop(f"m{node}", SIGKILL)
        watch_half()

        # It resets connections, as docs/workloads/stable-ports.md says.
        # Traefik restarts too, or it would remember the routes.
        load.begin("  discoveries restart", may_fail=True)
        for machine in MACHINES:
            cluster.stop(f"discovery-{machine}", SIGTERM if machine == "a3" else SIGKILL)
            cluster.start_discovery(machine)
        eventually(is_reachable, 30)
        load.begin("  Traefik restarts", may_fail=True)
        cluster.stop("traefik", SIGKILL)
        cluster.start_traefik()
        eventually(shop.all_respond, 30)
        load.begin("  from the saved lists")
        watch_half()

        load.begin("  masters return, upgrade")
        for node in MASTERS:
            cluster.start_master(node)
        eventually(cluster.is_healthy, 60)
    shop.upgrade()


def database(shop: Shop, load: Load) -> None:
    with same_tasks(shop, *WEB_APPS):
        load.begin("the database restarts", may_fail=True)
        shop.database_port += 1
        shop.apply(definitions.database(shop.database_port))
        load.begin("  on another port")
        shop.all_respond()
        eventually(lambda: shop.is_reachable(*shop.addresses()), 10)


def job(shop: Shop, load: Load) -> None:
    load.begin("a job with an upstream")
    shop.apply(definitions.report(), kind="job")
    output = shop.cluster.regency("job", "run", "report")
    assert "12 apples" in output, output


def missing_discovery(shop: Shop, load: Load) -> None:
    cluster = shop.cluster

    def is_shown() -> None:
        status = cluster.status(status=None)
        assert "discovery-missing" in status and "a2.example" in status, status

    with same_tasks(shop, "db", *WEB_APPS):
        load.begin("a discovery is missing", may_fail=True)
        cluster.stop("discovery-a2", SIGTERM)
        eventually(is_shown, 60)
        cluster.start_discovery("a2")
        eventually(cluster.is_healthy, 60)
        load.begin("  and is back")


PHASES = (
    upgrades,
    drain,
    killed_leader,
    frozen_leader,
    agent_restarts,
    outage,
    scale_down,
    database,
    job,
    missing_discovery,
    moving_route,
    firewall,
    shutdown,
    restore,
)
