"""One screen for whoever was woken."""

from .panels import (
    BLUE, GREEN, GREY, ORANGE, RED, YELLOW,
    bars, column, dashboard, dashboard_link, lines, query, row, stat, table, timeline,
)
from .problems import CLUSTER_UID, MASTER_UID, NOTHING, PAGE, PROBLEMS, TICKET, problems_query
from .queries import MASTER, UP, age, behind, cluster, in_state, newest, quantile

# States of the panel "Writes", and of masters: with different numbers, because one panel shows both.
NO_ANSWER, FAIL, NO_LEADER, COMMIT = 10, 11, 12, 13
DOWN, FOLLOWS, LEADS = 0, 1, 2

WRITES = f"""(vector({NO_ANSWER}) unless on () max(up{{{MASTER}}}) == 1)
or (vector({COMMIT})
  and on () min(regency_raft_newest_entry_age_seconds{{{MASTER}}}) <= 20
  and on () max(regency_raft_is_leader{{{MASTER}}}) == 1)
or (vector({NO_LEADER})
  and on () min(regency_raft_newest_entry_age_seconds{{{MASTER}}}) <= 10
  unless on () max(regency_raft_write_outage{{{MASTER}}}) == 1)
or vector({FAIL})"""

WRITE_STATES = [
    (NO_ANSWER, "NO MASTER ANSWERS", RED),
    (FAIL, "WRITES FAIL", RED),
    (NO_LEADER, "changing leader", ORANGE),
    (COMMIT, "Writes commit", GREEN),
]
MASTER_STATES = [(DOWN, "down", RED), (FOLLOWS, "follower", BLUE), (LEADS, "leader", GREEN)]

MASTER_STATE = f"""max by (instance) (regency_raft_is_leader{{{MASTER}}}) + {FOLLOWS}
or max by (instance) {UP}"""

_LEADER = newest("regency_cluster_leader_info", "regency_cluster_leader_since_timestamp_seconds", "node, hostname")
LEADER = f"""label_replace({age(_LEADER)}, "node", "(master $1)", "node", "(.+)")
and on () max(regency_raft_is_leader{{{MASTER}}}) == 1
or on () label_replace(vector(-1), "hostname", "none", "", "")"""

LAST_CHANGE = age(newest(
    "regency_cluster_leader_change_info", "regency_cluster_leader_change_timestamp_seconds", "reason, from, to"
))

STAGES = ["detection", "election", "first_commit", "first_offer", "agents_back"]

AGENT_COLORS = {
    "active": GREEN, "deactivated": GREY, "draining": BLUE, "drained": "#5794F2", "down": YELLOW,
    "unreachable": RED, "gone": "#705DA0",
}
TASK_COLORS = {"staging": YELLOW, "starting": BLUE, "running": GREEN, "killing": ORANGE, "unreachable": RED}

# In the place of the time until a disk is full that does not get fuller.
YEAR = 365 * 86400


def build():
    return dashboard(
        CLUSTER_UID,
        "Regency: cluster",
        "Can writes commit, who leads, what is wrong, and what to open next.",
        [
            row(
                4,
                (4, stat(
                    "Writes",
                    "Healthy: green. It is green only while a master leads and entries are committed, so also an idle "
                    "cluster shows an outage.",
                    [query(WRITES)],
                    ["no-master-answers", "no-leader", "write-outage"],
                    maps=WRITE_STATES, steps=[(RED, None)], background=True, empty="NO DATA",
                )),
                (5, stat(
                    "Leader, and for how long",
                    "Healthy: one master leads, for days. Its host and its id are above.",
                    [query(LEADER, "{{hostname}} {{node}}")],
                    ["no-leader", "leader-changes-often"],
                    unit="s", maps=[(-1, "no leader", RED)], steps=[(GREEN, None)], names=True,
                )),
                (3, stat(
                    "Failures tolerated",
                    "How many more masters may fail before writes stop. Healthy: 1 of three masters, 2 of five. If it "
                    "is less, the table below names the master that does not count, and why.",
                    [query(f"{cluster('regency_autopilot_failure_tolerance')} >= 0 or vector(-1)")],
                    ["no-failure-tolerated"],
                    maps=[(-1, "none leads", RED)], steps=[(RED, None), (GREEN, 1)],
                )),
                (4, stat(
                    "Agents",
                    "Healthy: no agent is unreachable.",
                    [
                        query(cluster("regency_cluster_agents", where='state="active"'), "active"),
                        query(cluster("regency_cluster_agents", where='state="unreachable"'), "unreachable"),
                    ],
                    ["agent-unreachable", "many-agents-unreachable"],
                    names=True, wrong=["unreachable"],
                )),
                (4, stat(
                    "Tasks",
                    "Healthy: no task is on an unreachable agent.",
                    [
                        query(cluster("regency_cluster_tasks", where='state="running"'), "running"),
                        query(cluster("regency_cluster_tasks", where='state="unreachable"'), "unreachable"),
                    ],
                    ["agent-unreachable"],
                    names=True, wrong=["unreachable"],
                )),
                (4, stat(
                    "Apps",
                    "Healthy: each app that is not scaled to 0 has an instance that serves.",
                    [
                        query(in_state("regency_cluster_services", state), state)
                        for state in ("ok", "degraded", "down")
                    ],
                    ["service-down", "service-failing"],
                    names=True, wrong=["degraded", "down"],
                )),
            ),
            row(
                15,
                (18, [(9, _problems()), (6, _masters())]),
                (6, [(6, _last_change()), (9, _stages())]),
            ),
            row(
                7,
                (8, timeline(
                    "Who led",
                    "Healthy: one green line among the masters, and writes always green.",
                    # From the first scrape on, before which no master answered either.
                    [query(f"({WRITES})\nand on () count(up{{{MASTER}}})", "writes"), query(MASTER_STATE, "{{instance}}")],
                    ["no-leader", "leader-changes-often"],
                    maps=[*WRITE_STATES, *MASTER_STATES],
                )),
                (5, lines(
                    "Agents",
                    "Healthy: all are active, but for those that operators drain.",
                    [query(cluster("regency_cluster_agents", by="state") + " > 0", "{{state}}")],
                    ["agent-unreachable"],
                    stacked=True, colors=AGENT_COLORS, decimals=0, empty="No agents",
                )),
                (5, lines(
                    "Tasks",
                    "Healthy: hardly any are staging or killing for long.",
                    [query(cluster("regency_cluster_tasks", by="state") + " > 0", "{{state}}")],
                    stacked=True, colors=TASK_COLORS, decimals=0, empty="No tasks",
                )),
                (6, lines(
                    "Time to commit a write",
                    "From the proposal to its result, on the leader. Healthy: a few milliseconds.",
                    [
                        query(quantile(part, "regency_raft_commit_seconds", "", MASTER), name)
                        for part, name in ((0.5, "half are faster"), (0.99, "99 % are faster"))
                    ],
                    ["commits-slow", "log-sync-slow"],
                    unit="s",
                )),
            ),
        ],
    )


