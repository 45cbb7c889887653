"""An executor that knows neither TLS nor tokens. Its task runs until it is killed."""

import base64
import http.client
import json
import os
import time
import uuid

IDS = {
    "framework_id": {"value": os.environ["MESOS_FRAMEWORK_ID"]},
    "executor_id": {"value": os.environ["MESOS_EXECUTOR_ID"]},
}


def call(kind, content):
    agent = http.client.HTTPConnection(os.environ["MESOS_AGENT_ENDPOINT"])
    body = json.dumps({**IDS, "type": kind, kind.lower(): content})
    agent.request("POST", "/api/v1/executor", body, {"Content-Type": "application/json", "Accept": "application/json"})
    answer = agent.getresponse()
    if answer.status >= 300:
        raise OSError(answer.status, answer.read())
    return answer


def update(task_id, state):
    status = {"task_id": task_id, "state": state, "source": "SOURCE_EXECUTOR", "message": f"pid {os.getpid()}"}
    call("UPDATE", {"status": {**status, "uuid": base64.b64encode(uuid.uuid4().bytes).decode()}})


while True:
    try:
        events = call("SUBSCRIBE", {})
        while length := events.readline():
            event = json.loads(events.read(int(length)))
            if event["type"] == "LAUNCH":
                update(event["launch"]["task"]["task_id"], "TASK_RUNNING")
            elif event["type"] == "KILL":
                update(event["kill"]["task_id"], "TASK_KILLED")
            elif event["type"] == "SHUTDOWN":
                raise SystemExit
    except (OSError, http.client.HTTPException) as error:
        print(error, flush=True)
    time.sleep(0.1)
