"""What is wrong with a cluster, in words: one query that has a row for each problem.

The conditions are those of the alerts in alerts.yml, without the time for which these wait.
"""

from dataclasses import dataclass

from .queries import AGENT, CLUSTER, MASTER, UP, cluster, subjects

CLUSTER_UID, FRAMEWORKS_UID, MASTER_UID = "regency-overview", "regency-frameworks", "regency-master"
CONTAINERS_UID, JOBS_UID, SERVICES_UID = "regency-containers", "regency-jobs", "regency-services"
POOLS_UID, SCALING_UID = "regency-pools", "regency-scaling"

PAGE, TICKET, NOTHING = 2, 1, 0
COUNT = ("value",)
INSTANCE, SUBJECT = ("instance",), ("subject",)
# So many processes get a row each.
NAMED_MAX = 5


@dataclass(frozen=True)
class Problem:
    severity: int
    words: str
    expr: str
    runbook: str
    # Labels that say where it is, and words around them. The label `value` is the value.
    where: tuple[str, ...] = ()
    shown: str = "$1"
    # The dashboard that shows more of it, if there is one.
    open: str = ""

    def query(self) -> str:
        series = self.expr
        if self.where == COUNT:
            # The only function that turns a value into text.
            series = f'count_values("value", {series})'
        series = f"({series}) * 0 + {self.severity}"
        if self.where:
            labels = ", ".join(f'"{label}"' for label in self.where)
            series = f'label_join({series}, "where", ": ", {labels})'
        if self.shown != "$1":
            series = f'label_replace({series}, "where", "{self.shown}", "where", "(.+)")'
        for name, value in (("problem", self.words), ("runbook", self.runbook), ("open", self.open)):
            series = f'label_replace({series}, "{name}", "{value}", "", "")'
        return series


def problems_query(problems: list[Problem], labels: str = "problem, where, runbook, open") -> str:
    found = "\nor ".join(problem.query() for problem in problems)
    nothing = f'label_replace(vector({NOTHING}), "problem", "Nothing is known to be wrong", "", "")'
    return f"sort_desc(max by ({labels}) (\n{found}\n)\nor on () {nothing})"


def _process(metric: str) -> str:
    return f"{metric}{{{MASTER}}}"


def _of_all(metric: str) -> str:
    return f"({_process(metric)} or {metric}{{{AGENT}}})"


def _first(series: str) -> str:
    """The processes with the lowest values, and how many more there are: one cause may affect thousands of agents."""
    more = f'count_values("instance", count({series}) - {NAMED_MAX} > 0)'
    return f'bottomk({NAMED_MAX}, {series}) or label_replace({more}, "instance", "and $1 more", "instance", "(.+)")'


def _expiring(certificate: str, condition: str) -> str:
    """Processes by the seconds that are left of a certificate. Those with an expired one are not scraped any more."""
    expiry = f'regency_tls_expiry_timestamp_seconds{{job=~"$master_job|$agent_job", {CLUSTER}{certificate}}}'
    return _first(f"min by (instance) (last_over_time({expiry}[1h]) > 0) - time() {condition}")


def _p99(metric: str, by: str) -> str:
    return f"histogram_quantile(0.99, sum by ({by}) (rate({_process(metric + '_bucket')}[5m])))"


def _increased(metric: str, span: str) -> str:
    return f"increase({_process(metric)}[{span}]) > 0"


_MEMBERS = f"count({cluster('regency_autopilot_member_healthy', by='node')} >= 0)"
_ONE_WAY = subjects("one-way-link")
_SLOW_SYNC = f"{_p99('regency_raft_log_sync_seconds', 'le, instance')} > 0.1"
_UNREACHABLE = cluster("regency_cluster_agents", where='state="unreachable"')
_MISSED = f"({_UNREACHABLE} - ({cluster('regency_cluster_agents_unreachable_out_of_use')} or vector(0)))"
_KNOWN = "sum(" + cluster("regency_cluster_agents", by="state", where='state!="gone"') + ")"

