"""A request for each route of a master, about objects that exist."""

import json
import re
from collections.abc import Iterator
from typing import NamedTuple
from urllib.parse import urlencode
from uuid import uuid4

from api import JobClient, app, job
from harness.http import Json
from harness.wait import eventually

# The id of an app and of a job, and a word in their commands.
TARGET = "shop"
HIDDEN = "confidential"

# Without those that are always open.
MESOS_READS = """
    /state /master/state.json /state-summary /frameworks /slaves /tasks /roles /flags /quota /weights
    /metrics /metrics/snapshot /system/stats.json /maintenance/schedule /maintenance/status
    /files/debug /files/read?path=/master/log&offset=0 /files/browse?path=/master/log /files/download?path=/master/log
    /logging/toggle?level=1&duration=1secs /allocator/offer_constraints_debug
"""


class Call(NamedTuple):
    method: str
    path: str
    body: object = None

    def is_read(self) -> bool:
        return self.method == "GET" or "'type': 'GET_" in str(self.body)


def described_calls(admin: JobClient, task: Json) -> Iterator[Call]:
    values = {
        "app": f"{TARGET}/web",
        "run": "latest",
        "task": task["id"],
        "agent_id": task["slaveId"],
        "version": task["version"],
        "store": "jobs",
    }
    for template, operations in admin.get("/openapi.json")["paths"].items():
        path = re.sub(r"\{(\w+)\}", lambda it: values.get(it[1], TARGET), template)
        for method, operation in operations.items():
            body = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("example")
            yield Call(method.upper(), path, body)


def aimed_calls(admin: JobClient, task: Json) -> Iterator[Call]:
    """For the routes whose examples are missing or name other objects, and so get no further than the parser."""
    framework = admin.get("/v2/info")["frameworkId"]
    session = {"framework": framework, "task": task["id"], "id": uuid4().hex}
    yield Call("POST", "/regency/exec", {"session": session, "command": ["true"]})
    yield Call("POST", "/regency/exec/input", {"session": session})
    yield Call("POST", "/regency/exec/wait", session)
    stdout = f"/frameworks/{framework}/executors/{task['id']}/runs/latest/stdout"
    download = Call("GET", f"/regency/agents/{task['slaveId']}/files/download?path={stdout}")
    eventually(lambda: admin.send(*download).expect(200, HIDDEN))
    yield download
    yield Call("GET", f"/regency/explain?task={task['id']}")
    yield Call("POST", "/regency/audit/log-level?master=1&level=1&duration_ms=1")
    yield Call("POST", "/regency/members", {"id": 4} | dict.fromkeys(("raft", "http", "agent"), admin.address))
    yield from (Call("POST", f"/regency/members/{it}", {"ids": [2, 3]}) for it in ("promote", "remove"))
    yield Call("POST", "/regency/members/replace", {"old": 3, "new": 4})
    yield Call("POST", "/regency/members/transfer-leader", {})
    yield Call("PUT", f"/v2/apps/{TARGET}/web", app(f"/{TARGET}/web"))
    yield Call("PUT", f"/regency/jobs/{TARGET}", job(TARGET, "true"))
    yield Call("POST", "/v2/tasks/delete", {"ids": [task["id"]]})


def mesos_calls(admin: JobClient, task: Json) -> Iterator[Call]:
    agent = {"agent_id": {"value": task["slaveId"]}}
    framework = admin.get("/v2/info")["frameworkId"]
    machines = [{"hostname": "127.0.0.1", "ip": "127.0.0.1"}]
    memory = {"name": "mem", "type": "SCALAR", "scalar": {"value": 1}}
    yield from (Call("GET", path) for path in MESOS_READS.split())
    yield Call("PUT", "/weights", [{"role": "team", "weight": 2}])
    yield Call("POST", "/quota", {"role": "team", "guarantee": [memory]})
    window = {"machine_ids": machines, "unavailability": {"start": {"nanoseconds": 0}}}
    yield Call("POST", "/maintenance/schedule", {"windows": [window]})
    yield from (Call("POST", f"/machine/{it}", machines) for it in ("down", "up"))
    yield Call("POST", "/teardown", f"frameworkId={framework}")
    reserved = memory | {"reservations": [{"type": "DYNAMIC", "role": "team", "principal": "east:reader"}]}
    disk = {
        "persistence": {"id": "data", "principal": "east:reader"},
        "volume": {"container_path": "data", "mode": "RW"},
    }
    volume = reserved | {"name": "disk", "disk": disk}
    form = urlencode({"slaveId": task["slaveId"], "resources": json.dumps([reserved]), "volumes": json.dumps([volume])})
    yield from (Call("POST", it, form) for it in ("/reserve", "/unreserve", "/create-volumes", "/destroy-volumes"))
    arguments = {
        "teardown": {"framework_id": {"value": framework}},
        "reserve_resources": agent | {"resources": [reserved]},
        "update_quota": {"quota_configs": [{"role": "team", "limits": {"cpus": {"value": 1}}}]},
        **dict.fromkeys(("drain_agent", "deactivate_agent", "reactivate_agent", "mark_agent_gone"), agent),
    }
    yield from (Call("POST", "/api/v1", {"type": name.upper(), name: it}) for name, it in arguments.items())
    yield from (Call("POST", "/api/v1", {"type": f"GET_{it}"}) for it in ("STATE", "TASKS", "FRAMEWORKS", "EXECUTORS"))
