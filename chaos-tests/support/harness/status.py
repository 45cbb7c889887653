"""What masters say about themselves, in either kind of cluster."""

from collections.abc import Iterable
from http.client import HTTPException
from typing import Optional

from harness.http import Client, Json, Refusal
from harness.wait import until


def status_of(master: Client) -> Optional[Json]:
    """None if it does not answer."""
    try:
        return master.get("/regency/status")
    except (OSError, HTTPException, Refusal):
        return None


def leader_status(masters: Iterable[Client]) -> Optional[Json]:
    """That of the master that leads and serves; None while there is none."""
    for status in map(status_of, masters):
        if status and status["role"] == "leader" and status["serving"]:
            return status
    return None


def await_leader(masters: list[Client]) -> int:
    """The id of the master that leads and serves, as soon as there is one."""
    return until("a master leads", lambda: leader_status(masters))["node_id"]
