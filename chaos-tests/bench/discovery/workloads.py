"""The apps, the job and the framework whose records are compared."""

import asyncio

from harness.framework import Framework
from harness.http import Json
from harness.wait import eventually
from testbed import AGENT_IPS, PATIENCE, SLEEPER, Testbed, connect, get

HTTP_PORT = {"port": 0, "name": "http"}
ON_BOTH_AGENTS = {"instances": 2, "constraints": [["hostname", "UNIQUE"]]}
UNHEALTHY_IP = AGENT_IPS[1]
HEALTH_CHECK = {
    "protocol": "COMMAND",
    "command": {"value": f'test "$HOST" != {UNHEALTHY_IP}'},
    "gracePeriodSeconds": 0,
    "intervalSeconds": 5,
    "timeoutSeconds": 4,
    "maxConsecutiveFailures": 0,
}
APPS: dict[str, Json] = {
    "/web": ON_BOTH_AGENTS | {"portDefinitions": [HTTP_PORT]},
    "/shop/eu/db": {"portDefinitions": [{"port": 0, "name": "pg"}, {"port": 0}, {"port": 0, "name": "admin-ui"}]},
    "/shop/api.v2": {"portDefinitions": [{"port": 0}, {"port": 0}]},
    "/syslog": {"portDefinitions": [{"port": 0, "protocol": "udp"}, {"port": 0, "name": "in", "protocol": "udp,tcp"}]},
    "/worker": {"portDefinitions": []},
    "/suspended": {"instances": 0},
    "/unhealthy": ON_BOTH_AGENTS | {"portDefinitions": [HTTP_PORT], "healthChecks": [HEALTH_CHECK]},
}
FRAMEWORK = "Data_Grid.Prod"
# Resources of two tasks that their discovery infos leave out.
UNDECLARED_PORTS = (31005, 31009)


def task(name: str, resource_ports: list[int], /, **discovery: object) -> Json:
    resources: list[Json] = [{"name": it, "type": "SCALAR", "scalar": {"value": SLEEPER[it]}} for it in ("cpus", "mem")]
    if resource_ports:
        ranges = [{"begin": port, "end": port} for port in resource_ports]
        resources.append({"name": "ports", "type": "RANGES", "ranges": {"range": ranges}})
    info = {"name": name, "resources": resources, "command": {"value": SLEEPER["cmd"]}}
    return info | ({"discovery": {"visibility": "EXTERNAL"} | discovery} if discovery else {})


def declared(*ports: Json) -> Json:
    return {"ports": list(ports)}


TASKS = [
    task("My_Task.1 (a)", [31000, 31001]),
    task("twin", []),
    task("twin", [31002]),
    task(
        "broker-0",
        [31003, 31004, UNDECLARED_PORTS[0]],
        name="broker.queue",
        ports=declared({"number": 31003, "name": "Client_API", "protocol": "TCP"}, {"number": 31004, "name": "any"}),
    ),
    task("capitals", [31006], name="Cache.Hot", ports=declared({"number": 31006, "protocol": "sctp"})),
    task("underscore", [], name="my_store"),
    task("dropped-characters", [], name="a+b"),
    task("without-discovery-ports", [31007], name="portless"),
    task(
        "without-discovery-name",
        [31008, UNDECLARED_PORTS[1]],
        ports=declared({"number": 31008, "name": "ui", "protocol": "tcp"}),
    ),
]


async def launch_tasks(leader: str) -> Framework:
    """Returns the framework, which gets no further offers, when its tasks are launched."""
    offers: asyncio.Queue[Json] = asyncio.Queue()
    framework = Framework(leader, FRAMEWORK, "*", lambda _, offer: offers.put(offer))
    await framework.subscribe()
    first, second = [await asyncio.wait_for(offers.get(), PATIENCE) for _ in AGENT_IPS]
    await framework.call("SUPPRESS")
    framework.decline(second)
    infos = [it | {"task_id": {"value": f"task-{n}"}, "agent_id": first["agent_id"]} for n, it in enumerate(TASKS)]
    launch = {"type": "LAUNCH", "launch": {"task_infos": infos}}
    await framework.call("ACCEPT", offer_ids=[first["id"]], operations=[launch])
    return framework


def start_builtin_workloads(testbed: Testbed) -> Json:
    """Returns the endpoint of the unhealthy instance, when all tasks run and all others serve."""
    testbed.deploy(APPS)
    with connect(testbed.leader_address()) as connection:
        connection.request("PUT", "/regency/jobs/reports.nightly", {"run": SLEEPER})
        connection.request("POST", "/regency/jobs/reports.nightly/runs")
    n_tasks = len(TASKS) + sum(it.get("instances", 1) for it in APPS.values()) + 1

    def all_run() -> None:
        states = [(it["name"], it["state"]) for it in get(testbed.leader_address(), "/master/tasks")["tasks"]]
        assert [state for _, state in states] == ["TASK_RUNNING"] * n_tasks, states

    eventually(all_run, PATIENCE)
    [unhealthy] = [it for it in testbed.await_serving(n_tasks - 1)["endpoints"] if not it["serving"]]
    assert (unhealthy["app"], unhealthy["address"]) == ("/unhealthy", UNHEALTHY_IP), unhealthy
    return unhealthy
