"""Unknown clusters, peers that do not answer as they should, a broken file, and a restored peer."""

import json
import shutil
import threading

from api import WEST, job
from harness.wait import eventually
from mock_peer import Reply, Request, add_peers
from peer_cluster import PeerCluster


def problems(cluster: PeerCluster, runbook: str, count: int) -> str:
    found = [it["message"] for it in cluster.client().get("/regency/problems")["problems"] if it["runbook"] == runbook]
    assert len(found) == count, found
    return "\n".join(found)


def check_unknown_cluster(east: PeerCluster) -> None:
    words = "cluster 'north' is unknown; the known ones are east, "
    east.client().send("GET", "/clusters/north/v2/apps").expect(404, words)
    east.client().send("PUT", "/regency/jobs", job("typo", "true", "east", "north")).expect(422, words)


def check_broken_file(east: PeerCluster, west: PeerCluster) -> None:
    east.set_peers({"name": "west", "masters": ["127.0.0.1:port"]})
    message = eventually(lambda: problems(east, "peer-clusters-invalid", 1))
    assert "peers[0].masters" in message, message
    east.client().send("GET", f"{WEST}/regency/identity").expect(200, "east:admin")
    east.connect(west)
    eventually(lambda: problems(east, "peer-clusters-invalid", 0))


def check_bad_peers(east: PeerCluster, west: PeerCluster) -> None:
    ended = threading.Event()
    east.stack.callback(ended.set)
    summary = west.client().get("/regency/peer/summary")

    def never_respond(_: Request) -> None:
        ended.wait()

    peers = {
        "slow": (never_respond, "--peer-timeout"),
        "older": (lambda _: Reply(404, "404 Not Found."), "too old"),
        "upgrading": (lambda _: Reply(200, json.dumps(summary | {"name": "upgrading", "featureLevel": 17})), "level"),
        "misnamed": (lambda _: Reply(200, json.dumps(summary)), "--cluster 'west'"),
        "empty": (lambda _: Reply(200, "{}"), "invalid"),
        "html": (lambda _: Reply(200, "<h1>Welcome</h1>", "text/html"), "invalid"),
    }
    add_peers(east, west, {name: respond for name, (respond, _) in peers.items()})
    admin = east.client()
    admin.start(job("detour", "true", *peers, "west"))
    admin.start(job("stuck", "true", "older"))
    admin.send("GET", f"{WEST}/v2/apps").expect(200)
    assert admin.await_run("detour", "succeeded")["cluster"] == "west"
    admin.await_run("stuck", "waiting", "too old")

    eventually(lambda: problems(east, "peer-cluster-unreachable", len(peers)))
    listed = admin.clusters()
    assert not listed["west"]["error"] and listed["west"]["summary"]["agents"] == 1, listed
    for name, (_, words) in peers.items():
        assert listed[name]["summary"] is None and words in listed[name]["error"], listed[name]
        admin.send("GET", f"/clusters/{name}/v2/apps").expect(502, words)
    east.connect(west)


def check_restored_peer(east: PeerCluster, west: PeerCluster) -> None:
    """Its backup lacks two runs that have started."""
    admin = east.client()
    ledger = east.directory / "starts"

    def has_started(count: int) -> None:
        assert ledger.read_text() == "started\n" * count, ledger.read_text()

    west.regency("snapshot", "save", "backup")
    admin.start(
        job("open", f"test -e {ledger} || pause=600; echo started >> {ledger}; exec sleep ${{pause:-0}}", "west")
    )
    admin.await_run("open", "running")
    eventually(lambda: has_started(1))
    admin.start(job("unwanted", "exec sleep 600", "west"))
    admin.await_run("unwanted", "running")
    admin.send("POST", "/regency/jobs/open/give-up").expect(409, "unknown")

    west.stop("m1")
    shutil.rmtree(west.data_dir(1))
    west.regency("snapshot", "restore", "backup", f"--data-dir={west.data_dir(1)}", f"--member={west.member(1)}")
    west.start_master(1)
    admin.await_run("open", "unknown", "restored")
    admin.start(job("later", "true", "west"))
    admin.await_run("later", "succeeded")
    admin.has_run("open", "unknown", "regency job give-up open")
    has_started(1)

    assert admin.call("POST", "/regency/jobs/open/give-up")["stopped"] == 1
    admin.await_run("open", "succeeded")
    has_started(2)

    admin.call("POST", "/regency/jobs/unwanted/stop")
    admin.call("POST", "/regency/jobs/unwanted/give-up")
    admin.await_run("unwanted", "stopped")


def check(east: PeerCluster, west: PeerCluster) -> None:
    check_unknown_cluster(east)
    check_broken_file(east, west)
    check_bad_peers(east, west)
    check_restored_peer(east, west)
