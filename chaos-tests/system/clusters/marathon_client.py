"""The life of an app, by Marathon's unmodified Python client. It runs in that client's environment."""

import json
import sys
from unittest import TestCase

from api import app
from marathon import MarathonApp, MarathonClient
from marathon.exceptions import NotFoundError
from requests import Session


def main(url: str, ca: str, password: str) -> None:
    # The client subscribes only when the first event is read, so the app is created at the stream's response.
    def create(_: object, **__: object) -> None:
        client.create_app("/python", MarathonApp.from_json(app("/python")))

    streams = Session()
    streams.hooks["response"].append(create)
    client = MarathonClient(url, "admin", password, timeout=60, verify=ca, sse_session=streams)
    assert client.ping() == b'"pong"'
    successes = (json.loads(it)["id"] for it in client.event_stream(raw=True, event_types=["deployment_success"]))
    next(successes)
    assert client.get_app("/python").tasks_running == 1
    assert client.scale_app("/python", 2)["deploymentId"] == next(successes)
    assert len(client.list_tasks("/python")) == 2
    assert client.delete_app("/python")["deploymentId"] == next(successes)
    TestCase().assertRaises(NotFoundError, client.get_app, "/python")


if __name__ == "__main__":
    main(*sys.argv[1:])
