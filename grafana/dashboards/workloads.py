"""One app and one job, from the series at /metrics/workloads."""

from .panels import (
    GREEN,
    GREY,
    ORANGE,
    RED,
    SOURCE,
    Json,
    Row,
    dashboard,
    lines,
    query,
    query_variable,
    row,
    stat,
)
from .queries import CLUSTER, age

APP_UID, JOB_UID = "regency-app", "regency-job"
APP = f'{CLUSTER}, role="$role", app="$app"'
JOB = f'{CLUSTER}, role="$role", job_id="$job_id"'
NOT_RUNNING = "No task was running at a scrape"


def build_app() -> Json:
    variables = [
        query_variable("role", "Role", f"label_values(regency_app_instances{{{CLUSTER}}}, role)"),
        query_variable("app", "App", f'label_values(regency_app_instances{{{CLUSTER}, role="$role"}}, app)'),
    ]
    rows = [_app_figures(), _app_history(), _usage("app", APP)]
    description = "Whether one app serves, how its instances end, and what they use."
    rollouts = {
        "name": "Rollouts",
        "datasource": SOURCE,
        "enable": True,
        "iconColor": "blue",
        # Grafana asks at steps that grow with the time range (`annotations.ts` of @grafana/prometheus), so a fixed
        # window would miss the rollouts between two steps.
        "expr": f"{_increase('regency_app_rollouts_total', APP, 'outcome', '$__rate_interval')} > 0",
        # The scrape interval of workloads, which $__rate_interval then allows for (`interpolateVariables` in promlib).
        "step": "15s",
        "titleFormat": "Rollout {{outcome}}",
    }
    return dashboard(APP_UID, "Regency: one app", description, rows, variables) | {"annotations": {"list": [rollouts]}}


def build_job() -> Json:
    jobs = "regency_job_last_success_timestamp_seconds"
    variables = [
        query_variable("role", "Role", f"label_values({jobs}{{{CLUSTER}}}, role)"),
        query_variable("job_id", "Job", f'label_values({jobs}{{{CLUSTER}, role="$role"}}, job_id)'),
    ]
    rows = [_job_figures(), _job_history(), _usage("job", JOB)]
    return dashboard(JOB_UID, "Regency: one job", "How the runs of one job end, and what they use.", rows, variables)


def _increase(metric: str, where: str, by: str = "", span: str = "5m") -> str:
    return f"round(sum by ({by}) (increase({metric}{{{where}}}[{span}])))"


def _instances(state: str) -> str:
    return f'max(regency_app_instances{{{APP}, state="{state}"}})'


def _app_figures() -> Row:
    serving = stat(
        "Instances",
        "Healthy: all that are wanted serve.",
        [query(_instances(state), state) for state in ("serving", "wanted")],
        ["service-down", "service-degraded"],
        names=True,
    )
    availability = stat(
        "Available, last hour",
        "The share of time in which an instance served. Healthy: 100 %.",
        [query(f"min(regency:app:availability_1h{{{APP}}})")],
        ["service-down"],
        unit="percentunit",
        steps=[(RED, None), (ORANGE, 0.99), (GREEN, 0.999)],
        empty="Scaled to 0",
    )
    ends = stat(
        "Unplanned ends, last hour",
        "Healthy: 0. The leader logs each as `instance_ended`.",
        [query(_increase("regency_app_instance_ends_total", f'{APP}, cause!="stopped"', span="1h"))],
        ["service-failing"],
        steps=[(GREEN, None), (ORANGE, 1)],
    )
    rollbacks = stat(
        "Automatic rollbacks, last day",
        "Healthy: 0. `regency service versions` has the reason of each.",
        [query(_increase("regency_app_rollouts_total", f'{APP}, outcome="rolled_back"', span="1d"))],
        steps=[(GREEN, None), (ORANGE, 1)],
    )
    return row(4, (6, serving), (6, availability), (6, ends), (6, rollbacks))


def _app_history() -> Row:
    instances = lines(
        "Serving and wanted instances",
        "Healthy: equal, except during a rollout.",
        [query(_instances(state), state) for state in ("wanted", "serving")],
        ["service-degraded"],
        colors={"wanted": GREY, "serving": GREEN},
        decimals=0,
    )
    ends = lines(
        "Ends of instances, in 5 minutes",
        "Healthy: only `stopped` ones, which were killed on request.",
        [query(_increase("regency_app_instance_ends_total", APP, "cause"), "{{cause}}")],
        ["service-failing", "limits-exceeded"],
        colors={"stopped": GREY, "failed": RED, "memory": ORANGE},
        decimals=0,
    )
    return row(8, (12, instances), (12, ends))


def _job_figures() -> Row:
    last = stat(
        "Since the last success",
        "Healthy: less than the time between two due times.",
        [query(age(f"(max(regency_job_last_success_timestamp_seconds{{{JOB}}}) > 0)"))],
        ["job-stalled", "job-missed"],
        unit="s",
        empty="Never",
    )
    duration = stat(
        "That run took",
        "Healthy: as usual.",
        [query(f"max(regency_job_last_success_duration_seconds{{{JOB}}}) > 0")],
        unit="s",
        empty="Never",
    )
    failures = stat(
        "Failed runs, last day",
        "Healthy: 0. The leader logs each as `run_failed`.",
        [query(_increase("regency_job_runs_total", f'{JOB}, outcome=~"failed|timed_out"', span="1d"))],
        ["job-failed"],
        steps=[(GREEN, None), (ORANGE, 1)],
    )
    return row(4, (8, last), (8, duration), (8, failures))


def _job_history() -> Row:
    runs = lines(
        "Ends of runs, in 5 minutes",
        "Healthy: all succeed.",
        [query(_increase("regency_job_runs_total", JOB, "outcome"), "{{outcome}}")],
        ["job-failed"],
        colors={"succeeded": GREEN, "failed": RED, "timed_out": ORANGE, "stopped": GREY},
        decimals=0,
    )
    durations = lines(
        "Duration of the last success",
        "Healthy: no trend towards the time between two due times.",
        [query(f"max(regency_job_last_success_duration_seconds{{{JOB}}})", "duration")],
        unit="s",
    )
    return row(8, (12, runs), (12, durations))


def _usage(kind: str, where: str) -> Row:
    def total(name: str) -> str:
        return f"sum(regency_{kind}_{name}{{{where}}})"

    def per_second(name: str) -> str:
        return f"sum(rate(regency_{kind}_{name}{{{where}}}[1m]))"

    cpus = lines(
        "CPUs",
        "Of all tasks together. Healthy: below the limit, and hardly throttled.",
        [
            query(total("cpu_limit"), "limit"),
            query(per_second("cpu_seconds_total"), "used"),
            query(per_second("cpu_throttled_seconds_total"), "throttled"),
        ],
        colors={"limit": GREY, "used": GREEN, "throttled": ORANGE},
        empty=NOT_RUNNING,
    )
    memory = lines(
        "Memory",
        "Of all tasks together. Healthy: below the limit, at which a task is killed.",
        [query(total("memory_limit_bytes"), "limit"), query(total("memory_bytes"), "used")],
        ["limits-exceeded"],
        unit="bytes",
        colors={"limit": GREY, "used": GREEN},
        empty=NOT_RUNNING,
    )
    return row(8, (12, cpus), (12, memory))
