"""Scenarios of `token` and `secret`. Each goes on from the one before."""

from __future__ import annotations

import base64
import hashlib
import json
import os
import shutil
from pathlib import Path

import zstandard
from harness.wait import PATIENCE_SECONDS, until
from harness.workspace import free_port
from operator_shell import Shell
from task_commands import WEB

VALUE = os.urandom(24).hex()
# A plain variable, which shows that the search for the value would find it.
CONTROL = os.urandom(24).hex()
DB = {
    **WEB,
    "id": "db",
    "secrets": {"pw": {"source": "/shop/db"}},
    "env": {"PW": {"secret": "pw"}, "PLAIN": CONTROL},
    "container": {"type": "MESOS", "volumes": [{"containerPath": "conf/pw", "secret": "pw"}]},
}
DIGEST_COMMAND = "printf %s $PW | cat - conf/pw | sha256sum"
DIGEST = hashlib.sha256(2 * VALUE.encode()).hexdigest()
ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"


def flag(member: dict, name: str) -> str:
    words = [part for word in member["argv"] for part in word.split("=", word.startswith("--"))]
    return words[words.index(name) + 1]


def stored_bytes(shell: Shell) -> bytes:
    """Data directories, logs and backups of the masters, and what is compressed in them."""
    files = [path for it in shell.cluster.masters for path in Path(flag(it, "--data-dir")).rglob("*") if path.is_file()]
    files += [Path(it["log"]) for it in shell.cluster.masters]
    plain = [path.read_bytes() for path in files]
    for path in shell.dir.glob("*.snapshot"):
        data = path.read_bytes()
        content = zstandard.ZstdDecompressor().decompressobj().decompress(data[data.index(ZSTD_MAGIC) :])
        assert CONTROL.encode() in content
        plain.append(content)
    return b"".join(plain)


def count_secret_files(shell: Shell) -> int:
    """Unlike a glob, a walk passes over the directories that the agent removes meanwhile."""
    return sum(len(files) for path, _, files in os.walk(shell.cluster.dir) if Path(path).parent.name == "secrets")


def assert_value_is_nowhere(shell: Shell) -> None:
    paths = ["/state", "/tasks", "/flags", "/v2/apps?embed=tasks", "/v1/jobs", "/regency/secrets", "/regency/audit"]
    answers = json.dumps([shell.cluster.get(shell.cluster.leader(), path) for path in paths])
    answers += shell.ok("regency events --json -n 1000; regency service versions db --diff")
    for data in (stored_bytes(shell), answers.encode()):
        assert CONTROL.encode() in data
        assert VALUE.encode() not in data and base64.b64encode(VALUE.encode()) not in data


def assert_starts_with_value(shell: Shell) -> None:
    shell.ok("regency service restart db")
    assert DIGEST in shell.ok(f"regency exec db -- sh -c '{DIGEST_COMMAND}'")


def paste_secret(shell: Shell, keys: str) -> str:
    """The output of `secret set`, when these keys are pasted at its prompt."""
    keyboard, terminal = os.openpty()
    output = shell.dir / "paste.log"
    output.write_text("")
    command = shell.start(f"regency secret set pasted <{os.ttyname(terminal)} >{output.name} 2>&1")
    until("it prompts", lambda: "not shown" in output.read_text())
    os.write(keyboard, keys.encode())
    command.wait(PATIENCE_SECONDS)
    os.close(keyboard)
    os.close(terminal)
    return output.read_text()


