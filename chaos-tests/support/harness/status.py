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


def leader_status(masters: Iterable[Client], level: int = 0) -> Optional[Json]:
    """That of the master that leads and serves, at this feature level or above; None while there is none."""
    for status in map(status_of, masters):
        if status and status["role"] == "leader" and status["serving"] and status["feature_level"] >= level:
            return status
    return None


def await_leader(masters: list[Client], level: int = 0) -> int:
    """Its id. A new cluster takes a moment to find out that all its masters have a feature level."""
    what = f"a master leads at feature level {level}" if level else "a master leads"
    return until(what, lambda: leader_status(masters, level))["node_id"]
