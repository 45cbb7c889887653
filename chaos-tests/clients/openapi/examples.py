"""Replay of the examples of `/openapi.json`. With REGENCY_WRITE_DOCS=1, it records their responses again."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

import jsonschema_rs
import requests
from harness.wait import until

FILE = Path(__file__).parents[3] / "master/src/api/openapi/examples.jsonl"


def shortened(value: object) -> object:
    """With one item of each list, and without tokens."""
    if isinstance(value, dict):
        return {key: "TOKEN" if key == "token" and isinstance(it, str) else shortened(it) for key, it in value.items()}
    return [shortened(it) for it in value[:1]] if isinstance(value, list) else value


def replay(url: str, session: requests.Session) -> None:
    """Each request succeeds, and its real and its recorded response fit the description."""
    document = session.get(f"{url}/openapi.json").json()
    examples: list[dict[str, Any]] = [json.loads(line) for line in FILE.read_text().splitlines()]
    is_recording = "REGENCY_WRITE_DOCS" in os.environ
    for it in examples:
        method, path = it["route"].split()
        if it.get("afterDeployments"):
            until(
                f"no deployment is left before {it['route']}", lambda: not session.get(f"{url}/v2/deployments").json()
            )
        response = session.request(method, url + it["url"], json=it.get("body"))
        assert response.ok, f"{it['route']}: {response.text}"
        body = response.json() if response.content else None
        if is_recording:
            it.update(status=response.status_code, response=shortened(body))
        assert response.status_code == it["status"], it
        if body is not None:
            content = document["paths"][path][method.lower()]["responses"][str(it["status"])]["content"]
            schema = {**content["application/json"]["schema"], "components": document["components"]}
            for value in (body, it["response"]):
                jsonschema_rs.Draft202012Validator(schema).validate(value)
    if is_recording:
        FILE.write_text("".join(json.dumps(it) + "\n" for it in examples))