def tokens(shell: Shell) -> None:
    """a token ends by expiry or revocation, with its streams, and is stored as a digest"""
    created = shell.json("regency token create admin --description deploys")
    shell.ok("regency token create admin --ttl 1s >short.token")
    shell.fails("regency token create admin --ttl 2years", "--token-ttl-max")
    shell.await_tokens()
    (shell.dir / "ci.token").write_text(created["token"])
    session = shell.start("regency exec --token-file ci.token web -- sh -c 'echo inside; sleep 1000' >session 2>&1")
    shell.until_has("session", "inside")
    assert "deploys" in shell.ok("regency token list")
    assert created["token"].encode() not in stored_bytes(shell)
    tls = shell.cluster.tls_file
    as_demo = f"regency token self --tls-cert {tls('client-demo.pem')} --tls-key {tls('client-demo.key')}"
    assert shell.json(as_demo) == {"principal": "demo", "token": None}
    identity = shell.json(f"{as_demo} --token-file ci.token")
    assert (identity["principal"], identity["token"]["id"]) == ("admin", created["id"])
    shell.ok(f"regency token revoke {created['id'][:8]}")
    assert session.wait(PATIENCE_SECONDS) != 0
    for file, reason in [("ci.token", "is unknown, revoked"), ("short.token", "expired at 20")]:
        for command in ("regency ps", as_demo):
            shell.until_prints(f"{command} --token-file {file} 2>&1", f"401 Unauthorized: the token {reason}")
    shell.fails("regency token create admin --token-file demo.token", "administer_cluster")


def joining(shell: Shell) -> None:
    """an agent joins by a token, and renews its certificate without one"""
    created = shell.json("regency token create --join")
    (shell.dir / "join.token").write_text(created["token"])
    shell.fails("regency ps --token-file join.token", "401")
    port = free_port()
    agent = (
        f"regency agent --master {flag(shell.cluster.agents[0], '--master')} --master-http $REGENCY_MASTERS"
        f" --tls-ca $REGENCY_TLS_CA --port {port} --hostname joined.example --resources 'cpus:0.01;mem:1'"
    )
    process = shell.start(f"{agent} --work-dir joined --join-token-file join.token 2>joined.log")
    try:
        shell.until_prints("regency agents list", "joined.example")
        shell.ok(f"regency token revoke {created['id']}")
        certificate = shell.dir / "joined/meta/agent/tls.pem"
        first = certificate.read_text()
        for file in ("join.token", "demo.token"):
            shell.fails(f"{agent} --work-dir refused --join-token-file {file}", "unknown, expired or revoked")
        until("the certificate is renewed", lambda: certificate.read_text() != first)
        assert shell.json("regency top --agent joined.example")["agents"][0]["error"] is None
        assert "join_agent" in shell.ok("regency audit")
    finally:
        process.terminate()
        process.wait()


def secrets(shell: Shell) -> None:
    """apps and jobs wait for a secret, and get it as a variable and a file; only where the ACLs allow"""
    shell.fails("regency service plan -", "secret 'shop/db' does not exist", json.dumps(DB))
    deployment = shell.start("regency service apply - >deployment 2>&1")
    deployment.stdin.write(json.dumps(DB).encode())
    deployment.stdin.close()
    shell.until_has("deployment", "secret 'shop/db' does not exist")
    shell.ok("regency secret set shop/db", VALUE + "\n")
    assert deployment.wait(PATIENCE_SECONDS) == 0
    shell.ok("regency exec db touch conf/beside-the-secret")
    run = {"cmd": DIGEST_COMMAND, "cpus": 0.1, "secrets": DB["secrets"], "env": DB["env"]}
    job = json.dumps({"id": "dump", "run": {**run, "volumes": DB["container"]["volumes"]}})
    shell.ok("regency job apply - && regency job run dump", job)
    assert DIGEST in shell.ok("regency job logs dump")
    until("only the app has a file", lambda: count_secret_files(shell) == 1)
    assert shell.json("regency secret list")["secrets"][0]["used_by"] == ["/db", "dump"]
    shell.fails("regency secret remove shop/db", "2 app(s) or job(s) use")
    shell.ok("regency secret set '/vault/db@user#1' && regency secret remove 'vault/db@user#1'", "x")
    assert "5 bytes" in paste_secret(shell, "short\r")
    assert "several lines" in paste_secret(shell, "first\rsecond")
    assert "cuts" in paste_secret(shell, "x" * 5000 + "\r")
    shell.ok("regency secret remove pasted")
    shell.fails("regency secret set large", "--secret-bytes-max", "x" * 70_000)

    demo = "--token-file demo.token"
    shell.fails(f"regency service apply {demo} -", "use_secrets", json.dumps({**DB, "id": "thief"}))
    shell.fails(f"regency job run {demo} dump", "use_secrets")
    shell.fails(f"regency exec {demo} db env", "use_secrets")
    shell.fails(f"regency secret set {demo} shop/db", "manage_secrets", "mine")
    assert shell.json(f"regency secret list {demo}")["secrets"] == []


