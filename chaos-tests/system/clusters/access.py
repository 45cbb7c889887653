"""The rights of east's users in west, whose ACLs are permissive and allow everything to `ANY`."""

import json
from collections import Counter
from dataclasses import replace

from api import WEST, JobClient, app, job
from harness.http import Json
from harness.wait import eventually
from mock_peer import Reply, Request, add_peers
from peer_cluster import PeerCluster, password
from routes import HIDDEN, TARGET, Call, aimed_calls, described_calls, mesos_calls

LOCAL_CALLS = [
    Call("GET", "/regency/tokens"),
    Call("POST", "/regency/tokens", {}),
    Call("GET", "/regency/secrets"),
    Call("PUT", "/regency/secrets/key", {}),
    Call("POST", "/regency/reencrypt-secrets"),
    Call("POST", "/regency/agent-certificates", {}),
    Call("GET", "/regency/snapshot"),
    Call("POST", "/api/v1/scheduler", {}),
    Call("GET", "/ui/jobs"),
    Call("GET", "/clusters/east/v2/apps"),
]
PEER_CALLS = [Call("GET", "/regency/peer/summary"), Call("POST", "/regency/peer/runs", {})]


def populate(west: PeerCluster) -> Json:
    """By a user whom no entry names, so `ANY` is in force. Returns the task of the app."""
    local = west.client("stranger")
    local.call("POST", "/v2/apps", app(f"/{TARGET}/web", f"echo {HIDDEN}; exec sleep 600"))
    local.start(job(TARGET, f"exec sleep 600 # {HIDDEN}"))
    local.await_run(TARGET, "running")

    def running_task() -> Json:
        assert not local.get("/v2/deployments")
        return local.get("/v2/tasks")["tasks"][0]

    return eventually(running_task)


def contents(admin: JobClient) -> list[object]:
    paths = ("/v2/apps", "/quota", "/weights", "/maintenance/schedule", "/regency/drains", "/v2/leader")
    run = admin.has_run(TARGET, "running")
    return [*map(admin.get, paths), run["id"], admin.get("/regency/audit")["records"]]


def walk(east: PeerCluster, calls: list[Call], task: Json) -> None:
    assert HIDDEN in east.client().send("GET", f"{WEST}/v2/apps").text
    east.client("reader").send("GET", f"{WEST}/regency/identity").expect(200, "east:reader")
    east.client("reader").send("GET", f"{WEST}/flags").expect(403)
    statuses: Counter[int] = Counter()
    wrong = []
    with east.client("stranger").session() as stranger, east.client("reader").session() as reader:
        for call in calls:
            response = stranger.send(call.method, WEST + call.path, call.body)
            if response.status != 403:
                wrong.append(f"stranger: {call}: {response}")
            response = reader.send(call.method, WEST + call.path, call.body)
            statuses[response.status] += 1
            secrets = [it for it in (HIDDEN, task["id"], f"{TARGET}/web") if it not in str(call)]
            # Marathon's kill of several tasks leaves out those that it does not find.
            is_refused = 400 <= response.status < 500 or response.text == '{"tasks":[]}'
            if any(it in response.text for it in secrets) or not (call.is_read() or is_refused):
                wrong.append(f"reader: {call}: {response}")
    assert not wrong, "\n".join(wrong)
    print(f"{len(calls)} requests: 403 for an unnamed user, and with one grant {dict(sorted(statuses.items()))}")


def check_routes(east: PeerCluster, west: PeerCluster) -> None:
    task = populate(west)
    leader = west.leader()
    admin = west.client(node=leader)
    calls = [*described_calls(admin, task), *aimed_calls(admin, task), *mesos_calls(admin, task)]
    before = contents(admin)
    followers = [it for it in west.ports if it != leader]
    for node in [*followers[:1], leader]:
        east.connect(west, [west.addresses[node]])
        walk(east, calls, task)
        # West does not rely on the front of east.
        with west.peer_client("east", node).session() as peer:
            peer.headers["regency-principal"] = "admin"
            peer.send("GET", "/regency/identity").expect(200, "east:admin")
            for call in LOCAL_CALLS:
                peer.send(*call).expect(403)
    after = contents(admin)
    assert after == before, f"{before}\nhas become\n{after}"
    admin.call("POST", f"/regency/jobs/{TARGET}/stop")


def check_placements(east: PeerCluster) -> None:
    ledger = east.directory / "placed"
    cases = [("stranger", "admin"), ("admin", "reader"), ("admin", "admin")]
    for author, submitter in cases:
        name = f"{author}-{submitter}"
        east.client(author).call("PUT", "/regency/jobs", job(name, f"echo {name} >> {ledger}", "west"))
        east.client(submitter).call("POST", f"/regency/jobs/{name}/runs")
    east.client().await_run("admin-admin", "succeeded")
    east.client().await_run("stranger-admin", "waiting", "east:stranger")
    east.client().await_run("admin-reader", "waiting", "east:reader")
    assert ledger.read_text() == "admin-admin\n"


def check_what_is_passed_on(east: PeerCluster, west: PeerCluster) -> None:
    summary = json.dumps(west.client().get("/regency/peer/summary") | {"name": "mock"})
    received: list[Request] = []

    def respond(request: Request) -> Reply:
        if request.path == "/regency/peer/summary" and "regency-front" not in request.headers:
            return Reply(200, summary)
        received.append(request)
        return Reply(200, "<h1>A page</h1>", "text/html")

    add_peers(east, west, {"mock": respond})
    with east.client().session() as admin:
        for call in LOCAL_CALLS + PEER_CALLS:
            admin.send(call.method, f"/clusters/mock{call.path}", call.body).expect(403)
    admin = east.client()
    replace(admin, headers={}).send("GET", "/clusters/mock/v2/apps").expect(401)
    assert not received, received

    admin.headers["Cookie"] = f"session={password('admin')}"
    response = admin.send("GET", "/clusters/mock/v2/apps")
    response.expect(200, "A page")
    assert response.headers.get_content_type() == "text/plain", response.headers
    [request] = received
    assert request.headers["regency-principal"] == "admin", request
    assert not any(it.split()[-1] in str(request) for it in admin.headers.values()), request


def check(east: PeerCluster, west: PeerCluster) -> None:
    check_routes(east, west)
    check_placements(east)
    check_what_is_passed_on(east, west)
