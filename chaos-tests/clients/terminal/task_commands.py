"""Scenarios of `exec`, `run`, `plan`, `top` and `events`. Each goes on from the one before."""

from __future__ import annotations

import json
import os
import re
from pathlib import Path

from harness.http import Client, tls_context
from harness.wait import until
from operator_shell import Shell

WEB = {
    "id": "web",
    "cmd": "seq 5; exec sleep 1000",
    # Root could use pipes and directories that belong to the agent.
    **({"user": "nobody"} if os.getuid() == 0 else {}),
    "cpus": 0.1,
    "mem": 32,
    "env": {"COLOUR": "blue"},
    "healthChecks": [{"protocol": "COMMAND", "command": {"value": "true"}, "delaySeconds": 0}],
}


def exec_in_pipes(shell: Shell) -> None:
    """exec has the task's environment, passes bytes and the exit status on, and is audited"""
    shell.ok("regency service apply -", json.dumps(WEB))
    result = shell.run("regency exec web -- sh -c 'echo $COLOUR; echo bad >&2; exit 7'")
    assert (result.stdout, result.stderr, result.returncode) == ("blue\n", "bad\n", 7), result
    shell.ok("head -c 700000 /dev/urandom >bytes && regency exec web cat <bytes | cmp - bytes")
    assert shell.ok("yes | regency exec web -- head -n 1") == "y\n"
    assert shell.ok("regency exec web -- sh -c 'cat /dev/stdin >/dev/stdout'", "by name") == "by name"
    shell.fails("regency exec we true", "did you mean 'web'")
    shell.ok("regency service apply -", json.dumps({**WEB, "id": "suspended", "instances": 0}))
    shell.fails("regency exec suspended true", "no instance of suspended is running")
    shell.ok("regency service remove suspended")
    shell.fails("regency exec web no-such-program", "no-such-program")
    session = shell.start("regency exec web -- sh -c 'echo inside; sleep 1000' >stopped 2>&1")
    shell.until_has("stopped", "inside")
    session.terminate()
    assert session.wait() == 143
    assert re.search(r"admin +exec +web\.", shell.ok("regency audit"))


def exec_in_a_terminal(shell: Shell) -> None:
    """exec in tmux: a shell, a resize, Ctrl-C and the exit status"""
    tmux = "tmux -S tmux.socket -f /dev/null"

    def enter(line: str, expected: str) -> None:
        shell.ok(f"{tmux} send-keys '{line}' Enter")
        shell.until_prints(f"{tmux} capture-pane -p", expected, interval=0.1)

    shell.ok(f"{tmux} new-session -d -x 100 -y 40 sh -i")
    try:
        enter("regency exec web env PS1=inside$((1+1)): sh; echo status=$?", "inside2:")
        enter("echo $COLOUR $(stty size)", "blue 40 100")
        shell.ok(f"{tmux} resize-window -x 120 -y 50")
        enter("until stty size | grep 120; do sleep 0.1; done", "50 120")
        enter("(echo sleeping$((1+1)); exec sleep 1000)", "sleeping2")
        shell.ok(f"{tmux} send-keys C-c")
        enter("echo interrupted=$? $COLOUR", "interrupted=130 blue")
        enter("exit 42", "status=42")
        enter("stty -a | grep -c -e -icanon | sed s/^/raw=/", "raw=0")
    finally:
        shell.ok(f"{tmux} kill-server")


def exec_is_refused(shell: Shell) -> None:
    """exec is refused for a principal who may see and run such tasks, but not enter them"""
    shell.allow("demo", "view_tasks", "view_frameworks", "view_executors", "view_roles")
    shell.ok("regency token create demo >demo.token")
    shell.await_tokens()
    shell.fails("regency exec --token-file demo.token web touch entered", "launch_nested_container_sessions")
    shell.ok("regency exec web test ! -e entered")


def web_terminal_is_refused(shell: Shell) -> None:
    """the pages start no shell for that principal, for a stranger, or for another site"""
    task = shell.json("regency service status web")["app"]["tasks"][0]["id"]
    follower = shell.cluster.followers()[0]["http"]
    path = f"/ui/actions/exec/regency-services-1/{task}"
    context = tls_context(Path(shell.cluster.tls_file("ca.pem")))

    def status(token_file: str | None, site: str) -> int:
        headers = {"Sec-Fetch-Site": site}
        if token_file:
            headers["Authorization"] = "Bearer " + shell.ok(f"cat {token_file}").strip()
        return Client(follower, context, headers).send("POST", path, {"id": "page", "columns": 80}).status

    assert status("demo.token", "same-origin") == 403
    assert status(None, "same-origin") == 401
    assert status("$REGENCY_TOKEN_FILE", "cross-site") == 403
    assert status("$REGENCY_TOKEN_FILE", "same-origin") == 200