def sessions_at_the_agent(shell: Shell) -> None:
    """the agent's own API is no way around the right to a secret"""
    shell.allow("demo", *(f"launch_nested_container_sessions_{it}_user" for it in ("as", "under_parent_with")))
    tls = shell.cluster.tls_file
    curl = f"curl -sS --noproxy '*' --cacert {tls('ca.pem')} --cert {tls('client-demo.pem')}"
    curl += f" --key {tls('client-demo.key')} --json @- https://{shell.cluster.agents[0]['http']}/api/v1"
    tasks = shell.cluster.get(shell.cluster.leader(), "/tasks")["tasks"]

    def enter(app: str) -> str:
        task = next(it for it in tasks if it["name"] == app and it["state"] == "TASK_RUNNING")
        parent = task["statuses"][-1]["container_status"]["container_id"]
        session = {"container_id": {"value": os.urandom(8).hex(), "parent": parent}, "command": {"value": "env"}}
        call = {"type": "LAUNCH_NESTED_CONTAINER_SESSION", "launch_nested_container_session": session}
        return shell.ok(curl, json.dumps(call))

    until("a task without secrets can be entered", lambda: "STDOUT" in enter("web"), interval=1)
    assert "use_secrets" in enter("db")


def new_key_and_failover(shell: Shell) -> None:
    """a missing key shows in the status; an app starts with a new key after a failover"""
    file = Path(shell.cluster.dir, "secrets.key")
    old, new = file.read_text(), shell.ok("regency secret keygen")
    file.write_text(new)
    shell.until_prints("regency status", "secret-unreadable")
    shell.ok("regency secret set web/key", "x")
    third = shell.ok("regency secret keygen")
    file.write_text(third + new)
    shell.fails("regency secret reencrypt", "1 secret(s) cannot be read")
    file.write_text(third + old)
    shell.ok("regency secret reencrypt")
    file.write_text(old + third)
    shell.ok("regency secret reencrypt && regency secret remove web/key")
    file.write_text("cut short\n" + old)
    shell.fails("regency secret reencrypt", "key 1 is not one word")
    key_ids = set()
    for keys in (old + new, new + old):
        file.write_text(keys)
        key_ids.add(shell.json("regency secret reencrypt")["secrets"][0]["key"])
    assert len(key_ids) == 2, key_ids
    file.write_text(new)
    shell.ok("regency snapshot save --consistent before.snapshot")
    leader = shell.cluster.leader()
    shell.cluster.kill(leader)
    shell.cluster.restart(leader)
    assert_starts_with_value(shell)
    assert_value_is_nowhere(shell)


def restore(shell: Shell) -> None:
    """after a restore the app starts, and the task that its agent reports brings no value into the log"""
    cluster, master = shell.cluster, shell.cluster.masters[0]
    [task] = cluster.get(master, "/v2/apps/db")["app"]["tasks"]
    for it in cluster.masters:
        cluster.kill(it)
    directory, peers = flag(master, "--data-dir"), flag(master, "--peers")
    shutil.rmtree(directory)
    shell.ok(f"regency snapshot restore before.snapshot --data-dir {directory} --member {peers.split(',')[0]}")
    cluster.restart({**master, "argv": [word.replace(peers, peers.split(",")[0]) for word in master["argv"]]})
    shell.until_prints("regency ps --all --json", task["id"])
    shell.ok("regency snapshot save after.snapshot")
    # It was restarted after the backup.
    shell.until_prints("regency status", "app /db is held")
    shell.ok("regency snapshot release db")
    assert_starts_with_value(shell)
    assert_value_is_nowhere(shell)


SCENARIOS = [tokens, joining, secrets, sessions_at_the_agent, new_key_and_failover, restore]