SERVICE_PROBLEMS = [
    *(
        Problem(TICKET, words, subjects(kind), kind, where=SUBJECT, open=SERVICES_UID)
        for words, kind in (
            ("App has no instance that serves", "service-down"),
            ("Instances of an app fail repeatedly", "service-failing"),
            ("Deployment has been running for an hour", "deployment-stalled"),
            ("An app lacks instances", "service-degraded"),
            ("A gentle drain waits for tasks", "drain-unfinished"),
            ("An upstream leads nowhere", "upstream-unknown"),
            ("A name or route is not published", "route-unpublished"),
            ("An app is held", "service-held"),
            ("An app has left orphans", "service-orphans"),
            ("An app has lost a volume", "volume-lost"),
            ("The leader cannot manage an app", "service-set-aside"),
        )
    ),
    Problem(
        TICKET,
        "The store of app definitions is almost full",
        f"{cluster('regency_cluster_documents_used_ratio')} > 0.85",
        "documents-fill-up",
        open=SERVICES_UID,
    ),
]

JOB_PROBLEMS = [
    *(
        Problem(TICKET, words, subjects(kind), kind, where=SUBJECT, open=JOBS_UID)
        for words, kind in (
            ("The last run of a job failed", "job-failed"),
            ("Job missed a due time", "job-missed"),
            ("A run finds no room", "job-waiting"),
            ("A job does not succeed", "job-stalled"),
            ("Run of a job is blocked", "job-blocked"),
            ("The leader cannot manage a job", "job-set-aside"),
        )
    ),
    Problem(
        TICKET,
        "The job store is almost full",
        f"{cluster('regency_cluster_job_store_used_ratio')} > 0.85",
        "job-store-fills-up",
        open=JOBS_UID,
    ),
]

