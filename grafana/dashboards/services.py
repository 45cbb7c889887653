"""Which apps serve, which fail or wait, and how tasks end."""

from .panels import BLUE, GREEN, GREY, ORANGE, RED, YELLOW, Json, column, dashboard, lines, query, row, stat, table
from .problems import NOTHING, SERVICE_PROBLEMS, SERVICES_UID, TICKET, problems_query
from .queries import MASTER, cluster, in_state

APP_COLORS = {"ok": GREEN, "degraded": ORANGE, "down": RED, "suspended": GREY}
INSTANCE_COLORS = {"wanted": GREY, "staged": YELLOW, "running": BLUE, "serving": GREEN, "unhealthy": RED}
FAILED = "failed|error|lost|dropped|gone"


def _ended(states: str, span: str) -> str:
    """Tasks that ended, by state. Each master counts all of them."""
    return f'max by (state) (increase(regency_cluster_tasks_ended_total{{{MASTER}, state=~"{states}"}}[{span}]))'


def build() -> Json:
    return dashboard(
        SERVICES_UID,
        "Regency: services",
        "Apps that are down or fail, instances that wait, deployments, and tasks that failed.",
        [row(4, *_figures()), row(7, (24, _problems())), row(7, *_apps()), row(7, *_tasks())],
    )


def _states(metric: str, *states: str) -> list[Json]:
    return [query(in_state(metric, state), state) for state in states]


def _figures() -> list[tuple[int, Json]]:
    apps = stat(
        "Apps by state",
        "Of a degraded app only some instances serve, of one that is down none. Healthy: all are ok or suspended.",
        _states("regency_cluster_services", *APP_COLORS),
        ["service-down"],
        names=True,
        wrong=["degraded", "down"],
    )
    instances = stat(
        "Instances",
        "Of all apps. Healthy: as many serve as are wanted, and none fails its health check.",
        _states("regency_cluster_service_instances", "wanted", "serving", "unhealthy"),
        ["service-down"],
        names=True,
        wrong=["unhealthy"],
    )
    failed = stat(
        "Failed tasks, last hour",
        "Of apps and of all other frameworks; also tasks that were lost or invalid. Healthy: few.",
        [query(f"sum({_ended(FAILED, '1h')})")],
        ["service-failing"],
        steps=[(GREEN, None), (ORANGE, 0.5)],
        decimals=0,
    )
    deployment = stat(
        "Oldest deployment",
        "For how long it has been running. Healthy: none, or minutes.",
        [query(cluster("regency_cluster_deployment_oldest_seconds"))],
        ["deployment-stalled"],
        unit="s",
        maps=[(0, "none", GREEN)],
        steps=[(GREEN, None), (ORANGE, 3600)],
    )
    store = stat(
        "Store of definitions",
        "How full it is. Healthy: below 85 %. Changes of apps are refused at 94 %.",
        [query(cluster("regency_cluster_documents_used_ratio"))],
        ["documents-fill-up"],
        unit="percentunit",
        steps=[(GREEN, None), (ORANGE, 0.85)],
        decimals=0,
    )
    return [(7, apps), (5, instances), (4, failed), (4, deployment), (4, store)]


def _problems() -> Json:
    severities = [(TICKET, "TICKET", ORANGE), (NOTHING, "OK", GREEN)]
    runbook = ("Open the runbook", "${runbooks:raw}/${__data.fields.runbook}.md")
    return table(
        "Apps with problems",
        "At most 20 for each problem, then `others`. Healthy: nothing. `regency service status APP` has the details.",
        [query(problems_query(SERVICE_PROBLEMS, "problem, where, runbook"))],
        [
            column("Value", "Severity", 90, maps=severities, colored="background"),
            column("where", "App or deployment", 400),
            column("problem", "Problem"),
            column("runbook", "Runbook", 200, link=runbook),
        ],
        sort="Severity",
    )


def _apps() -> list[tuple[int, Json]]:
    apps = lines(
        "Apps over time",
        "Healthy: apps are degraded or down only while they are deployed.",
        _states("regency_cluster_services", *APP_COLORS),
        ["service-down"],
        stacked=True,
        colors=APP_COLORS,
        decimals=0,
    )
    instances = lines(
        "Instances over time",
        "Healthy: the line of those that serve covers that of those that are wanted.",
        _states("regency_cluster_service_instances", *INSTANCE_COLORS),
        ["service-down", "service-failing"],
        colors=INSTANCE_COLORS,
        decimals=0,
    )
    waiting = lines(
        "Instances that wait",
        "For an agent with room (`offers`), after failures (`backoff`), for another app (`dependency`), or because "
        "the launch is `refused`. Healthy: 0. `regency service list` names the apps.",
        [query(cluster("regency_master_service_instances_waiting", by="reason"), "{{reason}}")],
        ["service-down", "deployment-stalled"],
        colors={"offers": YELLOW, "backoff": RED, "dependency": BLUE, "refused": ORANGE},
        decimals=0,
    )
    return [(8, apps), (8, instances), (8, waiting)]


def _tasks() -> list[tuple[int, Json]]:
    failed = lines(
        "Tasks that failed, in 10 minutes",
        "Of all frameworks, by their last state. Healthy: near 0. A steady level is a crash loop.",
        [query(_ended(FAILED, "10m"), "{{state}}")],
        ["service-failing", "limits-exceeded"],
        colors={"failed": RED, "error": ORANGE, "lost": YELLOW, "dropped": BLUE, "gone": GREY},
        decimals=0,
    )
    others = lines(
        "Tasks that finished or were killed, in 10 minutes",
        "Healthy: any number. Instances are killed by deployments, and when they fail their health checks.",
        [query(_ended("finished|killed", "10m"), "{{state}}")],
        colors={"finished": GREEN, "killed": BLUE},
        decimals=0,
    )
    return [(12, failed), (12, others)]