def run_with_input_and_ports(shell: Shell) -> None:
    """run passes its input on, and publishes ports"""
    shell.ok("regency run --cpus 0.1 -i -- cat <bytes | cmp - bytes")
    assert shell.ok("yes | regency run --cpus 0.1 -i -- head -n 1") == "y\n"
    result = shell.run("regency run --cpus 0.1 -p 0 -p 0 -- sh -c 'echo $PORT0 $PORT1; cat'", "not passed on")
    assert len(set(result.stdout.split())) == 2, result
    assert re.findall(r"published at \S+:(\d+)", result.stderr) == result.stdout.split(), result


def plans_and_versions(shell: Shell) -> None:
    """a plan names fields, restarts and obstacles and changes nothing; versions have authors and differences"""
    plan = "regency service plan -"
    assert shell.ok(plan, json.dumps(WEB)) == "no changes\n"
    changed = shell.ok(plan, json.dumps({**WEB, "env": {"COLOUR": "red"}}))
    assert changed == 'update /web\n  ~ env.COLOUR: "blue" -> "red"\n  restarts 1 instance(s); fits\n', changed
    shell.fails(plan, "DOES NOT FIT: 0 of 1 fit", json.dumps({**WEB, "cpus": 64}))
    shell.fails("regency job plan -", "DOES NOT FIT", "{id: big, run: {cmd: 'true', cpus: 64}}")
    shell.fails(plan, "-:6: /(1)/mem (in b): ", "id: a\ncmd: x\n---\nid: b\ncmd: x\nmem: lots")
    shell.fails("regency job plan -", "-:4: /run/cpus: ", "id: a\nrun:\n  cmd: x\n  cpus: -1")
    assert shell.json("regency job list")["jobs"] == []
    deployment = shell.json("regency service scale web 2")["deploymentId"]
    assert "succeeded" in shell.ok(f"regency service status {deployment[:8]}")
    assert "--if-version v2" in shell.run(plan, json.dumps(WEB)).stderr
    shell.fails("regency service apply --if-version v1 -", "/web is at v2, not v1", json.dumps(WEB))
    newest, _ = shell.json("regency service versions web --diff")["versions"]
    assert (newest["author"], newest["fields"]) == ("admin", [{"path": "instances", "before": 1, "after": 2}]), newest
    broken = {**WEB, "instances": 2, "cmd": "false", "healthChecks": []}
    shell.ok("regency service apply --if-version v2 --detach -", json.dumps(broken))
    shell.until_prints("regency service versions web --diff | grep current", "CRASHED")
    assert "apply needs --force" in shell.run(plan, json.dumps(WEB)).stderr
    shell.fails("regency service rollback web --to v9", "no version v9")
    shell.ok("regency service rollback web --to v2 --force")
    assert " v4 " in shell.ok("regency service list")
    assert "current, 2 serving\n" in shell.ok("regency service versions web --diff")


def until_running(shell: Shell, app: str) -> None:
    command = f"regency service status {app}"
    until(f"{app} is running", lambda: shell.json(command)["app"]["condition"]["status"] == "running")


def failing_checks(shell: Shell) -> None:
    """a failing check is explained, and the masters roll a failing version back"""
    check = {**WEB["healthChecks"][0], "command": {"value": "exit 3"}, "intervalSeconds": 1}
    sick = {**WEB, "instances": 2, "healthChecks": [check]}
    shell.ok("regency service apply --detach -", json.dumps(sick))
    shell.until_prints("regency service status web", "exit status 3")
    crashing = {**sick, "cmd": "false", "backoffSeconds": 0.2, "labels": {"REGENCY_ROLLBACK_AFTER_SECONDS": "600"}}
    shell.ok("regency service apply --force --detach -", json.dumps(crashing))
    shell.until_prints("regency audit", "auto_roll_back")
    assert shell.ok("regency service plan -", json.dumps({**WEB, "instances": 2})) == "no changes\n"
    until_running(shell, "web")
    for command in ("service status web", "service versions web --diff", "events -n 1000 web"):
        assert "rolled back automatically, because /web kept failing" in shell.ok(f"regency {command}"), command


