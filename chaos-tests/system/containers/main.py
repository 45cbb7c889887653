"""Runs the cases with external volumes, and those with networks."""

import json
import sys
from pathlib import Path

from docker_cluster import IMAGE, DockerCluster, docker, sortable
from harness.http import Client
from harness.local_cluster import LocalCluster
from harness.wait import eventually, until
from harness.workspace import workspace
from volumes import bad_volumes_are_named, postgres_keeps_its_rows

NGINX_CONFIG = "events {} http { server { listen 80; location / { proxy_pass http://127.0.0.1:8000; } } }"


def nginx_reaches_its_app_on_loopback(cluster: DockerCluster) -> None:
    for kind in ("DOCKER", "MESOS"):
        # It ends only if the network is still there.
        flusher = "trap 'sleep 1; ip address show eth0 && exit' TERM; while sleep 0.1; do :; done"
        nginx = "exec nginx -c $MESOS_SANDBOX/nginx.conf -g 'daemon off;'"
        app = {
            "id": "web",
            "cmd": "exec httpd -f -p 127.0.0.1:8000 -h $REGENCY_SHARED",
            "cpus": 0.2,
            "networks": [{"mode": "container/bridge"}],
            "container": {"type": kind, "docker": {"image": "busybox"}, "portMappings": [{"containerPort": 80}]},
            "files": [{"path": "nginx.conf", "text": NGINX_CONFIG}],
            "init": [{"name": "page", "cmd": "ip address show eth0 && echo served >$REGENCY_SHARED/index.html"}],
            "sidecars": [{"name": "nginx", "image": IMAGE, "cmd": nginx}, {"name": "flusher", "cmd": flusher}],
            "healthChecks": [{"protocol": "MESOS_HTTP", "intervalSeconds": 2, "timeoutSeconds": 1}],
        }
        cluster.apply(app)
        [task] = cluster.app("web")["tasks"]
        of_task = f"label=MESOS_TASK_ID={task['id']}"
        (agent, step), (_, owner), _, _ = cluster.containers(of_task)
        assert not step["HostConfig"]["PortBindings"]
        assert task["ipAddresses"][0]["ipAddress"] == owner["NetworkSettings"]["IPAddress"], task

        client = Client(f"{task['host']}:{task['ports'][0]}")
        assert client.request("GET", "/") == "served\n"
        cluster.stop(agent)
        assert client.request("GET", "/") == "served\n"
        cluster.start_agent(agent)
        eventually(lambda: cluster.regency("exec", "web", "--", "wget", "-qO-", "127.0.0.1"))
        assert client.request("GET", "/") == "served\n"
        [same] = cluster.app("web")["tasks"]
        assert (same["id"], same["ipAddresses"]) == (task["id"], task["ipAddresses"]), same

        cluster.regency("service", "remove", "web")
        _, first, second, main = (it["State"] for _, it in cluster.containers(of_task))
        assert sortable(main["FinishedAt"]) < sortable(second["FinishedAt"]) < sortable(first["FinishedAt"])
        assert second["ExitCode"] == 0, second


def a_plan_names_a_missing_network(cluster: DockerCluster) -> None:
    app = {"id": "a", "networks": [{"mode": "container", "name": "dcos"}], "container": {"docker": {"image": IMAGE}}}
    (cluster.directory / "app.json").write_text(json.dumps(app))

    def plan() -> str:
        return cluster.regency("plan", "app.json", status=None)

    until("the plan warns", lambda: "no agent reports a Docker network 'dcos'" in plan(), details=plan)
    docker(cluster.engines["a2"], "network", "create", "dcos")
    until("the network is known", lambda: "warning" not in plan(), seconds=180, interval=2, details=plan)


def a_local_cluster_leaves_no_container(cluster: DockerCluster) -> None:
    engine = cluster.engines["a1"]
    before = set(docker(engine, "ps", "--all", "--quiet").split())
    with LocalCluster(str(cluster.program), "--masters=1", *engine.flags) as local:
        app = {"cmd": "sleep 600", "cpus": 0.1, "instances": 2, "container": {"docker": {"image": "busybox"}}}
        local.client(local.leader()).call("PUT", "/v2/apps/left", app)
        until("both run", lambda: len(set(docker(engine, "ps", "--quiet").split()) - before) == 2)
    assert set(docker(engine, "ps", "--all", "--quiet").split()) == before


CASES = [
    nginx_reaches_its_app_on_loopback,
    a_plan_names_a_missing_network,
    a_local_cluster_leaves_no_container,
    postgres_keeps_its_rows,
    bad_volumes_are_named,
]


def main(program: str, image: str, *names: str) -> None:
    by_name = {it.__name__: it for it in CASES}
    cases = [by_name[it] for it in names or by_name]
    with workspace("containers") as (directory, stack):
        cluster = DockerCluster(Path(program), image, directory, stack)
        until("both agents are there", lambda: len(cluster.master(cluster.leader()).get("/slaves")["slaves"]) == 2)
        for case in cases:
            case(cluster)
            print("ok ", case.__name__.replace("_", " "))


if __name__ == "__main__":
    main(*sys.argv[1:])