def _problems():
    return table(
        "What is wrong",
        "Healthy: nothing. Pages come first. Each row has the runbook to follow and the dashboard to open next. A "
        "problem is shown at once; its alert waits for some time.",
        [query(problems_query(PROBLEMS))],
        [
            column("Value", "Severity", 90, maps=[(PAGE, "PAGE", RED), (TICKET, "TICKET", ORANGE), (NOTHING, "OK", GREEN)],
                   colored="background"),
            column("problem", "Problem"),
            column("where", "Where", 280),
            column("runbook", "Runbook", 200, link=("Open the runbook", "${runbooks:raw}/${__data.fields.runbook}.md")),
            column("open", "Look at", 160,
                   link=dashboard_link("Open the dashboard", "${__data.fields.open}", "${__data.fields.where}")),
        ],
        sort="Severity",
    )


def _masters():
    return table(
        "Masters",
        "Healthy: one leader, the others follow; none is far behind; all run the same version. Click on a master to see "
        "more of it.",
        [
            query(MASTER_STATE),
            query(behind(MASTER, by="instance")),
            query(f"max by (instance) (regency_raft_disk_free_bytes{{{MASTER}}})"),
            query(f"""max by (instance) (
  (regency_raft_disk_free_bytes{{{MASTER}}} - regency_raft_disk_reserve_bytes{{{MASTER}}})
  / clamp_min(-delta(regency_raft_disk_free_bytes{{{MASTER}}}[1h]) / 3600, 1)
)"""),
            query(f"max by (instance, version) (regency_build_info{{{MASTER}}})"),
        ],
        [
            column("instance", "Master", link=dashboard_link("Open this master", MASTER_UID, "${__data.fields.instance}")),
            column("Value #A", "State", 100, maps=MASTER_STATES, colored="text"),
            column("Value #B", "Entries behind", 130, steps=[("text", None), (ORANGE, 10000)], colored="text"),
            column("Value #C", "Disk free", 110, unit="bytes"),
            column("Value #D", "Full in", 120, unit="s", maps=[((YEAR, None), "over a year", None)],
                   steps=[(RED, None), (ORANGE, 4 * 3600), ("text", 7 * 86400)], colored="text"),
            column("version", "Version", 120),
        ],
        ["master-down", "master-behind", "disk-low", "disk-fills-up", "versions-differ"],
    )


def _last_change():
    return stat(
        "Last change of leader, and how long ago",
        "Why, and from which master to which. Healthy: rare. `regency status --leader-changes` has those before it.",
        [query(LAST_CHANGE, "{{reason}}: {{from}} → {{to}}")],
        ["leader-changes-often"],
        unit="s", names=True, empty="Nothing is recorded, or no master answers",
    )


def _stages():
    return bars(
        "Last change of leader, by stage",
        "The first three are the time without writes; the last two count from the first commit. Healthy: less than a "
        "second without writes, a few seconds until the agents are back.",
        [
            query(cluster("regency_cluster_leader_change_seconds", where=f'stage="{stage}"') + " >= 0",
                  stage.replace("_", " "))
            for stage in STAGES
        ],
        ["leader-changes-often"],
        unit="s", steps=[(GREEN, None), (ORANGE, 5), (RED, 20)],
        empty="Nothing is recorded, or no master answers",
    )
