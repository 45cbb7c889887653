"""The steps of the session. The previous release has run the same ones, so record it again after changing one."""

import json
import re

from harness import CHECKOUT
from harness.http import Json
from harness.wait import until
from session import Session

# Variables whose values are the same in each session.
FIXED_VALUES = re.compile(
    r"MARATHON_APP_(ID|LABEL.*|RESOURCE_.*)|METRONOME_JOB_(ID|LABEL.*|RESOURCE_.*)"
    r"|REGENCY_(JOB|ATTEMPT|INDEX|COUNT|RANK|SIZE)|OWN|PASSWORD"
)
# Those of the shell.
FOREIGN_VARIABLES = {"_", "PWD", "OLDPWD", "SHLVL"}
MESOS_ROUTES = [
    "state",
    "state-summary",
    "frameworks",
    "slaves",
    "tasks",
    "roles",
    "quota",
    "weights",
    "version",
    "maintenance/status",
]
MESOS_CALLS = [
    "STATE",
    "AGENTS",
    "FRAMEWORKS",
    "EXECUTORS",
    "TASKS",
    "ROLES",
    "WEIGHTS",
    "QUOTA",
    "MASTER",
    "VERSION",
    "HEALTH",
]
# Without one, an instance serves only after five seconds.
CHECKS = [
    {
        "protocol": "COMMAND",
        "command": {"value": "true"},
        "delaySeconds": 0,
        "intervalSeconds": 3,
        "timeoutSeconds": 2,
        "maxConsecutiveFailures": 0,
    }
]
# All other GET routes are read as listed. These are streams or files, or need parameters or a principal.
ROUTES_APART = re.compile(
    r"/v2/events|/regency/(snapshot|explain|tokens|peer/.*|agents/.*/files/.*)|.*/versions/\{version\}"
)


def saves_variables(session: Session, name: str) -> str:
    file = session.directory / name
    return f"env >{file}.$$; mv {file}.$$ {file}"


def note_variables(session: Session, name: str) -> None:
    variables = dict(line.partition("=")[::2] for line in session.await_lines(name))
    names = {it for it in variables.keys() - FOREIGN_VARIABLES if not re.fullmatch(r"PORT_\d+", it)}
    values = {f"{it}={variables[it]}" for it in names if FIXED_VALUES.fullmatch(it)}
    session.note(f"variables of {name}", names | values)


def app(name: str, **fields: object) -> Json:
    return {"id": name, "cmd": "exec sleep 600", "cpus": 0.1, "mem": 32, **fields}


def job(name: str, cmd: str, **fields: object) -> Json:
    return {"id": name, "run": {"cmd": cmd, "cpus": 0.1, "mem": 32, "disk": 0, **fields}}


def settings(session: Session) -> None:
    session.command("secret set db --json", "swordfish")
    session.command("pool set batch --guarantee cpus:1 --limit cpus:2 --json")
    session.command("pool set spot --limit cpus:1 --price-floor 1 --price-cap 10 --json")
    session.command("budget set anonymous --refill 100 --json")
    session.command("quota set eng --limit cpus:2 --json")
    session.command("weights set eng=2 --json")
    session.command("store set jobs --mib 128 --json")
    session.command("agents group set workers --resources cpus:1;mem:1024;disk:1024 --max 1 --json")


