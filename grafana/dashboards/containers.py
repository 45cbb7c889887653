"""What tasks use, which limits they exceed, and agents that cannot run containers."""

from .panels import BLUE, GREEN, ORANGE, RED, Json, column, dashboard, lines, query, row, stat, table
from .problems import CONTAINERS_UID
from .queries import AGENT, CLUSTER, cluster
from .workloads import NOT_RUNNING

NO_KILLS = "No app was out of memory"
UNLIMITED = "No agent has control groups, or nothing runs"
LIMIT_COLORS = {"memory": RED, "disk": ORANGE, "other": BLUE}

_DISK = (
    f'max by (instance) (regency_agent_faults{{{AGENT}, fault=~"disk-.*"}} or regency_agent_disk_full{{{AGENT}}})'
)


def exceeded(where="", span="1h"):
    """Tasks that exceeded a limit."""
    return f"sum(increase(regency_agent_limits_exceeded_total{{{AGENT}{where}}}[{span}]))"


def _cpus():
    # Not $__rate_interval: that fits the 5 s at which masters are scraped, and often holds only one scrape of an agent.
    return f"sum by (role) (rate(regency_agent_role_cpu_seconds_total{{{AGENT}}}[1m]))"


def _memory():
    return f"sum by (role) (regency_agent_role_memory_bytes{{{AGENT}}})"


def build():
    return dashboard(
        CONTAINERS_UID,
        "Regency: containers",
        "Use of resources by role, limits that tasks exceed, and agents that cannot run containers.",
        [
            row(
                4,
                (5, stat(
                    "Out of memory, last hour",
                    "Tasks that were ended because their container exceeded its memory limit. Healthy: 0. The message of "
                    "their last status has the limit and what was used.",
                    [query(exceeded(', limit="memory"'))],
                    ["limits-exceeded"],
                    steps=[(GREEN, None), (ORANGE, 0.5)], decimals=0, empty="No agent is scraped",
                )),
                (5, stat(
                    "Over their disk quota, last hour",
                    "Healthy: 0. Only agents with `--enforce-container-disk-quota` end tasks for it.",
                    [query(exceeded(', limit="disk"'))],
                    ["limits-exceeded"],
                    steps=[(GREEN, None), (ORANGE, 0.5)], decimals=0, empty="No agent is scraped",
                )),
                (5, stat(
                    "Agents without Docker's answer",
                    "Their Docker daemon does not answer. Healthy: 0. Containers that run there go on, and no new ones start.",
                    [query(f"sum(regency_agent_docker_unreachable{{{AGENT}}})")],
                    ["docker-unreachable"],
                    steps=[(GREEN, None), (ORANGE, 1)], empty="No agent is scraped",
                )),
                (5, stat(
                    "Agents with a full disk",
                    "Or a read-only one. Healthy: 0. They get no offers, and output that tasks write there may be dropped.",
                    [query(f"sum({_DISK})")],
                    ["agent-disk-fault"],
                    steps=[(GREEN, None), (ORANGE, 1)], empty="No agent is scraped",
                )),
                (4, stat(
                    "Launches that failed, last hour",
                    "Commands that could not be started. Healthy: 0.",
                    [query(f"sum(increase(regency_agent_launch_failures_total{{{AGENT}}}[1h]))")],
                    steps=[(GREEN, None), (ORANGE, 0.5)], decimals=0, empty="No agent is scraped",
                )),
            ),
            row(7, (8, _memory_kills()), (8, _fullest("app", "app", "App")), (8, _fullest("job", "job_id", "Job"))),
            row(
                8,
                (12, _roles()),
                (6, lines(
                    "CPUs in use",
                    "By role, the 10 largest. Healthy: below what the role has. More is possible while others are idle.",
                    [query(f"topk(10, {_cpus()})", "{{role}}")],
                    empty=UNLIMITED,
                )),
                (6, lines(
                    "Memory in use",
                    "By role, the 10 largest, with cached files. Healthy: below what the role has.",
                    [query(f"topk(10, {_memory()})", "{{role}}")],
                    unit="bytes", empty=UNLIMITED,
                )),
            ),
            row(
                8,
                (6, lines(
                    "Agents with problems of discovery",
                    "Their `regency discovery` is missing, stale or outdated, or has ports or VIPs that do not work. Healthy: 0.",
                    [query(f"sum by (kind) (regency_agent_discovery_notices{{{AGENT}}})", "{{kind}}")],
                    ["discovery-missing", "discovery-stale", "discovery-ports", "discovery-outdated"],
                    decimals=0, empty="No agent is scraped",
                )),
                (6, lines(
                    "Limits exceeded, per hour",
                    "Healthy: none. Steps that repeat are a task that its framework starts again and again.",
                    [query(f"sum by (limit) (increase(regency_agent_limits_exceeded_total{{{AGENT}}}[1h]))", "{{limit}}")],
                    ["limits-exceeded"],
                    colors=LIMIT_COLORS, decimals=0, empty="No agent is scraped",
                )),
                (12, _agents()),
            ),
        ],
    )


