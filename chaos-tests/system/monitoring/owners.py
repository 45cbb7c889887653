"""Four faults at once in two clusters, with the real times of rules and restarts; see `run`.

Each reaches the webhook of its owner, and is resolved after it is mended, not before.
No other page is sent, and no other ticket about an app or a job. Tickets about a slow machine may be true.
"""

import json
import string
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

import panels
import servers
from harness import CHECKOUT, prometheus
from harness.http import Client, Json
from harness.local_cluster import LocalCluster
from harness.wait import eventually, until
from harness.workspace import workspace
from servers import Notification

MINUTE = 60
LONGEST_DELAY_SECONDS = 300
TASK = {"cpus": 0.1, "mem": 32}
HEALTHY = "while :; do head -c 3M /dev/urandom | md5sum; sleep 3; done"


class Fault(NamedTuple):
    receiver: str
    labels: dict[str, str]
    alert: str

    def explains(self, it: Notification) -> bool:
        return self.labels.items() <= it.labels.items() and it.labels["alertname"] == self.alert


FAULTS = [
    Fault("tickets", {"cluster": "east"}, "RegencyMasterDown"),
    Fault("pager", {"cluster": "east"}, "RegencyNoFailureTolerated"),
    Fault("shop", {"cluster": "east", "subject": "/shop/web"}, "RegencyServiceFailing"),
    Fault("tickets", {"cluster": "east", "subject": "backup", "role": "db"}, "RegencyJobMissed"),
    Fault("shop", {"cluster": "west", "subject": "/shop/cache"}, "RegencyServiceFailing"),
]
# These may come as well, or first: then they hold back the fault with the same labels, and stand for it.
CONSEQUENCES = [
    Fault("shop", {"cluster": "east", "subject": "/shop/web"}, "RegencyServiceDown"),
    Fault("shop", {"cluster": "west", "subject": "/shop/cache"}, "RegencyServiceDown"),
]


def put_app(master: Client, name: str, cmd: str, **fields: object) -> None:
    master.request("PUT", f"/v2/apps/shop/{name}?force=true", TASK | {"cmd": cmd, "role": "shop"} | fields)


def backup_job(cmd: str, is_enabled: bool = True) -> Json:
    """A minute stands for its night."""
    schedule = {"id": "nightly", "cron": "* * * * *", "concurrencyPolicy": "FORBID", "enabled": is_enabled}
    return {"id": "backup", "run": TASK | {"cmd": cmd, "role": "db"}, "schedules": [schedule]}


def is_all_scraped() -> None:
    for name in ("east", "west"):
        for series in ("regency_app_instances", "regency_app_memory_bytes", "regency_discovery_has_list"):
            assert prometheus.query(f'{series}{{cluster="{name}"}}'), f"{name} has no {series}"
    assert not prometheus.query("up == 0")


def has_arrived(notifications: list[Notification], fault: Fault, status: str) -> bool:
    forms = [fault, *(it for it in CONSEQUENCES if it.labels == fault.labels)]
    return any(form.explains(it) and it.status == status for it in notifications for form in forms)


def check(notifications: list[Notification], mended_at: float) -> None:
    for it in notifications:
        fault = next((fault for fault in FAULTS + CONSEQUENCES if fault.explains(it)), None)
        if not fault:
            assert it.receiver == "tickets" and "role" not in it.labels, f"no fault explains {it}"
            continue
        assert it.receiver == fault.receiver, f"not for {fault.receiver}: {it}"
        assert it.status == "firing" or it.at > mended_at, f"resolved before it was mended: {it}"


def await_all(notifications: list[Notification], status: str, minutes: int, mended_at: float = float("inf")) -> None:
    began, waiting = time.monotonic(), list(FAULTS)

    def have_all_arrived() -> bool:
        check(list(notifications), mended_at)
        for fault in [it for it in waiting if has_arrived(notifications, it, status)]:
            print(f"{time.monotonic() - began:5.0f} s  {status}: {fault.alert} {fault.labels} at {fault.receiver}")
            waiting.remove(fault)
        return not waiting

    until(f"all are {status}", have_all_arrived, minutes * MINUTE, 2, details=lambda: waiting)