def apps(session: Session) -> None:
    web = app(
        "shop/web",
        cmd=f"{saves_variables(session, 'app')}; echo hello; exec sleep 600",
        env={"OWN": "one", "PASSWORD": {"secret": "db"}},
        labels={"team": "shop"},
        portDefinitions=[{"name": "http"}],
        healthChecks=CHECKS,
    )
    volume = {"containerPath": "data", "mode": "RW", "persistent": {"size": 8}}
    data = app("data", role="shop", container={"type": "MESOS", "volumes": [volume]}, healthChecks=CHECKS)
    scaled = app("scaled", autoscale={"min": 1, "max": 2, "cpuPercent": 60})
    session.request("POST /v2/apps", scaled)
    session.command("service plan - --json", web)
    session.command("service apply - --json", [web, data])
    note_variables(session, "app")
    session.command("service scale shop/web 2 --json")
    session.command("service restart shop/web --json")
    session.command("service apply --json -", web | {"cpus": 0.2})
    session.command("service rollback shop/web --json")
    session.request("PUT /v2/apps/stalled", app("stalled", cpus=64))
    session.request("PUT /v2/apps/stalled locked", app("stalled", cpus=65), fails=True)
    session.names["id"] = next(
        it["id"] for it in session.master.get("/v2/deployments") if it["affectedApps"] == ["/stalled"]
    )


def jobs(session: Session) -> None:
    yearly = [{"id": "yearly", "cron": "0 0 1 1 *", "enabled": False}]
    report = job("report", saves_variables(session, "job"), env={"OWN": "one"}) | {"labels": {"team": "shop"}}
    definitions = [
        report | {"schedules": yearly},
        job("broken", "echo the-cause >&2; exit 3"),
        job("slow", "exec sleep 600", timeoutSeconds=1),
        job("long", "exec sleep 600"),
        job("large", "true", cpus=64),
    ]
    session.command("job plan - --json", definitions[:1])
    session.command("job plan --json -", definitions, fails=True)
    session.command("job apply - --json", definitions)
    session.command("job run report --json")
    note_variables(session, "job")
    session.command("job run broken --json", fails=True)
    session.command("job retry broken --json", fails=True)
    session.command("job run slow --json", fails=True)
    # The masters fetch the stderr of a failed run after its end, so only the later reads are sure to have it.
    for found in session.seen.values():
        found.discard(".runs[].attempts[].stderr string")
    session.command("job run large --detach --json")
    session.request("POST /v1/jobs/long/runs")
    session.names["run"] = session.await_run("long", "running")["id"]
    session.request("POST /v1/jobs/long/schedules", yearly[0])
    session.command("job pause report --json")
    session.command("job resume report --json")
    session.command("job backfill report --from 2020-01-01 --to 2020-01-02 --dry-run --json")


def tasks(session: Session) -> None:
    session.command("run --cpus 0.1 -- sh -c 'exit 7'", fails=True)
    session.command('run --cpus 0.1 -- sh -c "env >{directory}/run"')
    note_variables(session, "run")
    session.command("exec shop/web -- sh -c 'exit 5'", fails=True)


def reads(session: Session) -> None:
    task = session.master.get("/v2/apps/shop/web/tasks")["tasks"][0]
    session.names |= {"task": task["id"], "agent": task["slaveId"], "version": task["version"]}
    session.names |= {"app": "shop/web", "group": "shop", "job": "long", "schedule": "yearly", "name": "batch"}
    until("the load is sampled", lambda: session.master.get("/regency/autoscale/scaled")["samples"])
    listed = re.findall(r"^\| `GET (\S+)`", (CHECKOUT / "docs/reference/routes.md").read_text(), re.MULTILINE)
    for path in [
        *(it.replace("autoscale/{app}", "autoscale/scaled") for it in listed if not ROUTES_APART.fullmatch(it)),
        *(f"/master/{it}" for it in MESOS_ROUTES),
        "/v2/apps?embed=apps.tasks&embed=apps.counts&embed=apps.deployments&embed=apps.taskStats",
        "/v2/apps/{app}/versions/{version}",
        "/v1/jobs?embed=activeRuns&embed=schedules&embed=history&embed=historySummary",
        "/regency/jobs/broken",
        "/regency/explain?role=batch",
        "/regency/explain?task={task}",
    ]:
        session.read_route(f"GET {path}")
    for call in MESOS_CALLS:
        session.read_route(f"POST /api/v1 GET_{call}", {"type": f"GET_{call}"})
    session.command("snapshot save {directory}/backup")
    for line in [
        *[
            "status",
            "ps",
            "ps --all",
            "ps --framework marathon",
            "top",
            "events",
            "frameworks",
            "audit",
            "version",
            "export",
        ],
        *(f"{it} list" for it in ["service", "job", "pool", "budget", "secret", "store", "volume", "cluster"]),
        *(f"{it} list" for it in ["members", "quota", "weights", "agents", "agents group"]),
        *(f"service {it} shop/web" for it in ["status", "versions", "endpoints"]),
        *(f"job {it} {name}" for it in ["status", "history"] for name in ["report", "broken", "slow", "long", "large"]),
        *(
            f"explain {it}"
            for it in ["service stalled", "job large", "role batch", "framework marathon", "task {task}"]
        ),
        "service status stalled",
        "pool status batch",
        "members health",
        "snapshot inspect {directory}/backup",
    ]:
        session.read_command(f"{line} --json")