def _memory_kills() -> Json:
    kills = f'increase(regency_app_instance_ends_total{{{CLUSTER}, cause="memory"}}[1h])'
    return table(
        "Apps out of memory, last hour",
        "Healthy: none. Ask their owners to request more.",
        [query(f"topk(20, round(sum by (app, role) ({kills})) > 0)")],
        [column("app", "App"), column("role", "Role", 110), column("Value", "Kills", 70, decimals=0)],
        ["limits-exceeded"],
        sort="Kills",
        empty=NO_KILLS,
    )


def _fullest(kind: str, label: str, title: str) -> Json:
    def total(name: str) -> str:
        return f"sum by ({label}, role, instance) (regency_{kind}_{name}{{{CLUSTER}}})"

    share = f"max by ({label}, role) ({total('memory_bytes')} / ({total('memory_limit_bytes')} > 0))"
    steps = [(GREEN, None), (ORANGE, 0.8), (RED, 0.95)]
    return table(
        f"{title}s closest to their memory limit",
        "On the agent where each is closest. Healthy: below 80 %.",
        [query(f"topk(20, {share})")],
        [
            column(label, title),
            column("role", "Role", 110),
            column("Value", "Used", 80, unit="percentunit", decimals=0, steps=steps, colored="text"),
        ],
        ["limits-exceeded"],
        sort="Used",
        empty=NOT_RUNNING,
    )


def _agents():
    docker = f"max by (instance) (regency_agent_docker_unreachable{{{AGENT}}})"
    limits = f"sum by (instance) (increase(regency_agent_limits_exceeded_total{{{AGENT}}}[1h]))"
    # The start of the process breaks ties, so that all three queries choose the same agents.
    started = f"max by (instance) (process_start_time_seconds{{{AGENT}}})"
    worst = f"topk(20, 1000 * ({docker} + {_DISK}) + {limits} + {started} / 1e10)"
    return table(
        "The 20 agents with most problems",
        "Healthy: all are ok, and no limit was exceeded.",
        [query(f"{figure} and {worst}") for figure in (docker, _DISK, limits)],
        [
            column("instance", "Agent"),
            column("Value #A", "Docker", 150, maps=[(0, "ok", GREEN), (1, "does not answer", RED)], colored="text"),
            column("Value #B", "Disk", 100, maps=[(0, "ok", GREEN), (1, "full", RED)], colored="text"),
            column("Value #C", "Limits exceeded in the last hour", 270, decimals=0),
        ],
        ["docker-unreachable", "agent-disk-fault", "limits-exceeded"],
        sort="Limits exceeded in the last hour",
        empty="No agent is scraped",
    )


def _roles():
    def allocated(resource):
        return query(cluster("regency_role_allocated", by="role", where=f'resource="{resource}"'))

    return table(
        "Used and requested",
        "What the containers of each role use, and what they requested. Healthy: not far apart. Who uses little of much keeps it "
        "from others.",
        [allocated("cpus"), query(_cpus()), allocated("mem_bytes"), query(_memory())],
        [
            column("role", "Role"),
            column("Value #B", "CPUs used", 100),
            column("Value #A", "CPUs requested", 130),
            column("Value #D", "Memory used", 120, unit="bytes"),
            column("Value #C", "Memory requested", 150, unit="bytes"),
        ],
        sort="Memory used",
        empty="No roles, or no master answers",
    )
