"""One master: where its time, memory and disk go."""

from .cluster import MASTER_STATES
from .panels import GREEN, GREY, ORANGE, RED, dashboard, heading, lines, query, query_variable, row, stat
from .problems import MASTER_UID
from .queries import MASTER, ONE, age, behind, mean, quantile


def build():
    return dashboard(
        MASTER_UID,
        "Regency: one master",
        "Where the time, memory and disk of one master go.",
        [
            row(
                4,
                (4, stat(
                    "State",
                    "Healthy: leader or follower.",
                    [query(f"regency_raft_is_leader{{{ONE}}} + 1 or up{{{ONE}}}")],
                    ["master-down"],
                    maps=MASTER_STATES, steps=[(RED, None)], background=True, empty="NO DATA",
                )),
                (4, stat(
                    "Runs for",
                    "Since the process started. Healthy: since the last upgrade.",
                    [query(age(f"process_start_time_seconds{{{ONE}}}"))],
                    ["master-down"],
                    unit="s", empty="down",
                )),
                (4, stat(
                    "Entries behind",
                    "Entries of the log that other masters have and this one did not apply yet. Healthy: near 0.",
                    [query(behind(ONE))],
                    ["master-behind"],
                    steps=[(GREEN, None), (ORANGE, 100), (RED, 10000)], empty="down",
                )),
                (4, stat(
                    "Newest entry",
                    "How long ago this master applied an entry. Healthy: less than 6 seconds, also in an idle cluster.",
                    [query(f"regency_raft_newest_entry_age_seconds{{{ONE}}}")],
                    ["master-behind", "write-outage"],
                    unit="s", steps=[(GREEN, None), (ORANGE, 10), (RED, 20)], empty="down",
                )),
                (4, stat(
                    "Disk free",
                    "For the data directory. Healthy: several times the size of the log. At the reserve, writes are refused.",
                    [query(f"regency_raft_disk_free_bytes{{{ONE}}}")],
                    ["disk-low", "disk-fills-up"],
                    unit="bytes", empty="down",
                )),
                (4, stat(
                    "Memory",
                    "Resident memory of the process. Healthy: it does not grow for days.",
                    [query(f"process_resident_memory_bytes{{{ONE}}}")],
                    unit="bytes", empty="down",
                )),
            ),
            heading("Commits"),
            row(
                7,
                (8, lines(
                    "Time of a commit, by stage",
                    "99 % are faster. `commit` is the whole, seen by the leader; `log sync` is this master's own disk. "
                    "Healthy: milliseconds.",
                    [
                        query(quantile(0.99, "regency_raft_commit_seconds", ""), "commit"),
                        query(quantile(0.99, "regency_raft_log_sync_seconds", ""), "log sync"),
                    ],
                    ["commits-slow", "log-sync-slow"],
                    unit="s",
                )),
                (8, lines(
                    "Proposals, per second",
                    "Writes that this master proposed as the leader, by result. Healthy: accepted, a few refused.",
                    [query(f"sum by (outcome) (rate(regency_raft_proposals_total{{{ONE}}}[$__rate_interval])) > 0",
                           "{{outcome}}")],
                    ["no-leader"],
                    empty="This master proposed nothing: it did not lead",
                )),
                (8, lines(
                    "Lag of its followers",
                    "Entries that each member still has to get, as this leader sees it. Healthy: near 0.",
                    [query(f"regency_raft_follower_lag_entries{{{ONE}}}", "master {{peer}}")],
                    ["member-unhealthy", "master-behind"],
                    empty="This master did not lead",
                )),
            ),
            heading("API and allocator"),
            row(
                7,
                (8, lines(
                    "Calls, per second",
                    "Of the scheduler API, the operator API and other routes, for the 5 most frequent. Healthy: most "
                    "go to the leader.",
                    [query("topk(5, sum by (api, call) "
                           f"(rate(regency_master_api_seconds_count{{{ONE}}}[$__rate_interval])) > 0)", "{{api}} {{call}}")],
                    empty="Nobody called this master",
                )),
                (8, lines(
                    "Time of a call",
                    "The average, for the 5 slowest. Healthy: milliseconds; more for the whole state of a large cluster.",
                    [query(f"topk(5, {mean('regency_master_api_seconds', 'api, call')})", "{{api}} {{call}}")],
                    unit="s", empty="Nobody called this master",
                )),
                (8, lines(
                    "Time of an allocation, by stage",
                    "The average of each stage, stacked. Healthy: milliseconds; `commit` is the time of the log.",
                    [query(mean("regency_master_allocation_stage_seconds", "stage"), "{{stage}}")],
                    unit="s", stacked=True, empty="This master allocated nothing: it did not lead",
                )),
            ),
            heading("Disk and memory"),
            row(
                7,
                (6, lines(
                    "Log on disk",
                    "Healthy: entries stay below their limit; the files may be several times as large.",
                    [
                        query(f"regency_raft_log_disk_bytes{{{ONE}}}", "files"),
                        query(f"regency_raft_log_live_bytes{{{ONE}}}", "entries"),
                        query(f"regency_raft_log_bytes_max{{{ONE}}}", "limit of entries"),
                    ],
                    unit="bytes", colors={"limit of entries": GREY},
                )),
                (6, lines(
                    "Free on disk",
                    "Healthy: far above the reserve. Below it, writes are refused.",
                    [
                        query(f"regency_raft_disk_free_bytes{{{ONE}}}", "free"),
                        query(f"regency_raft_disk_reserve_bytes{{{ONE}}}", "reserve"),
                    ],
                    ["disk-low", "disk-fills-up"],
                    unit="bytes", colors={"free": GREEN, "reserve": RED},
                )),
                (6, lines(
                    "Newest snapshot",
                    "Its size. Healthy: it follows the number of tasks.",
                    [query(f"regency_raft_snapshot_bytes{{{ONE}}}", "size")],
                    unit="bytes", empty="This master wrote no snapshot yet",
                )),
                (6, lines(
                    "Memory",
                    "Healthy: the process needs a few times what these parts need, and does not grow for days.",
                    [
                        query(f"process_resident_memory_bytes{{{ONE}}}", "process"),
                        query(f"regency_raft_log_cache_bytes{{{ONE}}}", "newest entries"),
                        query(f"regency_raft_in_flight_bytes{{{ONE}}}", "proposals"),
                        query(f"regency_master_operator_events_kept_bytes{{{ONE}}}", "events for operators"),
                    ],
                    unit="bytes",
                )),
            ),
            heading("Connections"),
            row(
                7,
                (8, lines(
                    "Attached agents",
                    "Healthy: all agents on the leader, none on the others.",
                    [query(f"regency_master_agents_attached{{{ONE}}}", "agents")],
                    decimals=0,
                )),
                (8, lines(
                    "Event streams",
                    "Of frameworks and of operators. Healthy: every framework has one, on the leader.",
                    [
                        query(f"regency_master_framework_streams{{{ONE}}}", "frameworks"),
                        query(f"regency_master_operator_streams{{{ONE}}}", "operators"),
                    ],
                    decimals=0,
                )),
                (8, lines(
                    "CPU",
                    "Cores in use. Healthy: well below the number of cores.",
                    [query(f"rate(process_cpu_seconds_total{{{ONE}}}[$__rate_interval])", "cores")],
                )),
            ),
        ],
        [query_variable("instance", "Master", f"label_values(up{{{MASTER}}}, instance)")],
    )
