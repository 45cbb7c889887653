"""The apps and the job. The database is alone on a1, so that each query crosses the network."""

import os
from pathlib import Path
from typing import Any

Definition = dict[str, Any]

# More than Traefik's poll and throttle (1 s each), the time to leave a frozen master (3 s), and a request.
DELAY_SECONDS = int(os.environ.get("DELAY_SECONDS", 6))
OUTAGE_SECONDS = int(os.environ.get("OUTAGE_SECONDS", 300))
POSTGRES = max(Path("/usr/lib/postgresql").glob("*/bin/postgres")).parent
SERVER = Path(__file__).resolve().with_name("web.py")
VIP_NAME = "shopdb.marathon.l4lb.thisdcos.directory"
UPSTREAMS = {"DB": "/shop/db:pg"}
CHECK_TIMES = {"intervalSeconds": 1, "timeoutSeconds": 10, "delaySeconds": 0}
ON_HOST = {
    "cpus": 0.1,
    "cmd": f"exec /usr/bin/python3 {SERVER} $PORT0",
    "portDefinitions": [{"port": 0, "name": "http"}],
    "healthChecks": [{"protocol": "MESOS_HTTP", "path": "/"} | CHECK_TIMES],
}
# The image has no Python, and gets that of the machine.
MOUNTS = [it for it in ("/usr", "/lib", "/lib64", str(SERVER)) if Path(it).exists()]
ON_BRIDGE = {
    "cpus": 0.1,
    "cmd": f"exec /usr/bin/python3 {SERVER} 8080",
    "networks": [{"mode": "container/bridge"}],
    "container": {
        "type": "DOCKER",
        "docker": {"image": "busybox"},
        "portMappings": [{"containerPort": 8080, "hostPort": 0, "name": "http"}],
        "volumes": [{"containerPath": it, "hostPath": it, "mode": "RO"} for it in MOUNTS],
    },
    "healthChecks": ON_HOST["healthChecks"],
}


def database(port: int) -> Definition:
    script = f"""
        set -e
        if ! [ -d $PGDATA ]; then
            {POSTGRES}/initdb --no-sync --username postgres --auth trust
            echo 'host all all samenet trust' >>$PGDATA/pg_hba.conf
            echo 'create table stock as select 12 as apples' | {POSTGRES}/postgres --single -F postgres
        fi
        exec {POSTGRES}/postgres -F -h 0.0.0.0 -p $PORT0 -k ''
    """
    is_ready = f"{POSTGRES}/pg_isready -h 127.0.0.1 -p $PORT0 -U postgres -t 10"
    return {
        "id": "/shop/db",
        "role": "db",
        "user": "nobody",
        "mem": 256,
        "cmd": script,
        "env": {"PGDATA": "data/pg"},
        "container": {
            "type": "MESOS",
            "volumes": [{"containerPath": "data", "mode": "RW", "persistent": {"size": 200}}],
        },
        "constraints": [["hostname", "IS", "a1.example"]],
        "portDefinitions": [{"port": port, "name": "pg", "labels": {"VIP_0": "/shop/db:5432"}}],
        "requirePorts": True,
        "healthChecks": [{"protocol": "COMMAND", "command": {"value": is_ready}} | CHECK_TIMES],
    }


def with_upstream(name: str) -> Definition:
    return {
        "id": f"/shop/{name}",
        "upstreams": UPSTREAMS,
        "shutdownDelaySeconds": DELAY_SECONDS,
        "labels": {f"traefik.http.routers.{name}.rule": f"Host(`{name}.example`)"},
    }


def web(version: int, instances: int) -> Definition:
    placement = {
        "instances": instances,
        "constraints": [["hostname", "UNLIKE", "a1.example"], ["hostname", "GROUP_BY"]],
    }
    return ON_HOST | with_upstream("web") | placement | {"env": {"VERSION": str(version)}}


def moving(index: int, scheme: str, health_path: str, pem: Path) -> Definition:
    """Listens only at one of its two unnamed ports, and has only one path for health checks."""
    service = {"server.port": f"index:{index}", "server.scheme": scheme}
    service |= {"healthcheck.path": health_path, "healthcheck.interval": "1s"}
    app = with_upstream("moving")
    app["labels"] |= {f"traefik.http.services.moving.loadbalancer.{key}": value for key, value in service.items()}
    return app | {
        "cpus": 0.1,
        "instances": 2,
        "cmd": f"exec /usr/bin/python3 {SERVER} $PORT{index}",
        "env": {"HEALTH_PATH": health_path} | ({"PEM": str(pem)} if scheme == "https" else {}),
        "portDefinitions": [{"port": 0}, {"port": 0}],
        "healthChecks": [{"protocol": "MESOS_TCP", "portIndex": index} | CHECK_TIMES],
    }


def bridge() -> Definition:
    return ON_BRIDGE | with_upstream("bridge")


def dcos(name: str, network: Definition) -> Definition:
    """Has only fields of Marathon, and labels of marathon-lb."""
    return network | {
        "id": f"/shop/{name}",
        "env": {"DB_HOST": VIP_NAME, "DB_PORT": "5432"},
        "constraints": [["hostname", "CLUSTER", "a2.example"]],
        "labels": {"HAPROXY_GROUP": "external", "HAPROXY_0_VHOST": f"{name}.example"},
    }


def report() -> Definition:
    command = f"{POSTGRES}/psql -h $DB_HOST -p $DB_PORT -U postgres -Atc \"select apples || ' apples' from stock\""
    return {"id": "report", "run": {"cmd": command, "cpus": 0.1, "upstreams": UPSTREAMS}}
