"""Who gets what, who waits, and which frameworks keep others from their share."""

from .panels import BLUE, GREEN, GREY, ORANGE, RED, YELLOW, column, dashboard, heading, lines, query, row, stat, table
from .problems import FRAMEWORKS_UID
from .queries import MASTER, cluster

END_COLORS = {"accepted": GREEN, "declined": ORANGE, "rescinded": BLUE, "expired": RED}


def build():
    return dashboard(
        FRAMEWORKS_UID,
        "Regency: frameworks and fairness",
        "Share, quota and waiting time of each role; what happens to offers; frameworks that hold others up.",
        [
            row(
                4,
                (4, stat(
                    "Longest wait for an offer",
                    "Of all roles that want offers. Healthy: seconds. `regency explain role` says what stops a role.",
                    [query(cluster("regency_role_waiting_seconds"))],
                    ["role-waits"],
                    unit="s", steps=[(GREEN, None), (ORANGE, 60), (RED, 900)],
                    empty="No roles, or no master answers",
                )),
                (4, stat(
                    "Frameworks",
                    "Healthy: no scheduler that should run is disconnected; those of `regency run --detach` are. A "
                    "disconnected framework keeps its tasks until its failover timeout.",
                    [
                        query(cluster("regency_cluster_frameworks", where=f'state="{state}"'), state)
                        for state in ("subscribed", "disconnected")
                    ],
                    names=True,
                )),
                (4, stat(
                    "Decline everything",
                    "Frameworks that declined every offer for minutes while others waited. Healthy: 0. The log of the "
                    "leader names them.",
                    [query(cluster("regency_master_frameworks_declining"))],
                    ["framework-declines-all"],
                    steps=[(GREEN, None), (ORANGE, 1)],
                )),
                (4, stat(
                    "Unread events",
                    "Of the framework that reads its events slowest, as a part of what is kept for it. Healthy: 0 %. At "
                    "100 % its stream is closed.",
                    [query(f"max(regency_master_framework_stream_bytes_max{{{MASTER}}}"
                           f" / regency_master_framework_stream_limit_bytes{{{MASTER}}})")],
                    ["framework-reads-slowly", "framework-too-slow"],
                    unit="percentunit", steps=[(GREEN, None), (ORANGE, 0.5)], decimals=0,
                )),
                (4, stat(
                    "Oldest unacknowledged update",
                    "Healthy: seconds. An update that no framework acknowledges keeps a finished task in the state.",
                    [query(cluster("regency_cluster_update_age_max_seconds"))],
                    ["updates-unacknowledged"],
                    unit="s", steps=[(GREEN, None), (ORANGE, 60), (RED, 600)],
                )),
                (4, stat(
                    "Oldest offer",
                    "Healthy: seconds. A framework that keeps offers keeps their resources from others.",
                    [query(cluster("regency_cluster_offer_age_max_seconds"))],
                    ["role-waits"],
                    unit="s", steps=[(GREEN, None), (ORANGE, 300)],
                )),
            ),
            row(9, (24, _roles())),
            row(
                7,
                (12, lines(
                    "Dominant share",
                    "The largest part that a role has of any resource, for the 10 largest. Healthy: roles that want more "
                    "have shares in proportion to their weights.",
                    [query(f"topk(10, {cluster('regency_role_share_ratio', by='role')})", "{{role}}")],
                    unit="percentunit",
                )),
                (12, lines(
                    "Waiting for an offer",
                    "How long each role that wants offers has got none, for the 10 that wait longest. Healthy: it falls "
                    "back to 0 again and again.",
                    [query(f"topk(10, {cluster('regency_role_waiting_seconds', by='role')})", "{{role}}")],
                    ["role-waits"],
                    unit="s", limit=900,
                )),
            ),
            heading("Offers"),
            row(
                7,
                (8, lines(
                    "Offers that ended, per second",
                    "Healthy: most are accepted or declined. Rescinded ones are normal when agents leave; expired ones "
                    "were never answered.",
                    [query(f"max by (end) (rate(regency_cluster_offers_ended_total{{{MASTER}}}[$__rate_interval]))",
                           "{{end}}")],
                    stacked=True, colors=END_COLORS,
                )),
                (8, lines(
                    "Offers without an answer",
                    "Healthy: it changes all the time.",
                    [query(cluster("regency_cluster_offers"), "offers")],
                    decimals=0,
                )),
                (8, lines(
                    "Age of the oldest offer",
                    "Healthy: it falls back again and again. A line that rises is a framework that keeps its offers.",
                    [query(cluster("regency_cluster_offer_age_max_seconds"), "oldest offer")],
                    unit="s",
                )),
            ),
            heading("Resources"),
            row(
                7,
                *[
                    (12, lines(
                        title,
                        "Healthy: what is neither used nor offered is free for whoever asks next.",
                        [query(cluster("regency_cluster_resources", by="state", where=f'resource="{resource}"'),
                               "{{state}}")],
                        unit=unit, colors={"total": GREY, "used": GREEN, "offered": YELLOW},
                    ))
                    for title, resource, unit in (("CPUs", "cpus", "none"), ("Memory", "mem_bytes", "bytes"))
                ],
            ),
            heading("Events and status updates"),
            row(
                7,
                (8, lines(
                    "Unread events of the slowest framework",
                    "Healthy: near 0. At the dashed line half of what is kept is used; when it is full, the stream is "
                    "closed and the framework has to subscribe again.",
                    [query(f"max(regency_master_framework_stream_bytes_max{{{MASTER}}}"
                           f" / regency_master_framework_stream_limit_bytes{{{MASTER}}})", "used")],
                    ["framework-reads-slowly", "framework-too-slow"],
                    unit="percentunit", limit=0.5, max=1,
                )),
                (8, lines(
                    "Status updates without an acknowledgement",
                    "Healthy: near 0.",
                    [query(cluster("regency_cluster_updates_unacknowledged"), "updates")],
                    ["updates-unacknowledged"],
                    decimals=0,
                )),
                (8, lines(
                    "Calls of frameworks, per second",
                    "Healthy: few declines for each accept. Many of them mean that frameworks should suppress offers, or "
                    "decline for longer.",
                    [query(f"sum by (call) (rate(regency_master_scheduler_calls_total{{{MASTER}}}[$__rate_interval]))"
                           " > 0", "{{call}}")],
                    empty="No framework called in this time",
                )),
            ),
        ],
    )


