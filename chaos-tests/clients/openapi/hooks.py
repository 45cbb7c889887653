"""Hooks of schemathesis: they keep its requests harmless, and lead half of them to things that exist."""

from __future__ import annotations

import json
import os
import zlib

import schemathesis

EXISTING = json.loads(os.environ["EXISTING"])


@schemathesis.hook
def before_call(_context: schemathesis.HookContext, case: schemathesis.Case, kwargs: object) -> None:
    body = case.body if isinstance(case.body, dict) else {}
    if case.path == "/regency/members":
        # The leader would connect to these.
        case.body = {**body, **dict.fromkeys(("raft", "http", "agent"), EXISTING["raft"])} if body else None
    if case.path == "/regency/exec" and "command" in body:
        body["command"] = ["true"]
    if case.path == "/regency/status" and str((case.query or {}).get("after_term")).isdigit():
        # A term that is not over would hold the request.
        case.query["after_term"] = 0
    if case.path == "/regency/endpoints" and case.query:
        # A stream would not end.
        case.query.pop("follow", None)
    if zlib.crc32(repr((case.path_parameters, case.query, case.body)).encode()) % 2:
        for name in set(case.path_parameters) & set(EXISTING):
            case.path_parameters[name] = EXISTING[name]
