"""Whether apps and agent groups have the size that their load needs, and whether machines come and go."""

from .panels import Json, dashboard, lines, query, row
from .problems import SCALING_UID
from .queries import MASTER


def build() -> Json:
    return dashboard(
        SCALING_UID,
        "Regency: scaling",
        "Instances of autoscaled apps, machines of agent groups, and calls of the machine program.",
        [row(8, *_sizes()), row(8, *_machines())],
    )


def _sizes() -> list[tuple[int, Json]]:
    apps = lines(
        "Instances of autoscaled apps",
        "Healthy: the count is at or above the need, and follows it down after the delay. A gap is unknown load.",
        [
            query(f"max by (app) (regency_master_autoscale_instances{{{MASTER}}})", "{{app}}"),
            query(f"max by (app) (regency_master_autoscale_instances_needed{{{MASTER}}})", "{{app}} needs"),
        ],
        ["load-unknown", "scaling-at-maximum"],
        empty="No autoscaled apps",
    )
    groups = lines(
        "Machines that agent groups want",
        "Healthy: below the maximum. `regency agents group list` says why each machine stays.",
        [
            query(f"max by (group) (regency_master_agent_group_machines_wanted{{{MASTER}}})", "{{group}}"),
            query(f"max by (group) (regency_master_agent_group_machines_max{{{MASTER}}})", "{{group}} maximum"),
        ],
        ["scaling-at-maximum"],
        decimals=0,
        empty="No agent groups",
    )
    return [(12, apps), (12, groups)]


def _machines() -> list[tuple[int, Json]]:
    by_state = f"sum by (state) (max by (group, state) (regency_master_agent_group_machines{{{MASTER}}}))"
    machines = lines(
        "Machines by state",
        "Healthy: requested ones are running within minutes, and none is unreachable.",
        [query(by_state, "{{state}}")],
        ["machines-missing"],
        decimals=0,
        empty="No agent groups",
    )
    failures = f'increase(regency_master_machine_program_calls_total{{{MASTER},result="failed"}}[10m])'
    calls = lines(
        "Failed calls of the machine program, in 10 minutes",
        "Healthy: 0.",
        [query(f"sum by (call) ({failures})", "{{call}}")],
        ["machine-program-fails"],
        decimals=0,
        empty="No calls",
    )
    return [(12, machines), (12, calls)]