def rollback_after_failover(shell: Shell) -> None:
    """a new leader rolls back an upgrade that began under its predecessor"""
    before = shell.json("regency service status web")["app"]["condition"]["servingTasks"]
    unplaceable = {**WEB, "instances": 2, "cpus": 64, "labels": {"REGENCY_ROLLBACK_AFTER_SECONDS": "3"}}
    leader = shell.cluster.leader()
    shell.ok("regency service apply --detach -", json.dumps(unplaceable))
    shell.cluster.kill(leader)
    shell.until_prints("regency service status web", "was not deployed within 3 s")
    shell.cluster.restart(leader)
    until_running(shell, "web")
    assert shell.json("regency service status web")["app"]["condition"]["servingTasks"] == before


def agent_in_another_network(shell: Shell) -> None:
    """an agent with the same loopback address in another network namespace leaves the tasks alone"""
    if shell.run("unshare -n ip link set lo up").returncode != 0:
        print("NOT CHECKED: needs root and iproute2")
        return
    session = shell.start("regency exec web -- sh -c 'echo inside; cat' >neighbour.session")
    shell.until_has("neighbour.session", "inside")
    port = shell.cluster.agents[0]["http"].split(":")[1]
    agent = f"regency agent --master 127.0.0.1:1 --port {port} --work-dir neighbour"
    other = shell.start(f"env -u REGENCY_TLS_CA unshare -n sh -c 'ip link set lo up; exec {agent}' 2>neighbour.log")
    try:
        shell.until_has("neighbour.log", "refused")
    finally:
        other.terminate()
        other.wait()
        session.stdin.close()
    assert session.wait() == 0


def use_and_events(shell: Shell) -> None:
    """top measures tasks, short ids name them, and events go on across a change of the leader"""
    tasks = [task for agent in shell.json("regency top")["agents"] for task in agent["tasks"]]
    assert len(tasks) == 2 and all(0 < it["total"]["memUsed"] < it["total"]["mem"] == 32 for it in tasks), tasks
    machine = shell.json("regency top")["agents"][0]["machine"]
    assert 0 < machine["total"]["memUsed"] < machine["total"]["mem"] and machine["diskUsed"] > 0, machine
    assert re.search(r"marathon +connected +2 ", shell.ok("regency frameworks"))
    assert all(it["id"] in shell.ok("regency top") for it in tasks), "a pipe gets whole ids"
    short = "web." + tasks[0]["id"].removeprefix("web.instance-")[:8]
    assert shell.ok(f"regency service logs web {short} --tail 2") == "4\n5\n"
    assert shell.ok(f"regency service logs web {short[4:10]} --tail 1") == "5\n"
    assert shell.ok(f"regency ps {short}").count("running") == 1
    assert short[4:] in shell.ok(f"regency explain task {short}")
    follower = shell.start("regency events -f -n 1000 web >events")
    try:
        shell.until_has("events", short)
        leader = shell.cluster.leader()
        shell.cluster.kill(leader)
        shell.cluster.restart(leader)
        shell.ok(f"regency kill {short}")
        until("the end is an event", lambda: shell.read("events").count(f"{short}  killed") == 1)
        # Until the stream of deployments is open again.
        shell.until_prints("regency service restart web; cat events", "/web  deployed  restart")
    finally:
        follower.kill()
        follower.wait()


def data_goes_after_a_question(shell: Shell) -> None:
    """on a terminal, commands that destroy a volume ask first"""
    volumes = "{type: MESOS, volumes: [{containerPath: data, persistent: {size: 1}}]}"
    labels = "{REGENCY_MIN_UPTIME_SECONDS: 1}"
    app = f"id: db\ncmd: sleep 1000\ncpus: 0.1\nrole: db\nlabels: {labels}\ncontainer: {volumes}"
    shell.ok("regency service apply -", app)
    shell.ok("regency service scale db 0")
    [volume] = shell.json("regency volume list")["volumes"]
    name = volume["name"]
    for command in [
        "service remove db",
        f"service wipe db {name}._app.1",
        f"volume destroy {name}",
        f"agents gone {volume['agent_id']}",
    ]:
        shell.fails(f"script -qec 'regency {command}' /dev/null", "not confirmed", "\n")
    assert shell.json("regency volume list")["volumes"] == [volume]
    assert "DESTROYS the volume db." in shell.ok("script -qec 'regency service remove db' /dev/null", "y\n")
    until("the volume is destroyed", lambda: not shell.json("regency volume list")["volumes"], interval=1)


SCENARIOS = [
    exec_in_pipes,
    exec_in_a_terminal,
    exec_is_refused,
    web_terminal_is_refused,
    run_with_input_and_ports,
    plans_and_versions,
    failing_checks,
    rollback_after_failover,
    agent_in_another_network,
    use_and_events,
    data_goes_after_a_question,
]
