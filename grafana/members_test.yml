# Tests of the alert rules about links, clocks and replaced masters: promtool test rules grafana/*_test.yml
#
# `firing` lists all alerts that fire at a time, so nothing else does.
rule_files:
  - alerts.yml
evaluation_interval: 15s

tests:
  # Master 2 dies after a minute and is replaced by master 4 after five, but stays a target. After 22 minutes master 3
  # is down for four: only that one is named.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x110 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x3 0x106 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x87 0x15 1x6 }
      - { series: 'up{job="regency-master", instance="m4"}', values: _x20 1x90 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x110 }
      - { series: 'regency_autopilot_healthy{instance="m1"}', values: 1x3 0x15 1x67 0x15 1x6 }
      - { series: 'regency_autopilot_failure_tolerance{instance="m1"}', values: 1x3 0x15 1x67 0x15 1x6 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="1"}', values: 1x110 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="2"}', values: 1x3 0x15 NaN+0x90 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="3"}', values: 1x87 0x15 1x6 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="4"}', values: _x20 1x90 }
    promql_expr_test:
      - expr: &firing 'count by (alertname, subject, instance, node) (ALERTS{alertstate="firing"})'
        eval_time: 4m45s
        exp_samples:
          - { labels: '{alertname="RegencyMasterDown", instance="m2"}', value: 1 }
      - { expr: *firing, eval_time: 5m }
      - { expr: *firing, eval_time: 21m }
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="RegencyMasterDown", instance="m3"}', value: 1 }
      - { expr: *firing, eval_time: 26m }

  # Master 2 was replaced and stays a target. It does not explain why the leader finds master 3 unhealthy.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x50 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 0x50 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x50 }
      - { series: 'up{job="regency-master", instance="m4"}', values: 1x50 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x50 }
      - { series: 'regency_autopilot_healthy{instance="m1"}', values: 1x3 0x46 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="1"}', values: 1x50 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="3"}', values: 1x3 0x46 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="4"}', values: 1x50 }
    promql_expr_test:
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="RegencyMemberUnhealthy", node="3"}', value: 1 }

  # Only Prometheus cannot reach master 2: a ticket, and no page.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x70 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 0x70 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x70 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x70 }
      - { series: 'regency_autopilot_healthy{instance="m1"}', values: 1x70 }
      - { series: 'regency_autopilot_failure_tolerance{instance="m1"}', values: 1x70 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="1"}', values: 1x70 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="2"}', values: 1x70 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="3"}', values: 1x70 }
    promql_expr_test:
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="RegencyMasterDown", instance="m2"}', value: 1 }

  # Master 2 is down, and the leader changes after ten minutes: the page does not wait again.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x70 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 0x70 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x70 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x39 0x30 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x40 1x29 }
      - { series: 'regency_autopilot_failure_tolerance{instance="m1"}', values: 0x39 NaN+0x30 }
      - { series: 'regency_autopilot_failure_tolerance{instance="m3"}', values: NaN+0x40 0x29 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="1"}', values: 1x39 NaN+0x30 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="2"}', values: 0x39 NaN+0x30 }
      - { series: 'regency_autopilot_member_healthy{instance="m3", node="1"}', values: NaN+0x40 1x29 }
      - { series: 'regency_autopilot_member_healthy{instance="m3", node="2"}', values: NaN+0x40 0x29 }
    promql_expr_test:
      - expr: *firing
        eval_time: 15m15s
        exp_samples:
          - { labels: '{alertname="RegencyNoFailureTolerated"}', value: 1 }
          - { labels: '{alertname="RegencyMasterDown", instance="m2"}', value: 1 }

  # For 13 minutes the leader does not reach master 2, which falls behind and is unhealthy: one ticket. From the
  # seventh minute on master 3 is slow, which is another.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x60 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x60 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x60 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x60 }
      - { series: 'regency_master_problem{instance="m1", problem="one-way-link", subject="master 2"}', values: 1x51 stale }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="1"}', values: 1x60 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="2"}', values: 0x51 1x8 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="3"}', values: 1x60 }
      - { series: 'regency_raft_last_log_index{instance="m1"}', values: 0+3x60 }
      - { series: 'regency_raft_last_log_index{instance="m2"}', values: 0x51 156+3x8 }
      - { series: 'regency_raft_last_log_index{instance="m3"}', values: 0+3x60 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m1"}', values: 4x60 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m2"}', values: 4+15x51 4x8 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m3"}', values: 4x27 90x23 4x8 }
    alert_rule_test:
      - alertname: RegencyOneWayLink
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, subject: master 2 }
            exp_annotations:
              summary: the leader cannot reach the raft port of master 2
              description: >-
                That master runs and reaches the leader, but gets no log entries. Check firewalls and its address in
                `regency members list`.
              runbook_url: deploy/runbooks/one-way-link.md
    promql_expr_test:
      - { expr: *firing, eval_time: 1m45s }
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="RegencyOneWayLink", subject="master 2"}', value: 1 }
      - expr: *firing
        eval_time: 12m30s
        exp_samples:
          - { labels: '{alertname="RegencyOneWayLink", subject="master 2"}', value: 1 }
          - { labels: '{alertname="RegencyMasterBehind", instance="m3"}', value: 1 }
      - { expr: *firing, eval_time: 13m }

  # The clock of master 2 is wrong for seven minutes, that of master 3 for two.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x30 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x30 }
      - { series: 'regency_master_problem{instance="m1", problem="clocks-differ", subject="master 2"}', values: 1x27 stale }
      - { series: 'regency_master_problem{instance="m1", problem="clocks-differ", subject="master 3"}', values: 1x7 stale }
    alert_rule_test:
      - alertname: RegencyClocksDiffer
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, subject: master 2 }
            exp_annotations:
              summary: the clock of master 2 is more than 30 s from those of the other masters
              description: >-
                Writes go on. Times in the status, versions of apps and checks of certificates are affected. Repair time
                synchronization on its machine.
              runbook_url: deploy/runbooks/clocks-differ.md
    promql_expr_test:
      - { expr: *firing, eval_time: 4m45s }
      - expr: *firing
        eval_time: 6m45s
        exp_samples:
          - { labels: '{alertname="RegencyClocksDiffer", subject="master 2"}', value: 1 }
      - { expr: *firing, eval_time: 7m }
