"""The comparison of a program with the recorded interface of the previous release, and its recording."""

import re
import subprocess
import sys

import facts
import steps
from facts import Interface
from harness import CHECKOUT
from harness.local_cluster import LocalCluster
from harness.workspace import workspace
from session import Session

# It has one interface, named after its release.
FIXTURES = CHECKOUT / "chaos-tests/support/fixtures"
# Only what this many sessions agree on is recorded. That leaves out ids, and what depends on timing.
RECORDED_SESSIONS = 3
# Commands with `--json` that the session leaves out, by what they would need.
NOT_VISITED = {
    "further masters": "members add, members promote, members remove, members replace, members transfer-leader",
    "stopped processes": "raft convert, recover, snapshot restore, stop-tasks",
    "a restore": "snapshot release, job release, job stop-orphan, agents group destroy-orphan, volume destroy",
    "an unreachable agent or peer": "service wipe, job give-up",
    "authentication or a second key": "token create, token list, token self, token revoke, secret reencrypt",
    "Docker": "volume release",
    "an OpenID provider": "login, logout",
    "a cluster of their own": "local, chaos run, chaos replay",
}


def run_session(program: str, promised: Interface) -> Session:
    flags = ["--masters=1", "--agents=1", "--agent-flag=--isolation=process"]
    with workspace("interface") as (directory, stack):
        # `regency local` keeps its files if an agent has ended, as this one does when it is marked gone.
        cluster = stack.enter_context(LocalCluster(program, *flags, TMPDIR=str(directory)))
        session = Session(program, cluster, directory, promised)
        steps.run(session)
    return session


def unvisited_commands(seen: Interface) -> list[str]:
    sections = re.split(r"^#+ ", (CHECKOUT / "docs/reference/commands.md").read_text(), flags=re.MULTILINE)
    with_json = [it.partition("\n")[0] for it in sections if it.startswith("regency ") and "`--json`" in it]
    excused = {f"regency {name}" for names in NOT_VISITED.values() for name in names.split(", ")}
    visited = [subject for subject in seen if "--json" in subject]
    return [it for it in with_json if it not in excused and not any(line.startswith(f"{it} ") for line in visited)]


def record(program: str) -> int:
    version = subprocess.check_output([program, "--version"], text=True).split()[1]
    first, *others = (run_session(program, {}) for _ in range(RECORDED_SESSIONS))
    for subject, failure in first.failures.items():
        print(f"{version} has no `{subject}`: {failure.splitlines()[0]}")
    agreed = {
        subject: facts.without_implied(found.intersection(*(it.seen.get(subject, ()) for it in others)))
        for subject, found in first.seen.items()
    }
    for earlier in FIXTURES.glob("*.interface"):
        earlier.unlink()
    facts.write(FIXTURES / f"{version}.interface", agreed)
    return 0


def check(program: str) -> int:
    [file] = FIXTURES.glob("*.interface")
    promised = facts.read(file)
    session = run_session(program, promised)
    faults = [f"`{subject}` failed with {failure}" for subject, failure in session.failures.items()]
    for subject, lost in facts.difference(promised, session.seen).items():
        faults.append("\n    ".join([f"`{subject}` no longer gives:", *sorted(lost)]))
    faults += [f"no step runs `{command} --json`" for command in unvisited_commands(session.seen)]
    # A summary of the gate has only the first line.
    assert not faults, f"scripts for {file.stem} would break: " + "\n".join(faults)
    print(f"{sum(map(len, promised.values()))} facts of {len(promised)} commands, routes and tasks hold")
    return 0


if __name__ == "__main__":
    if sys.argv[2:] not in ([], ["--record"]):
        sys.exit(f"error: unknown argument '{sys.argv[2]}'; the only one is --record")
    sys.exit((record if sys.argv[2:] else check)(sys.argv[1]))
