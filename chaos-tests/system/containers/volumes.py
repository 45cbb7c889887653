"""The cases with external volumes."""

import json
from itertools import pairwise

from docker_cluster import IMAGE, DockerCluster, docker, sortable
from harness.http import Json
from harness.wait import until

START_POSTGRES = (
    "mkdir -p /run/postgresql && chown postgres /run/postgresql && cd /usr/lib/postgresql/*/bin"
    " && as='setpriv --reuid postgres --regid postgres --init-groups'"
    " && { [ -e $PGDATA/PG_VERSION ] || $as ./initdb --no-sync; } && exec $as ./postgres -c listen_addresses="
)


def app_with_volume(name: str, options: dict[str, str], **fields: Json) -> Json:
    external = {"name": name, "provider": "dvdi", "options": {f"dvdi/{key}": it for key, it in options.items()}}
    container = {"docker": {"image": IMAGE}, "volumes": [{"containerPath": "/data", "external": external}]}
    labels = {"REGENCY_MIN_UPTIME_SECONDS": "0"}
    return {"id": name, "cpus": 0.5, "mem": 256, "labels": labels, "container": container} | fields


def postgres_keeps_its_rows(cluster: DockerCluster) -> None:
    user = docker(cluster.engines["a1"], "run", "--rm", IMAGE, "id", "-u", "postgres")
    # The comma and the quotes must reach the driver.
    storage = cluster.storage / 'orders,"1"'
    storage.mkdir()
    options = {"driver": "rclone", "type": "local", "path": str(storage), "uid": user, "umask": "63"}
    options |= {"allow-other": "true", "vfs-cache-mode": "writes", "vfs-write-back": "0s"}
    check = {"protocol": "COMMAND", "command": {"value": "pg_isready"}, "intervalSeconds": 2, "timeoutSeconds": 1}

    def version(number: int) -> Json:
        env = {"VERSION": str(number), "PGDATA": "/data"}
        fields = {"cmd": START_POSTGRES, "env": env, "healthChecks": [check], "taskKillGracePeriodSeconds": 60}
        return app_with_volume("orders", options, **fields)

    def sql(statement: str) -> str:
        [(agent, container)] = cluster.containers("volume=orders", "status=running")
        return docker(cluster.engines[agent], "exec", "--user=postgres", container["Id"], "psql", "-qAtc", statement)

    n_rows = 0

    def has_all_rows(event: str) -> None:
        nonlocal n_rows
        assert sql("select count(*) from orders") == str(n_rows), event
        print(f"    {n_rows} rows {event}")
        sql("insert into orders select generate_series(1, 1000)")
        n_rows += 1000

    def serves(condition: str, is_new: Json) -> Json:
        def task() -> Json:
            app = cluster.app("orders")
            return next(filter(is_new, app["tasks"]), None) if app["tasksHealthy"] and not app["deployments"] else None

        return until(condition, task, seconds=180)

    cluster.apply(version(1))
    sql("create table orders (id int)")
    has_all_rows("at the start")
    assert (storage / "PG_VERSION").exists()

    [first] = cluster.app("orders")["tasks"]
    cluster.regency("agents", "drain", first["slaveId"])
    serves("it has moved", lambda it: it["slaveId"] != first["slaveId"] and it["state"] == "TASK_RUNNING")
    has_all_rows("after a drain")
    cluster.regency("agents", "reactivate", first["slaveId"])

    cluster.apply(version(2))
    has_all_rows("after an upgrade")

    leader = cluster.leader()
    cluster.apply(version(3), "--detach")
    cluster.stop(f"m{leader}")
    cluster.start_master(leader)
    serves("version 3 serves", lambda _: True)
    has_all_rows("after an upgrade through a failover")

    assert "belongs to /orders" in cluster.apply(version(3) | {"id": "copy"}, status=1)
    assert "external volume 'orders'" in cluster.regency("service", "scale", "orders", "2", status=1)
    cluster.regency("service", "remove", "orders", "--detach")
    cluster.apply(version(4), "--force")
    has_all_rows("after the removal and creation of the app")

    cluster.regency("service", "remove", "orders")
    assert "left behind" in cluster.regency("volume", "list")
    cluster.regency("volume", "release", "orders")
    cluster.apply(version(4) | {"id": "copy"})
    has_all_rows("in another app, after the release")
    cluster.regency("service", "remove", "copy")

    users = cluster.containers("volume=orders")
    assert len(users) == 6 and len({agent for agent, _ in users}) == 2, users
    for (_, earlier), (_, later) in pairwise(users):
        assert sortable(earlier["State"]["FinishedAt"]) < sortable(later["State"]["StartedAt"]), (earlier, later)


def failure_of(cluster: DockerCluster, app: Json) -> str:
    cluster.apply(app | {"backoffSeconds": 300}, "--detach", "--force")
    failure = until("it fails", lambda: cluster.app(app["id"]).get("lastTaskFailure"))
    cluster.regency("service", "remove", app["id"], "--force")
    return failure["message"]


def bad_volumes_are_named(cluster: DockerCluster) -> None:
    app = app_with_volume("unplugged", {"driver": "absent"}, cmd="sleep 600")
    app["container"]["docker"]["image"] = "127.0.0.1:1/not-pulled"
    message = failure_of(cluster, app)
    assert "driver 'absent'" in message and "pull" not in message, message

    def scratch(size: str) -> Json:
        options = {"driver": "local", "type": "tmpfs", "device": "tmpfs", "o": f"size={size},mode=0700"}
        return app_with_volume("scratch", options, cmd="exec sleep 600", constraints=[["hostname", "IS", "127.0.0.11"]])

    cluster.apply(scratch("1m"))
    (cluster.directory / "app.json").write_text(json.dumps(scratch("2m")))
    assert "count only when Docker creates it" in cluster.regency("plan", "app.json")
    assert "another option 'o'" in failure_of(cluster, scratch("2m"))

    cluster.stop("a1")
    cluster.more_agent_flags = ["--allowed-host-paths=/srv"]
    cluster.start_agent("a1")
    assert "--allowed-host-paths" in failure_of(cluster, scratch("1m"))