def refusals(session: Session) -> None:
    for line in ["service status", "service remove", "job status", "job run", "logs", "kill", "agents drain"]:
        session.command(f"{line} absent", fails=True)
    session.command("service scale shop/web many", fails=True)
    session.command("service apply -", app("invalid", cpus=-1), fails=True)
    session.command("job apply -", job("invalid", "true", cpus=-1), fails=True)
    session.command("service scale stalled 2 --force --timeout 1s", fails=True)
    session.request("GET /v2/apps/absent", fails=True)
    session.request("GET /v1/jobs/absent", fails=True)
    session.request("POST /v2/apps invalid", app("invalid", cpus=-1), fails=True)
    session.request("POST /v1/jobs invalid", job("invalid", "true", cpus=-1), fails=True)


def files(session: Session) -> None:
    """`apply` and `plan`, which take apps and jobs together."""
    first = app("gated", canary={"instances": 1}, healthChecks=CHECKS)
    session.command("plan - --json", [first, job("extra", "true")])
    session.command("apply - --json", [first, job("extra", "true")])
    session.command("apply --json -", first | {"cpus": 0.2})
    session.command("service promote gated --json")


def removals(session: Session) -> None:
    session.command("kill {task} --json")
    session.command("job stop long --json")
    session.command("job remove large --stop-runs --json")
    session.request("DELETE /v2/apps/stalled?force=true")
    for name in ["shop/web", "scaled"]:
        session.command(f"service remove {name} --json")
    for line in ["budget remove anonymous", "pool remove spot", "quota remove eng", "secret remove db"]:
        session.command(f"{line} --json")
    session.command("store reset jobs --json")
    session.command("agents group remove workers --json")


def drain(session: Session) -> None:
    """What becomes of the runs on an agent that is drained, and comes back."""

    def notes_attempt(name: str) -> str:
        return f"echo $REGENCY_ATTEMPT >>{session.directory / name}; test -e {session.directory}/drained || sleep 600"

    definitions = [job("once", notes_attempt("once")), job("retried", notes_attempt("retried"), retries={"count": 1})]
    session.master.call("PUT", "/regency/jobs", definitions)
    for name in ("once", "retried"):
        session.master.call("POST", f"/v1/jobs/{name}/runs")
        session.await_lines(name)
    session.command("agents deactivate {agent} --json")
    session.command("agents drain {agent} --wait --json")
    (session.directory / "drained").touch()
    session.command("agents reactivate {agent} --json")
    for name in ("once", "retried"):
        state = session.await_run(name, "succeeded", "failed")["state"]
        attempts = json.dumps(session.await_lines(name))
        session.note(f"the job {name} after a drain", {f"its run has {state}", f"REGENCY_ATTEMPT was {attempts}"})
    session.command("agents drain {agent} --wait")
    session.command("agents gone {agent} --json")


def run(session: Session) -> None:
    until("the agent is attached", lambda: session.master.get("/regency/status")["agents_attached"])
    for steps in (settings, apps, jobs, tasks, reads, refusals, files, removals, drain):
        steps(session)
