"""Faults that `regency status` lists as problems: how each is made, what it must show, and its runbook's repair."""

import json
import os
import re
import signal

from harness import prometheus
from harness.wait import eventually
from problem_cluster import ADDRESSES, PROBLEM_SECONDS_MAX, SHIFTED, ProblemCluster
from view import View


def apply(cluster: ProblemCluster, app: str, command: str, agent: str, *flags: str, **fields: object) -> None:
    definition = {"id": app, "cmd": command, "cpus": 0.1, "mem": 32, "constraints": [["hostname", "IS", agent]]}
    file = cluster.directory / f"{app[1:]}.json"
    file.write_text(json.dumps(definition | fields))
    cluster.regency("service", "apply", "--timeout=1m", *flags, file)


def crash(view: View) -> None:
    """An app exits at once."""
    failing = view.expect("service-failing", "/crash", "app /crash (?:keeps|kept) failing")
    down = view.expect("service-down", "/crash", "app /crash has no instance that serves")
    apply(view.cluster, "/crash", "echo no configuration >&2; exit 3", "a1.example", "--detach")
    view.shows(failing)
    assert "no configuration" in view.first_look(failing)
    view.shows(down)
    assert "no configuration" in view.first_look(down)

    assert prometheus.alerts(failing.alert, failing.alert_labels), "the first ticket ended before its cause"
    apply(view.cluster, "/crash", "sleep 3600", "a1.example", "--force")
    view.is_over(down)
    view.is_over(failing)


def flapping(view: View) -> None:
    """An app exits every 20 s."""
    failing = view.expect("service-failing", "/flapping", "app /flapping (?:keeps|kept) failing")
    apply(view.cluster, "/flapping", "echo leaking; sleep 20; exit 4", "a1.example")
    view.shows(failing)
    assert "leaking" in view.first_look(failing)
    view.summary(failing)
    apply(view.cluster, "/flapping", "sleep 3600", "a1.example", "--force")
    view.is_over(failing)


def certificate(view: View) -> None:
    """The certificate of an agent ends in three days."""
    cluster = view.cluster
    expires = view.expect("certificate-expires", "a1.example", "agent a1.example: certificate", {"certificate": "own"})
    cluster.certify("a1", "--renew", "--days=3")
    view.shows(expires)
    view.first_look(expires)
    listed = prometheus.query("regency:certificate:seconds_left")
    assert [it["instance"] for it in listed] == ["a1.example:5051"], listed
    assert re.search(r"expires in [12]d ", view.summary(expires))

    (renewal,) = (line for line, _ in view.commands(expires, "Repair") if "--agent a1" in line)
    cluster.run("sh", "-c", renewal.replace("10.0.0.11", ADDRESSES["a1"]))
    cluster.install("agent-a1", "a1")
    view.is_over(expires)
    # The alert would also end if the agent could not be scraped any more.
    assert prometheus.query('regency_tls_expiry_timestamp_seconds{instance="a1.example:5051"} > time() + 300 * 86400')


def docker(view: View) -> None:
    """The Docker daemon of an agent is stopped."""
    cluster = view.cluster
    words = "agent a2.example takes no new tasks"
    gone = view.expect("docker-unreachable", "a2.example", words, {"instance": "a2.example:5051"})
    os.kill(int((cluster.docker / "pid").read_text()), signal.SIGTERM)
    view.shows(gone)
    output = view.first_look(gone, {"/var/run/docker.sock": f"{cluster.docker}/docker.sock"})
    assert "Cannot connect to the Docker daemon" in output, output
    view.summary(gone)

    cluster.start_docker()
    view.is_over(gone)
    container = {"type": "DOCKER", "docker": {"image": "busybox"}}
    apply(cluster, "/image", "sleep 3600", "a2.example", container=container)
    cluster.regency("service", "remove", "/image")


def link(view: View) -> None:
    """Nobody reaches the Raft port of a follower, which reaches the others."""
    cluster = view.cluster
    leader, (other, cut) = cluster.leader(), cluster.followers()
    one_way = view.expect("one-way-link", f"master {cut}", f"{cut} runs and reaches the leader")
    rule = f"ip daddr {ADDRESSES[f'm{cut}']} tcp dport 5060 drop"
    cluster.run("nft", f"table ip link {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}")
    try:
        view.shows(one_way, status=1, follower=other)
        output = view.first_look(one_way, {"m2.example": f"m{cut}.example"})
        assert "timed out" in output, output

        alone = f"--masters=m{cut}.example:5050"
        status = cluster.status(alone, status=1)
        assert re.search(r"^ *writes +committed", status, re.M), f"asked at master {cut}:\n{status}"
        view.say(f"at master {cut}: " + view.status_line(one_way, 1, alone))

        def is_a_minute_behind() -> None:
            assert prometheus.query(f'regency_raft_newest_entry_age_seconds{{instance="m{cut}.example:5050"}} > 70')

        # From here on, these would only have to wait.
        eventually(is_a_minute_behind, PROBLEM_SECONDS_MAX)
        for misleading in ("RegencyMasterBehind", "RegencyMemberUnhealthy"):
            assert not prometheus.alerts(misleading, {}), f"{misleading} is pending"
        view.summary(one_way)
        apply(cluster, "/written", "true", "a1.example", instances=0)
        assert any("runs and reaches the leader" in it for it in view.notes(cut)), view.notes(cut)
        for note in view.notes(cut):
            if note.startswith("Nothing can be written"):
                view.fail(f"writes are committed, but the overview of master {cut} says '{note}'")
    finally:
        cluster.run("nft", "delete table ip link")
    view.is_over(one_way)
    assert cluster.leader() == leader, "the leader changed"


def directory(view: View) -> None:
    """The work directory of an agent cannot be written."""
    cluster = view.cluster
    faults = [
        view.expect("agent-disk-fault", "a2.example", f"because of {it}", {"instance": "a2.example:5051", "fault": it})
        for it in ("disk-read-only", "disk-write-failed")
    ]
    work = cluster.directory / "a2"
    files = [it for it in (work, *work.rglob("*")) if not it.is_symlink() and (it.is_dir() or it.is_file())]
    cluster.run("chattr", "+i", *files)
    try:
        # It finds out when it has something to record.
        cluster.regency("agents", "drain", "a2.example")
        for fault in faults:
            view.shows(fault)
        assert "a2.example" in view.first_look(faults[0])
        assert cluster.processes["a2"].poll() is None, "the agent has exited"
    finally:
        cluster.run("chattr", "-i", *files)
    for fault in faults:
        view.is_over(fault)
    cluster.regency("agents", "reactivate", "a2.example")
    apply(cluster, "/returned", "sleep 3600", "a2.example")


def clock(view: View) -> None:
    """The wall clock of the leader jumps 15 minutes ahead."""
    cluster = view.cluster
    ahead = view.expect("clocks-differ", f"master {SHIFTED}", f"the clock of master {SHIFTED} is 1[45]m.* ahead")
    if cluster.leader() != SHIFTED:
        cluster.regency("members", "transfer-leader", str(SHIFTED))
    cluster.shift_clock("+15m")
    try:
        view.shows(ahead)
        view.first_look(ahead)
        apply(cluster, "/clock", "sleep 3600", "a1.example")
        assert cluster.leader() == SHIFTED, "the leader changed"
        view.summary(ahead)
    finally:
        cluster.shift_clock("+0")
    view.is_over(ahead)
    apply(cluster, "/clock", "sleep 3601", "a1.example")
    assert cluster.leader() == SHIFTED, "the leader changed"
