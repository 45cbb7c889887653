"""Rollouts and faults of the shop under one load. Each phase builds on the one before; see `run`."""

import json
import sys
from pathlib import Path
from signal import SIGKILL

from harness.load import Load
from harness.machines import ADDRESSES, TRAEFIK_PORT
from harness.wait import eventually
from harness.workspace import workspace
from project import Project
from shop_cluster import WEB, ShopCluster

BROKEN_MIGRATION = "alter table stok add price integer;\n"
# It records each run, and lasts until the test releases it.
SLOW_MIGRATION = """
insert into runs values (false);
do $$ begin while not (select bool_or(released) from runs) loop perform pg_sleep(0.2); end loop; end $$;
"""


def failed_migration(cluster: ShopCluster, project: Project, load: Load) -> None:
    load.begin("failed migration")
    old = cluster.serving(WEB)
    project.append("schema.sql", BROKEN_MIGRATION)
    project.replace("nginx.conf", "Hello", "Welcome")
    output = cluster.regency("apply", "shop", status=1)
    assert 'relation "stok" does not exist' in output, output
    assert cluster.serving(WEB) == old

    load.begin("  an instance crashes", may_fail=True)
    victim = min(old)
    # The session may end with its instance.
    output = cluster.regency("exec", victim, "--", "sh", "-c", "kill -9 $(cat nginx.pid)", status=None)

    def has_ended() -> None:
        assert victim not in cluster.serving(WEB), output

    eventually(has_ended, 60)
    cluster.await_greetings("Hello", "Hello")
    assert "beforeDeploy failed" in cluster.regency("service", "status", WEB)


def killed_leader(cluster: ShopCluster, project: Project, load: Load) -> None:
    load.begin("leader dies in migration")
    cluster.query("create table runs (released boolean)")
    project.replace("schema.sql", BROKEN_MIGRATION, SLOW_MIGRATION)
    cluster.regency("apply", "shop", "--detach")
    eventually(lambda: has_migrations(cluster, 1), 60)
    leader = cluster.leader()
    cluster.stop(f"m{leader}", SIGKILL)
    cluster.await_greetings("Hello", "Hello")
    cluster.query("update runs set released = true")
    cluster.apply_until_canary()
    cluster.start_master(leader)
    has_migrations(cluster, 1)


def has_migrations(cluster: ShopCluster, expected: int) -> None:
    count = int(cluster.query("select count(*) from runs"))
    assert count == expected, f"the migration ran {count} times, not {expected}"


def canaries(cluster: ShopCluster, project: Project, load: Load) -> None:
    load.begin("canary promoted")
    cluster.await_greetings("Hello", "Hello", "Welcome")
    cluster.regency("service", "promote", WEB)
    cluster.await_greetings("Welcome", "Welcome")
    has_migrations(cluster, 1)

    load.begin("canary rolled back")
    old = cluster.serving(WEB)
    project.replace("nginx.conf", "Welcome", "Goodbye")
    cluster.apply_until_canary()
    cluster.await_greetings("Welcome", "Welcome", "Goodbye")
    cluster.regency("service", "rollback", WEB)
    cluster.await_greetings("Welcome", "Welcome")
    assert cluster.serving(WEB) == old
    has_migrations(cluster, 2)


def changed_file(cluster: ShopCluster, project: Project, load: Load) -> None:
    load.begin("changed file rolled back")
    project.replace("nginx.conf", "Goodbye", "Ahoy")
    cluster.apply_until_canary()
    cluster.regency("service", "promote", WEB)
    cluster.await_greetings("Ahoy", "Ahoy")
    cluster.regency("service", "rollback", WEB)
    cluster.await_greetings("Welcome", "Welcome")
    has_migrations(cluster, 3)
    project.replace("nginx.conf", "Ahoy", "Welcome")
    plan = cluster.regency("plan", "shop")
    assert "no changes" in plan.splitlines(), plan


def agent_restart(cluster: ShopCluster, project: Project, load: Load) -> None:
    """The first step outlasts a restart of its agent, and the second ends while the agent is down."""
    load.begin("agent dies in init")
    folder = cluster.directory
    names = ("first", "second", "third")
    events = [f"{name} {event}" for name in names for event in ("began", "ended")]
    for name in names:
        script = f"cd {folder}; echo $HOST >host; echo {name} began >>steps; "
        script += f"until [ -e {name} ]; do sleep 0.2; done; echo {name} ended >>steps"
        project.replace("shop.yaml", "sidecars:", f"  - {json.dumps({'name': name, 'cmd': script})}\nsidecars:")

    def has_reached(event: str) -> None:
        lines = (folder / "steps").read_text().splitlines()
        assert lines == events[: events.index(event) + 1], lines

    def is_missed() -> None:
        status = cluster.status(status=None)
        assert "1 attached" in status, status

    cluster.regency("apply", "shop", "--detach")
    eventually(lambda: has_reached("first began"), 60)
    agent = (folder / "host").read_text().partition(".")[0]
    cluster.stop(agent, SIGKILL)
    eventually(is_missed, 30)
    cluster.start_agent(agent)
    eventually(cluster.is_healthy, 60)
    has_reached("first began")
    (folder / "first").touch()
    eventually(lambda: has_reached("second began"), 60)
    cluster.stop(agent, SIGKILL)
    (folder / "second").touch()
    eventually(lambda: has_reached("second ended"), 60)
    (folder / "third").touch()
    cluster.start_agent(agent)
    cluster.apply_until_canary()
    has_reached("third ended")
    cluster.regency("service", "rollback", WEB)


def new_agent(cluster: ShopCluster, load: Load) -> None:
    load.begin("an agent joins")
    cluster.has_exporters(2)
    cluster.add_agent("a3")
    eventually(lambda: cluster.has_exporters(3), 60)
    cluster.regency("service", "scale", WEB, "3")
    cluster.await_greetings("Welcome", "Welcome", "Welcome")


def drain(cluster: ShopCluster, load: Load) -> None:
    load.begin("an agent is drained")
    [address] = cluster.serving("/shop/db").values()
    agent = "a2" if address == ADDRESSES["a1"] else "a1"
    [web] = [task for task, it in cluster.serving(WEB).items() if it == ADDRESSES[agent]]
    [exporter] = [task for task, it in cluster.serving("/node-exporter").items() if it == ADDRESSES[agent]]
    cluster.regency("agents", "drain", "--gently", "--wait", f"{agent}.example")
    assert cluster.kill_time(exporter) > cluster.kill_time(web), "the exporter did not stop last"
    cluster.has_exporters(2)
    cluster.await_greetings("Welcome", "Welcome", "Welcome")
    cluster.regency("agents", "reactivate", f"{agent}.example")
    eventually(lambda: cluster.has_exporters(3), 60)


def main(program: str) -> None:
    with workspace("applications") as (directory, stack):
        project = Project(directory)
        cluster = ShopCluster(Path(program), directory, stack)
        cluster.start()
        cluster.regency("apply", "shop")
        cluster.await_greetings("Hello", "Hello")
        load = Load(TRAEFIK_PORT, [("shop.example", 0.2)] * 2, "the job")
        with load.running():
            assert "12 apples" in cluster.regency("job", "run", "shop.report")
            for phase in (failed_migration, killed_leader, canaries, changed_file, agent_restart):
                phase(cluster, project, load)
            new_agent(cluster, load)
            drain(cluster, load)
            eventually(cluster.is_healthy, 60)
    print("all phases passed")


if __name__ == "__main__":
    main(*sys.argv[1:])