def check_no_gap(seconds: float) -> None:
    """Alertmanager may merge the end of an alert with its return, so Prometheus' own record is read too."""
    names = f'alertname=~"{"|".join(fault.alert for fault in FAULTS + CONSEQUENCES)}"'
    firing = f'ALERTS{{alertstate="firing", {names}}}'
    ended = prometheus.query(f"last_over_time({firing}[{seconds:.0f}s]) unless {firing}")
    assert not ended, f"these have ended before their cause: {ended}"
    names = f'alertname=~"{"|".join(fault.alert for fault in FAULTS)}"'
    restarted = prometheus.query(f"changes(ALERTS_FOR_STATE{{{names}}}[{seconds:.0f}s]) > 0")
    assert not restarted, f"these began twice: {restarted}"


def check_rollout_is_annotated(seconds: float) -> None:
    """Grafana's step and window depend on the time range, and its points may fall anywhere."""
    dashboard = json.loads(Path(CHECKOUT, "grafana/regency-app.json").read_text())
    (rollouts,) = dashboard["annotations"]["list"]
    for step in (15, 60, 300):
        values = {"cluster": "west", "role": "shop", "app": "/shop/cache", "__rate_interval": f"{max(step + 15, 60)}s"}
        expr = string.Template(rollouts["expr"]).substitute(values)
        # The last point may lie before the rollout, so the range reaches one step into the future.
        marked = f"max_over_time(({expr})[{seconds + step:.0f}s:{step}s] @ {time.time() + step})"
        assert prometheus.query(f'{marked} and on (outcome) regency_app_rollouts_total{{outcome="succeeded"}}'), step


def draw(seconds: float) -> None:
    for cluster, dashboard, *variables in [
        ("east", "app", "app=/shop/web"),
        ("east", "job", "job_id=backup"),
        ("west", "containers"),
    ]:
        flags = [f"--var={it}" for it in (f"cluster={cluster}", *variables)]
        panels.save_pictures(seconds, *flags, f"{CHECKOUT}/grafana/regency-{dashboard}.json")


def main(program: str) -> None:
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with workspace("monitoring") as (directory, stack):
        flags = ["--agents=1", "--timing=wan", "--agent-flag=--isolation=cgroups/cpu,cgroups/mem"]
        east, west = (stack.enter_context(LocalCluster(program, *flags)) for _ in range(2))
        notifications = servers.start_webhooks(stack)
        servers.start_alertmanager(directory, stack)
        servers.start_prometheus(directory, stack, {"east": east, "west": west})
        victim = east.leader()
        in_east, in_west = east.client(east.followers()[0]), west.client(west.leader())
        hang = directory / "hang"
        directory.chmod(0o755)
        for master, wait in [(in_east, f"while [ -e {hang} ]; do sleep 1; done"), (in_west, "true")]:
            put_app(master, "web", HEALTHY)
            master.request("PUT", "/regency/jobs", backup_job(f"sleep 20; {wait}"))
        eventually(is_all_scraped, 3 * MINUTE)

        began = time.monotonic()
        hang.touch()
        put_app(in_east, "web", "sleep 20; exit 1", backoffSeconds=LONGEST_DELAY_SECONDS)
        put_app(in_west, "cache", "sleep 20; head -c 500M /dev/zero | tail")
        east.kill(victim)
        await_all(notifications, "firing", 25)
        failures = len(in_east.get("/v2/apps/shop/web?embed=app.condition")["app"]["condition"]["lastFailures"])

        def has_crashed_again() -> bool:
            check(list(notifications), float("inf"))
            condition = in_east.get("/v2/apps/shop/web?embed=app.condition")["app"]["condition"]
            return len(condition["lastFailures"]) > failures

        until("the crash loop has gone round once more", has_crashed_again, 2 * LONGEST_DELAY_SECONDS, 2)
        check_no_gap(time.monotonic() - began)

        mended_at = time.monotonic()
        east.restart(victim)
        hang.unlink()
        put_app(in_east, "web", HEALTHY)
        put_app(in_west, "cache", HEALTHY)
        has_succeeded = 'time() - regency_job_last_success_timestamp_seconds{cluster="east"} < 60'
        until("the job has succeeded", lambda: prometheus.query(has_succeeded), 3 * MINUTE, 2)
        # A missed due time is listed for an hour, unless the schedule is disabled.
        in_east.request("PUT", "/regency/jobs", backup_job("true", is_enabled=False))
        await_all(notifications, "resolved", 12, mended_at)
        check_rollout_is_annotated(time.monotonic() - mended_at)
        sent = sorted({it.labels["alertname"] for it in notifications})
        print(f"each fault has reached its owner, and none was resolved early; sent: {', '.join(sent)}")
        draw(time.monotonic() - began + MINUTE)


if __name__ == "__main__":
    main(*sys.argv[1:])