PROBLEMS = [
    Problem(PAGE, "No master answers", f"absent({_process('up')} == 1)", "no-master-answers"),
    Problem(
        PAGE,
        "Writes fail",
        f"max by (reason) ({_process('regency_raft_write_outage')}) == 1"
        # One that is cut off from the others also says so.
        f" unless on () max({_process('regency_raft_is_leader')}) == 1",
        "no-leader",
        where=("reason",),
    ),
    Problem(
        PAGE,
        "No master leads",
        f"sum({_process('regency_raft_is_leader')}) == 0"
        # A change of leader takes a moment.
        f" and on () min({_process('regency_raft_newest_entry_age_seconds')}) > 10"
        f" unless on () max({_process('regency_raft_write_outage')}) == 1",
        "no-leader",
    ),
    Problem(
        PAGE,
        "Nothing is committed, although a master leads",
        f"min({_process('regency_raft_newest_entry_age_seconds')}) > 20"
        f" and on () sum({_process('regency_raft_is_leader')}) > 0",
        "write-outage",
    ),
    Problem(PAGE, "Several masters claim to lead", f"sum({_process('regency_raft_is_leader')}) > 1", "two-leaders"),
    Problem(PAGE, "Masters have different states", f"{cluster('regency_raft_state_differs')} == 1", "states-differ"),
    Problem(
        PAGE,
        "Writes stop when one more master fails",
        f"{cluster('regency_autopilot_failure_tolerance')} < 1 and on () {_MEMBERS} > 1",
        "no-failure-tolerated",
    ),
    Problem(
        PAGE,
        "A tenth of the agents or more are unreachable",
        f"{_MISSED} > 1 and {_MISSED} >= 0.1 * {_KNOWN}",
        "many-agents-unreachable",
        where=COUNT,
        shown="agents: $1",
    ),
    Problem(
        PAGE,
        "A log entry was refused on all masters",
        f"max({_increased('regency_raft_poison_entries_total', '15m')})",
        "poison-entry",
    ),
    Problem(PAGE, "Certificate has expired", _expiring("", "< 0"), "certificate-expired", where=INSTANCE),
    Problem(
        TICKET,
        "Master is down",
        f"{UP} == 0",
        "master-down",
        where=INSTANCE,
        open=MASTER_UID,
    ),
    Problem(TICKET, "The leader cannot reach the raft port of a master", _ONE_WAY, "one-way-link", where=SUBJECT),
    Problem(TICKET, "Clock differs by more than 30 s", subjects("clocks-differ"), "clocks-differ", where=SUBJECT),
    Problem(
        TICKET,
        "The leader finds a master unhealthy",
        f"{cluster('regency_autopilot_member_problem', by='node, reason')} == 1"
        f' unless on (node) label_replace({_ONE_WAY}, "node", "$1", "subject", "master (.+)")',
        "member-unhealthy",
        where=("node", "reason"),
        shown="master $1",
    ),
    Problem(
        TICKET,
        "Disk is almost full",
        f"{_process('regency_raft_disk_low')} == 1",
        "disk-low",
        where=INSTANCE,
        open=MASTER_UID,
    ),
    Problem(
        TICKET,
        "Disk will be full within 4 hours",
        f"predict_linear({_process('regency_raft_disk_free_bytes')}[1h], 4 * 3600)"
        f" < {_process('regency_raft_disk_reserve_bytes')} and {_process('regency_raft_disk_low')} == 0"
        # A few minutes are no trend.
        f" and {_process('regency_raft_disk_free_bytes')} offset 30m",
        "disk-fills-up",
        where=INSTANCE,
        open=MASTER_UID,
    ),
    Problem(
        TICKET,
        "Master is 10,000 entries or a minute behind",
        f"(scalar({cluster('regency_raft_last_log_index')}) - {_process('regency_raft_applied_index')} > 10000"
        f" or {_process('regency_raft_newest_entry_age_seconds')}"
        f" > 60 + scalar(min({_process('regency_raft_newest_entry_age_seconds')})))"
        f" unless (changes({_process('regency_raft_last_log_index')}[1m]) == 0 and on () {_ONE_WAY})",
        "master-behind",
        where=INSTANCE,
        open=MASTER_UID,
    ),
    Problem(
        TICKET,
        "The leader changed 4 times or more in 15 minutes",
        f"max(increase({_process('regency_raft_leader_changes_total')}[15m])) >= 4",
        "leader-changes-often",
    ),
    Problem(TICKET, "Log sync is slow", _SLOW_SYNC, "log-sync-slow", where=INSTANCE, open=MASTER_UID),
    Problem(
        TICKET,
        "Commits are slow",
        f"{_p99('regency_raft_commit_seconds', 'le, instance')} > 0.25 unless on () {_SLOW_SYNC}",
        "commits-slow",
        where=INSTANCE,
        open=MASTER_UID,
    ),
    Problem(
        TICKET,
        "Master refuses another master",
        _increased("regency_raft_refused_peers_total", "10m"),
        "peer-refused",
        where=("instance", "reason"),
    ),
    Problem(
        TICKET,
        "The leader is overloaded",
        f"avg_over_time({_process('regency_master_overloaded')}[10m]) > 0.8",
        "overloaded",
        where=INSTANCE,
        open=MASTER_UID,
    ),
    Problem(
        TICKET,
        "Agents use most of the open files of a master",
        f"{_process('regency_master_agent_connections')} / {_process('regency_master_agent_connections_limit')} > 0.8",
        "open-files-low",
        where=INSTANCE,
        open=MASTER_UID,
    ),
    Problem(
        TICKET,
        "Masters run different versions",
        "count(count by (version, feature_level) ("
        f"{_process('regency_build_info')} or on (instance) {_process('regency_raft_is_leader')})) > 1",
        "versions-differ",
        where=COUNT,
        shown="versions: $1",
    ),
    Problem(TICKET, "Agent is unreachable", subjects("agent-unreachable"), "agent-unreachable", where=SUBJECT),
    Problem(
        TICKET,
        "Prometheus no longer reaches some agents",
        f"count(up{{{AGENT}}} == 0 and regency:agent:seen) - {_UNREACHABLE} > 0",
        "agents-not-scraped",
        where=COUNT,
        shown="agents: $1",
    ),
    Problem(
        TICKET,
        "Short outages of writes add up",
        f'ALERTS{{alertname="RegencyWritesBudgetBurns", {CLUSTER}}}',
        "writes-budget-burns",
    ),
    Problem(
        TICKET,
        "Disk of an agent is full or fails",
        _first(f'max by (instance) (regency_agent_faults{{{AGENT}, fault=~"disk-.*"}}) == 1'),
        "agent-disk-fault",
        where=INSTANCE,
        open=CONTAINERS_UID,
    ),
    Problem(
        TICKET,
        "An agent is unfit for new tasks",
        _first(f'max by (instance) (regency_agent_faults{{{AGENT}, fault!~"disk-.*|docker-.*"}}) == 1'),
        "agent-unfit",
        where=INSTANCE,
        open=CONTAINERS_UID,
    ),
    Problem(
        TICKET,
        "A launch or the end of a task hangs",
        _first(f"regency_agent_steps_overdue{{{AGENT}}} > 0"),
        "agent-step-overdue",
        where=INSTANCE,
        open=CONTAINERS_UID,
    ),
    Problem(
        TICKET,
        "Docker does not answer on an agent",
        _first(f"regency_agent_docker_unreachable{{{AGENT}}} == 1"),
        "docker-unreachable",
        where=INSTANCE,
        open=CONTAINERS_UID,
    ),
    Problem(
        TICKET,
        "An agent with upstreams has no discovery",
        _first(f'regency_agent_discovery_notices{{{AGENT}, kind="discovery-missing"}} == 1'),
        "discovery-missing",
        where=INSTANCE,
        open=CONTAINERS_UID,
    ),
    Problem(
        TICKET,
        "The discovery of an agent is stale",
        _first(f'regency_agent_discovery_notices{{{AGENT}, kind="discovery-stale"}} == 1'),
        "discovery-stale",
        where=INSTANCE,
        open=CONTAINERS_UID,
    ),
    Problem(
        TICKET,
        "Stable ports or VIPs do not work",
        _first(f'regency_agent_discovery_notices{{{AGENT}, kind="discovery-ports"}} == 1'),
        "discovery-ports",
        where=INSTANCE,
        open=CONTAINERS_UID,
    ),
    Problem(
        TICKET,
        "The discovery of an agent runs an earlier release",
        _first(f'regency_agent_discovery_notices{{{AGENT}, kind="discovery-outdated"}} == 1'),
        "discovery-outdated",
        where=INSTANCE,
        open=CONTAINERS_UID,
    ),
    Problem(
        TICKET,
        "The tasks of an agent differed from the state of the masters",
        _increased("regency_master_agent_digest_mismatches_total", "1h"),
        "agent-state-mismatch",
        where=INSTANCE,
        shown="in the log of $1",
    ),
    Problem(
        TICKET,
        "Tasks exceed their limits again and again",
        f"sum by (limit) (increase(regency_agent_limits_exceeded_total{{{AGENT}}}[15m])) >= 5",
        "limits-exceeded",
        where=("limit",),
        open=CONTAINERS_UID,
    ),
    Problem(
        TICKET,
        "Role has waited for an offer for 15 minutes",
        f"{cluster('regency_role_waiting_seconds', by='role')} > 15 * 60",
        "role-waits",
        where=("role",),
        open=FRAMEWORKS_UID,
    ),
    Problem(
        TICKET,
        "Frameworks decline every offer while others wait",
        f"{cluster('regency_master_frameworks_declining')} > 0",
        "framework-declines-all",
        where=COUNT,
        shown="frameworks: $1",
        open=FRAMEWORKS_UID,
    ),
    Problem(
        TICKET,
        "A framework does not read its events",
        f"{_process('regency_master_framework_stream_bytes_max')}"
        f" / {_process('regency_master_framework_stream_limit_bytes')} > 0.5",
        "framework-reads-slowly",
        where=INSTANCE,
        open=FRAMEWORKS_UID,
    ),
    Problem(
        TICKET,
        "The stream of a framework was closed because it did not read",
        _increased("regency_master_framework_streams_too_slow_total", "10m"),
        "framework-too-slow",
        where=INSTANCE,
        open=FRAMEWORKS_UID,
    ),
    Problem(
        TICKET,
        "A status update has not been acknowledged for 10 minutes",
        f"{cluster('regency_cluster_update_age_max_seconds')} > 10 * 60",
        "updates-unacknowledged",
        open=FRAMEWORKS_UID,
    ),
    *(
        Problem(
            TICKET,
            f"{name} expires within 14 days",
            _expiring(f', certificate="{certificate}"', "< 14 * 86400 >= 0"),
            "certificate-expires",
            where=INSTANCE,
        )
        for name, certificate in (("Certificate", "own"), ("Certificate of the CA", "ca"))
    ),
    Problem(
        TICKET,
        "Masters have different ACLs",
        f'count(count_values("digest", {_process("regency_acls_digest")})) > 1',
        "acls-differ",
    ),
    Problem(
        TICKET,
        "Changed certificates, credentials or ACLs cannot be loaded",
        _first(f"{_of_all('regency_tls_files_invalid')} > 0 or {_of_all('regency_access_files_invalid')} > 0"),
        "file-invalid",
        where=INSTANCE,
    ),
    Problem(TICKET, "Masters have different flags", subjects("flags-differ"), "flags-differ", where=SUBJECT),
    Problem(TICKET, "A peer belongs to another cluster", subjects("foreign-peer"), "foreign-peer", where=SUBJECT),
    Problem(TICKET, "The leader refuses an agent", subjects("agent-refused"), "agent-refused", where=SUBJECT),
    Problem(
        TICKET,
        "An agent confirms no commands",
        subjects("agent-outbox-stalled"),
        "agent-outbox-stalled",
        where=SUBJECT,
    ),
    Problem(TICKET, "No agent reaches the leader", subjects("leader-isolated"), "leader-isolated", where=SUBJECT),
    Problem(
        TICKET,
        "The leader is far from the other masters",
        subjects("leader-slow"),
        "leader-slow",
        where=SUBJECT,
    ),
    Problem(
        TICKET,
        "A master cannot look up the name of another",
        subjects("name-lookups-fail"),
        "name-lookups-fail",
        where=SUBJECT,
    ),
    Problem(TICKET, "A master cannot forward", subjects("forwarding-fails"), "forwarding-fails", where=SUBJECT),
    Problem(TICKET, "No recent backup", subjects("backup-old"), "backup-old"),
    Problem(TICKET, "A secret cannot be read", subjects("secret-unreadable"), "secret-unreadable", where=SUBJECT),
    Problem(
        TICKET,
        "History is removed for lack of room",
        subjects("history-pruned"),
        "history-pruned",
        where=SUBJECT,
    ),
    Problem(
        TICKET,
        "The store of secrets is almost full",
        subjects("secret-store-fills-up"),
        "secret-store-fills-up",
        where=SUBJECT,
    ),
    Problem(
        TICKET,
        "A stored document cannot be read",
        subjects("document-unreadable"),
        "document-unreadable",
        where=SUBJECT,
    ),
    Problem(
        TICKET,
        "Ports are open without TLS or authentication",
        _first(f"{_of_all('regency_insecure')} > 0"),
        "insecure-listener",
        where=INSTANCE,
    ),
    *(
        Problem(TICKET, title, subjects(runbook), runbook, where=SUBJECT)
        for title, runbook in [
            ("Peer cluster is unreachable", "peer-cluster-unreachable"),
            ("File of peer clusters cannot be loaded", "peer-clusters-invalid"),
        ]
    ),
    *SERVICE_PROBLEMS,
    *JOB_PROBLEMS,
    Problem(TICKET, "Restored cluster waits", subjects("restore-waits"), "restore-waits", where=SUBJECT),
    Problem(TICKET, "Job has orphan tasks", subjects("job-orphans"), "job-orphans", where=SUBJECT),
    Problem(
        TICKET,
        "Pool waits for its guarantee",
        subjects("guarantee-unmet"),
        "guarantee-unmet",
        where=SUBJECT,
        open=POOLS_UID,
    ),
    *(
        Problem(TICKET, title, subjects(runbook), runbook, where=SUBJECT, open=SCALING_UID)
        for title, runbook in [
            ("Scaling is at its maximum", "scaling-at-maximum"),
            ("Load of an app is unknown", "load-unknown"),
            ("Machines do not come", "machines-missing"),
            ("Machine program fails", "machine-program-fails"),
            ("Machine is an orphan", "machine-orphans"),
        ]
    ),
]