def _roles():
    def resource(metric, name):
        # Without a quota there is nothing to show.
        return query(cluster(metric, by="role", where=f'resource="{name}"') + ("" if "allocated" in metric else " > 0"))

    def frameworks(state):
        return query(cluster("regency_role_frameworks", by="role", where=f'state="{state}"'))

    return table(
        "Roles",
        "The 100 largest roles, and `other` for the rest; the last three columns count their frameworks. Healthy: no role waits for long, and none that wants more is "
        "below its guarantee while others are above theirs.",
        [
            query(cluster("regency_role_waiting_seconds", by="role")),
            query(cluster("regency_role_share_ratio", by="role")),
            query(cluster("regency_role_weight", by="role")),
            resource("regency_role_allocated", "cpus"),
            resource("regency_role_guarantee", "cpus"),
            resource("regency_role_limit", "cpus"),
            resource("regency_role_allocated", "mem_bytes"),
            resource("regency_role_guarantee", "mem_bytes"),
            resource("regency_role_limit", "mem_bytes"),
            frameworks("wanting"),
            frameworks("suppressed"),
            frameworks("disconnected"),
        ],
        [
            column("role", "Role"),
            column("Value #A", "Waits for", 110, unit="s", steps=[("text", None), (ORANGE, 60), (RED, 900)],
                   colored="text"),
            column("Value #B", "Share", 90, unit="percentunit"),
            column("Value #C", "Weight", 80),
            column("Value #D", "CPUs", 70),
            column("Value #E", "CPUs guaranteed", 145),
            column("Value #F", "CPU limit", 90),
            column("Value #G", "Memory", 100, unit="bytes"),
            column("Value #H", "Memory guaranteed", 165, unit="bytes"),
            column("Value #I", "Memory limit", 115, unit="bytes"),
            column("Value #J", "Want offers", 100),
            column("Value #K", "Suppressed", 100),
            column("Value #L", "Disconnected", 120),
        ],
        ["role-waits"],
        sort="Waits for",
        empty="No roles, or no master answers",
    )
