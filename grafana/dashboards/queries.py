"""Queries that several panels use.

Series of the cluster and of the leader are combined with `max`, those of processes with `sum`, or shown one by one;
docs/reference/metrics.md has the kind of each.
"""

CLUSTER = 'cluster=~"$cluster"'
MASTER = f'job=~"$master_job", {CLUSTER}'
AGENT = f'job=~"$agent_job", {CLUSTER}'

# Of one master, in the dashboard that has this variable.
ONE = f'{MASTER}, instance="$instance"'

# Whether each master is scraped. Those that were replaced may stay targets; alerts.yml marks them.
UP = f"(up{{{MASTER}}} unless on (cluster, instance) regency:master:removed)"


def age(timestamp: str) -> str:
    """Seconds since a time on the clock of a master, which may be ahead of that of Prometheus."""
    return f"clamp_min(time() - {timestamp}, 0)"


def subjects(kind: str) -> str:
    """Apps, agents or masters that have this problem, in the label `subject`."""
    return cluster("regency_master_problem", by="subject", where=f'problem="{kind}"')


def cluster(metric: str, by: str = "", where: str = "") -> str:
    """A figure that every master exports alike, or only the leader."""
    group = f" by ({by})" if by else ""
    where = f", {where}" if where else ""
    return f"max{group} ({metric}{{{MASTER}{where}}})"


def in_state(metric: str, state: str) -> str:
    """One of several counts that add up: all from the leader, since masters are scraped at different moments."""
    series = f'{metric}{{{MASTER}, state="{state}"}}'
    return f"max({series} and on (instance) regency_raft_is_leader{{{MASTER}}} == 1) or max({series})"


def behind(where: str, by: str = "") -> str:
    """Entries that some master had 10 seconds ago, and that this one did not apply yet.

    Masters are not scraped at the same moment, so with what they have now even the leader would seem to be behind.
    """
    applied = f"regency_raft_applied_index{{{where}}}"
    applied = f"max by ({by}) ({applied})" if by else applied
    return f"clamp_min(scalar(max(regency_raft_last_log_index{{{MASTER}}} offset 10s)) - {applied}, 0)"


def newest(info: str, time: str, by: str) -> str:
    """The series of `info` with the latest `time`, which is its value.

    A master that lags still exports an older one.
    """
    return (
        f"topk(1, max by ({by}) (\n  ({info}{{{MASTER}}} == 1)\n  * on (instance) group_left () {time}{{{MASTER}}}\n))"
    )


def quantile(part: float, metric: str, by: str, where: str = ONE) -> str:
    """A quantile of a histogram, over the last minute or so."""
    labels = f"le, {by}" if by else "le"
    return f"histogram_quantile({part}, sum by ({labels}) (rate({metric}_bucket{{{where}}}[$__rate_interval])))"


def mean(metric: str, by: str, where: str = ONE) -> str:
    """The average of what a histogram recorded."""
    return (
        f"sum by ({by}) (rate({metric}_sum{{{where}}}[$__rate_interval]))\n"
        f"/ sum by ({by}) (rate({metric}_count{{{where}}}[$__rate_interval]))"
    )
