# Tests of the alert rules that page: promtool test rules grafana/*_test.yml
#
# For each alert: it fires when it shall, with its labels and text, is silent when the fault is just too small or
# too short, and ends with the fault. `firing` lists all alerts that fire at a time, so nothing else does.
rule_files:
  - alerts.yml
evaluation_interval: 5s

tests:
  # The leader is killed or frozen, and another one commits 20 s later. Its machine is back after 90 s. No alert: the
  # change of leader is a record.
  - interval: 5s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x11 0x17 1x300 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x400 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x400 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x11 _x17 0x300 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x15 1x300 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x400 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m1"}', values: 4x11 _x17 4x300 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m2"}', values: 4x11 5+5x3 3x300 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m3"}', values: 4x11 5+5x3 3x300 }
      - { series: 'regency_autopilot_failure_tolerance{instance="m1"}', values: 1x11 _x17 _x5 }
      - { series: 'regency_autopilot_failure_tolerance{instance="m2"}', values: _x5 0x12 1x300 }
    promql_expr_test:
      - { expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 1m25s }
      - { expr: *firing, eval_time: 2m }
      - { expr: *firing, eval_time: 5m }

  # All masters die, and are back after five minutes. One page, no tickets.
  - interval: 5s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x11 0x59 1x100 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x11 0x59 1x100 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x11 0x59 1x100 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x11 _x59 0x100 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x11 _x59 1x100 }
    alert_rule_test:
      - alertname: RegencyNoMasterAnswers
        eval_time: 1m25s
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: no master answers
              description: >-
                Nothing can be launched or changed; running tasks go on. Start a majority of the masters again with
                their data directories. If they run, Prometheus cannot reach them.
              runbook_url: deploy/runbooks/no-master-answers.md
    promql_expr_test:
      - { expr: *firing, eval_time: 1m20s }
      - expr: *firing
        eval_time: 1m25s
        exp_samples:
          - { labels: '{alertname="RegencyNoMasterAnswers"}', value: 1 }
      - expr: *firing
        eval_time: 5m55s
        exp_samples:
          - { labels: '{alertname="RegencyNoMasterAnswers"}', value: 1 }
      - { expr: *firing, eval_time: 6m }
      - { expr: *firing, eval_time: 9m }

  # All masters answer again after 20 s.
  - interval: 5s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x11 0x4 1x100 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x11 0x4 1x100 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x11 0x4 1x100 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x11 _x4 1x100 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m20s }
      - { expr: *firing, eval_time: 1m25s }
      - { expr: *firing, eval_time: 2m }

  # Prometheus has no targets at all. The link to the runbook begins with what the operator has set.
  - interval: 5s
    external_labels: { runbooks: https://wiki.example/regency }
    input_series:
      - { series: 'up{job="other"}', values: 1x100 }
    alert_rule_test:
      - alertname: RegencyNoMasterAnswers
        eval_time: 25s
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: no master answers
              description: >-
                Nothing can be launched or changed; running tasks go on. Start a majority of the masters again with
                their data directories. If they run, Prometheus cannot reach them.
              runbook_url: https://wiki.example/regency/no-master-answers.md
    promql_expr_test:
      - { expr: *firing, eval_time: 20s }
      - expr: *firing
        eval_time: 25s
        exp_samples:
          - { labels: '{alertname="RegencyNoMasterAnswers"}', value: 1 }

  # A full disk and a dead master: the leader reports that it cannot commit. One page for all that follows from it,
  # within a minute.
  - interval: 5s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x400 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x11 0x239 1x300 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x400 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x11 0x239 1x300 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x11 _x239 0x300 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x400 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m1"}', values: 4x11 5+5x238 4x300 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m2"}', values: 4x11 _x239 4x300 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m3"}', values: 4x11 5+5x238 4x300 }
      - { series: 'regency_autopilot_failure_tolerance{instance="m1"}', values: 1x11 0x239 1x300 }
      - { series: 'regency_raft_disk_low{instance="m3"}', values: 0x5 1x245 0x300 }
      - { series: 'regency_raft_write_outage{instance="m1", reason="no_room"}', values: 0x11 1x239 0x300 }
      - { series: 'regency_raft_write_outage{instance="m3", reason="no_commits"}', values: 0x400 }
    alert_rule_test:
      - alertname: RegencyNoLeader
        eval_time: 1m25s
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: no leader, or the leader cannot commit (no_room)
              description: >-
                Writes fail with 503; running tasks go on. `regency status` names the masters that are missing or
                have a full disk. A majority must be up, reach each other on the raft port, and have free disk
                space.
              runbook_url: deploy/runbooks/no-leader.md
    promql_expr_test:
      - { expr: *firing, eval_time: 1m20s }
      - expr: *firing
        eval_time: 1m25s
        exp_samples:
          - { labels: '{alertname="RegencyNoLeader"}', value: 1 }
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="RegencyNoLeader"}', value: 1 }
      - expr: *firing
        eval_time: 20m55s
        exp_samples:
          - { labels: '{alertname="RegencyNoLeader"}', value: 1 }
      - { expr: *firing, eval_time: 21m }
      - { expr: *firing, eval_time: 24m }

  # Nobody leads for 20 s.
  - interval: 5s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x11 0x4 1x100 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x200 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x200 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m20s }
      - { expr: *firing, eval_time: 1m25s }
      - { expr: *firing, eval_time: 2m }

  # The leader reports no problem, but nothing is committed for a while.
  - interval: 5s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x400 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x400 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x400 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m1"}', values: 4x11 5+5x59 4x300 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m2"}', values: 4x11 4+5x59 4x300 }
    alert_rule_test:
      - alertname: RegencyWriteOutage
        eval_time: 1m40s
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: no commits for 44s
              description: >-
                Writes fail, although there is a leader. Read `write_outage` in /regency/status of each master, and
                restart the leader if it does not recover.
              runbook_url: deploy/runbooks/write-outage.md
    promql_expr_test:
      - { expr: *firing, eval_time: 1m25s }
      - expr: *firing
        eval_time: 1m40s
        exp_samples:
          - { labels: '{alertname="RegencyWriteOutage"}', value: 1 }
      - expr: *firing
        eval_time: 5m55s
        exp_samples:
          - { labels: '{alertname="RegencyWriteOutage"}', value: 1 }
      - { expr: *firing, eval_time: 6m }
      - { expr: *firing, eval_time: 9m }

  # Commits come back after 20 s. Seen late, the newest entry is up to 25 s old.
  - interval: 5s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m1"}', values: 4x11 5 10 15 20 25 4x300 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m2"}', values: 4x11 5 10 15 20 25 4x300 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m20s }
      - { expr: *firing, eval_time: 1m25s }
      - { expr: *firing, eval_time: 1m30s }

  # Masters of two clusters are scraped as one.
  - interval: 5s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x400 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x11 1x35 0x300 }
    alert_rule_test:
      - alertname: RegencyTwoLeaders
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: 2 masters claim to be leader
              description: >-
                Compare `cluster_id` in /regency/status of each master: usually two clusters are scraped as one
                job. If it is the same, restart the leader with the lower term.
              runbook_url: deploy/runbooks/two-leaders.md
    promql_expr_test:
      - { expr: *firing, eval_time: 1m55s }
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="RegencyTwoLeaders"}', value: 1 }
      - { expr: *firing, eval_time: 4m }

  # Two leaders for a moment during a failover.
  - interval: 5s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x14 0x300 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x11 1x300 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m15s }
      - { expr: *firing, eval_time: 3m }

  # The masters disagree.
  - interval: 5s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_state_differs{instance="m1"}', values: 0x11 1x35 0x300 }
      - { series: 'regency_raft_state_differs{instance="m2"}', values: 0x11 1x35 0x300 }
    alert_rule_test:
      - alertname: RegencyStatesDiffer
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: replicated state diverged, without a majority
              description: >-
                Writes are refused when no majority can agree any more. `regency members health` shows the digest
                of each master. Replace the masters that differ, one after the other.
              runbook_url: deploy/runbooks/states-differ.md
    promql_expr_test:
      - { expr: *firing, eval_time: 1m55s }
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="RegencyStatesDiffer"}', value: 1 }
      - { expr: *firing, eval_time: 4m }

  # They disagree for 50 s.
  - interval: 5s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_state_differs{instance="m1"}', values: 0x11 1x10 0x300 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m55s }
      - { expr: *firing, eval_time: 2m30s }

  # One of three masters is down: a ticket after two minutes, a page after 15, and no ticket beside it. Started
  # again, it ends both.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x200 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x3 0x75 1x100 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x200 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x200 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x3 _x75 0x100 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x200 }
      - { series: 'regency_autopilot_failure_tolerance{instance="m1"}', values: 1x3 0x75 1x100 }
      - { series: 'regency_autopilot_failure_tolerance{instance="m2"}', values: _x5 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="1"}', values: 1x200 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="2"}', values: 1x3 0x75 1x100 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="3"}', values: 1x200 }
    alert_rule_test:
      - alertname: RegencyMasterDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: { job: regency-master, instance: m2, severity: warning }
            exp_annotations:
              summary: master m2 is down
              description: Start it again with the same data directory. If it exited, its log has the reason.
              runbook_url: deploy/runbooks/master-down.md
    promql_expr_test:
      - { expr: *firing, eval_time: 2m45s }
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="RegencyMasterDown"}', value: 1 }
      - expr: *firing
        eval_time: 15m45s
        exp_samples:
          - { labels: '{alertname="RegencyMasterDown"}', value: 1 }
      - expr: *firing
        eval_time: 16m15s
        exp_samples:
          - { labels: '{alertname="RegencyNoFailureTolerated"}', value: 1 }
          - { labels: '{alertname="RegencyMasterDown"}', value: 1 }
      - expr: *firing
        eval_time: 19m45s
        exp_samples:
          - { labels: '{alertname="RegencyNoFailureTolerated"}', value: 1 }
          - { labels: '{alertname="RegencyMasterDown"}', value: 1 }
      - { expr: *firing, eval_time: 20m15s }
      - { expr: *firing, eval_time: 25m }

  # All masters answer, but one of three takes no log entries.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_autopilot_failure_tolerance{instance="m1"}', values: 0x70 1x100 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="1"}', values: 1x200 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="2"}', values: 1x200 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="3"}', values: 0x70 1x100 }
      - { series: 'regency_raft_disk_low{instance="m3"}', values: 1x70 0x100 }
    alert_rule_test:
      - alertname: RegencyNoFailureTolerated
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: writes stop when one more master fails
              description: >-
                `regency members health` names the failed masters: down, rolled back to older data, or with a full
                disk. Start or replace them now.
              runbook_url: deploy/runbooks/no-failure-tolerated.md
    promql_expr_test:
      - expr: *firing
        eval_time: 14m45s
        exp_samples:
          - { labels: '{alertname="RegencyDiskLow"}', value: 1 }
      - expr: *firing
        eval_time: 15m30s
        exp_samples:
          - { labels: '{alertname="RegencyNoFailureTolerated"}', value: 1 }
          - { labels: '{alertname="RegencyDiskLow"}', value: 1 }
      - { expr: *firing, eval_time: 18m }

  # Two of twenty agents: a page. Later one of them: a ticket after ten minutes, counted from the page.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_cluster_agents{instance="m1", state="active"}', values: 20x3 18x8 19x60 20x100 }
      - { series: 'regency_cluster_agents{instance="m2", state="active"}', values: 20x3 18x8 19x60 20x100 }
      - { series: 'regency_cluster_agents{instance="m1", state="unreachable"}', values: 0x3 2x8 1x60 0x100 }
      - { series: 'regency_cluster_agents{instance="m2", state="unreachable"}', values: 0x3 2x8 1x60 0x100 }
      - { series: 'regency_cluster_agents{instance="m1", state="gone"}', values: 7x200 }
      - { series: 'regency_master_problem{instance="m1", problem="agent-unreachable", subject="a1"}', values: _x4 1x69 stale }
      - { series: 'regency_master_problem{instance="m1", problem="agent-unreachable", subject="a2"}', values: _x4 1x8 stale }
    alert_rule_test:
      - alertname: RegencyManyAgentsUnreachable
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: 2 agents are unreachable, a tenth of the cluster or more
              description: >-
                `regency agents list` names them. So many at once usually share a network, a rack or an upgrade:
                check that they reach the agent port of the masters.
              runbook_url: deploy/runbooks/many-agents-unreachable.md
    promql_expr_test:
      - { expr: *firing, eval_time: 1m45s }
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="RegencyManyAgentsUnreachable"}', value: 1 }
      - { expr: *firing, eval_time: 3m15s }
      - { expr: *firing, eval_time: 13m }
      - expr: *firing
        eval_time: 13m30s
        exp_samples:
          - { labels: '{alertname="RegencyAgentUnreachable"}', value: 1 }
      - { expr: *firing, eval_time: 19m }

  # One of three agents is a third, and yet no page. It is back before ten minutes are over.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_cluster_agents{instance="m1", state="active"}', values: 2x200 }
      - { series: 'regency_cluster_agents{instance="m1", state="unreachable"}', values: 0x3 1x38 0x100 }
      - { series: 'regency_master_problem{instance="m1", problem="agent-unreachable", subject="a1"}', values: _x4 1x38 stale }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m }
      - { expr: *firing, eval_time: 10m45s }
      - { expr: *firing, eval_time: 15m }

  # Three masters refuse the same entry: one page, which ends by itself.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_poison_entries_total{instance="m1"}', values: 0x7 1x200 }
      - { series: 'regency_raft_poison_entries_total{instance="m2"}', values: 0x7 1x200 }
      - { series: 'regency_raft_poison_entries_total{instance="m3"}', values: 0x7 1x200 }
    alert_rule_test:
      - alertname: RegencyPoisonEntry
        eval_time: 2m15s
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: a log entry violated an invariant and was refused on all masters
              description: >-
                The cluster goes on without it. This is a bug: please report it with the entry, which each master
                has logged.
              runbook_url: deploy/runbooks/poison-entry.md
    promql_expr_test:
      - { expr: *firing, eval_time: 1m45s }
      - expr: *firing
        eval_time: 2m15s
        exp_samples:
          - { labels: '{alertname="RegencyPoisonEntry"}', value: 1 }
      - { expr: *firing, eval_time: 18m }

  # Many causes for tickets, and after 15 minutes a page of the cluster: it ends none of them.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_disk_low{instance="m1"}', values: 1x200 }
      - { series: 'regency_raft_last_log_index{instance="m1"}', values: 90000x200 }
      - { series: 'regency_raft_applied_index{instance="m1"}', values: 90000x200 }
      - { series: 'regency_raft_applied_index{instance="m2"}', values: 90000x200 }
      - { series: 'regency_raft_applied_index{instance="m3"}', values: 1x200 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="2"}', values: 0x200 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="3"}', values: 0x200 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="4"}', values: 0x200 }
      - { series: 'regency_raft_leader_changes_total{instance="m1"}', values: 0+1x200 }
      - { series: 'regency_raft_log_sync_seconds_bucket{instance="m1", le="0.05"}', values: 0+90x200 }
      - { series: 'regency_raft_log_sync_seconds_bucket{instance="m1", le="0.2"}', values: 0+100x200 }
      - { series: 'regency_raft_log_sync_seconds_bucket{instance="m1", le="0.5"}', values: 0+100x200 }
      - { series: 'regency_raft_log_sync_seconds_bucket{instance="m1", le="+Inf"}', values: 0+100x200 }
      - { series: 'regency_raft_refused_peers_total{instance="m1", reason="cluster"}', values: 0+1x200 }
      - { series: 'regency_cluster_agents{instance="m1", state="unreachable"}', values: 1x200 }
      - { series: 'regency_master_problem{instance="m1", problem="agent-unreachable", subject="a1"}', values: 1x59 stale _x39 1x100 }
      - { series: 'regency_master_agent_digest_mismatches_total{instance="m1"}', values: 0+1x200 }
      - { series: 'regency_master_frameworks_declining{instance="m1"}', values: 1x200 }
      - { series: 'regency_master_framework_streams_too_slow_total{instance="m1"}', values: 0+1x200 }
      - { series: 'regency_cluster_update_age_max_seconds{instance="m1"}', values: 5000x200 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x59 0x39 1x100 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x200 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x200 }
    promql_expr_test:
      - expr: *firing
        eval_time: 14m45s
        exp_samples:
          - { labels: '{alertname="RegencyAgentStateMismatch"}', value: 1 }
          - { labels: '{alertname="RegencyAgentUnreachable"}', value: 1 }
          - { labels: '{alertname="RegencyDiskLow"}', value: 1 }
          - { labels: '{alertname="RegencyFrameworkDeclinesAll"}', value: 1 }
          - { labels: '{alertname="RegencyFrameworkTooSlow"}', value: 1 }
          - { labels: '{alertname="RegencyLeaderChangesOften"}', value: 1 }
          - { labels: '{alertname="RegencyLogSyncSlow"}', value: 1 }
          - { labels: '{alertname="RegencyMasterBehind"}', value: 1 }
          - { labels: '{alertname="RegencyMemberUnhealthy"}', value: 3 }
          - { labels: '{alertname="RegencyPeerRefused"}', value: 1 }
          - { labels: '{alertname="RegencyUpdatesUnacknowledged"}', value: 1 }
      - expr: &tickets 'count(ALERTS{alertstate="firing", severity="warning"})'
        eval_time: 14m45s
        exp_samples: &all_tickets [{ labels: '{}', value: 13 }]
      - { expr: *tickets, eval_time: 15m45s, exp_samples: *all_tickets }
      - { expr: *tickets, eval_time: 24m45s, exp_samples: *all_tickets }
      - { expr: *tickets, eval_time: 25m15s, exp_samples: *all_tickets }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing", severity="critical"})'
        eval_time: 24m45s
        exp_samples:
          - { labels: '{alertname="RegencyNoLeader"}', value: 1 }
