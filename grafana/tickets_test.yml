# Tests of the alert rules that only open tickets: promtool test rules grafana/*_test.yml
#
# For each alert: it fires when it shall, with its labels and text, is silent when the fault is just too small or
# too short, and ends with the fault. `firing` lists all alerts that fire at a time, so nothing else does.
rule_files:
  - alerts.yml
evaluation_interval: 15s

tests:
  # Three healthy masters without writes, with counters that begin at 0: no alert.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m1"}', values: 4x100 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m2"}', values: 5x100 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m3"}', values: 5x100 }
      - { series: 'regency_autopilot_failure_tolerance{instance="m1"}', values: 1x100 }
      - { series: 'regency_autopilot_failure_tolerance{instance="m2"}', values: _x5 }
      - { series: 'regency_autopilot_failure_tolerance{instance="m3"}', values: _x5 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="2"}', values: 1x100 }
      - { series: 'regency_autopilot_member_healthy{instance="m2", node="2"}', values: _x5 }
      - { series: 'regency_autopilot_member_healthy{instance="m3", node="2"}', values: _x5 }
      - { series: 'regency_raft_disk_low{instance="m1"}', values: 0x100 }
      - { series: 'regency_raft_disk_free_bytes{instance="m1"}', values: 100000000000x100 }
      - { series: 'regency_raft_disk_reserve_bytes{instance="m1"}', values: 268435456x100 }
      - { series: 'regency_raft_poison_entries_total{instance="m1"}', values: 0x100 }
      - { series: 'regency_raft_refused_peers_total{instance="m1", reason="cluster"}', values: 0x100 }
      - { series: 'regency_master_framework_streams_too_slow_total{instance="m1"}', values: 0x100 }
      - { series: 'regency_master_agent_digest_mismatches_total{instance="m1"}', values: 0x100 }
      - { series: 'regency_cluster_agents{instance="m1", state="active"}', values: 10x100 }
      - { series: 'regency_cluster_agents{instance="m1", state="unreachable"}', values: 0x100 }
      - { series: 'regency_raft_state_differs{instance="m1"}', values: 0x100 }
      - { series: 'regency_raft_leader_changes_total{instance="m1"}', values: 1x100 }
    promql_expr_test:
      - { expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 5m }
      - { expr: *firing, eval_time: 25m }

  # A single master never tolerates a failure.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_autopilot_failure_tolerance{instance="m1"}', values: 0x200 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="1"}', values: 1x200 }
    promql_expr_test:
      - { expr: *firing, eval_time: 30m }

  # One agent is unreachable for ten minutes.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_cluster_agents{instance="m1", state="active"}', values: 2x200 }
      - { series: 'regency_cluster_agents{instance="m1", state="unreachable"}', values: 0x3 1x59 0x100 }
      - { series: 'regency_master_problem{instance="m1", problem="agent-unreachable", subject="a1.example"}', values: _x4 1x59 stale }
    alert_rule_test:
      - alertname: RegencyAgentUnreachable
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, subject: a1.example }
            exp_annotations:
              summary: agent a1.example is unreachable
              description: Start the agent again with the same work directory, or mark it gone if its machine is lost.
              runbook_url: deploy/runbooks/agent-unreachable.md
    promql_expr_test:
      - { expr: *firing, eval_time: 10m45s }
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="RegencyAgentUnreachable"}', value: 1 }
      - { expr: *firing, eval_time: 16m15s }

  # The disk of one agent stays full; another makes space by itself.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_agent_faults{instance="a1", fault="disk-full"}', values: 0x3 1x29 0x100 }
      - { series: 'regency_agent_faults{instance="a2", fault="disk-full"}', values: 0x3 1x15 0x100 }
    alert_rule_test:
      - alertname: RegencyAgentDiskFault
        eval_time: 6m
        exp_alerts:
          - exp_labels: { instance: a1, fault: disk-full, severity: warning }
            exp_annotations:
              summary: Agent a1 has the fault disk-full
              description: It gets no offers, and what its tasks write may be lost. Free or repair the disk of its work directory.
              runbook_url: deploy/runbooks/agent-disk-fault.md
    promql_expr_test:
      - { expr: *firing, eval_time: 5m45s }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="RegencyAgentDiskFault"}', value: 1 }
      - { expr: *firing, eval_time: 9m }

  # One agent has no process ids for five minutes, and a kill hangs on another.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_agent_faults{instance="a1", fault="no-processes"}', values: 0x3 1x29 0x100 }
      - { series: 'regency_agent_faults{instance="a2", fault="restarting"}', values: 0x3 1x15 0x100 }
      - { series: 'regency_agent_steps_overdue{instance="a2"}', values: 0x3 2x29 0x100 }
    alert_rule_test:
      - alertname: RegencyAgentUnfit
        eval_time: 6m
        exp_alerts:
          - exp_labels: { instance: a1, fault: no-processes, severity: warning }
            exp_annotations:
              summary: Agent a1 has the fault no-processes
              description: It gets no offers. Its tasks go on, and its /health has the cause.
              runbook_url: deploy/runbooks/agent-unfit.md
      - alertname: RegencyAgentStepOverdue
        eval_time: 6m
        exp_alerts:
          - exp_labels: { instance: a2, severity: warning }
            exp_annotations:
              summary: A launch or the end of a task hangs on agent a2
              description: The status names the task and the step. Look for a hung disk or share on that machine.
              runbook_url: deploy/runbooks/agent-step-overdue.md
    promql_expr_test:
      - { expr: *firing, eval_time: 5m45s }
      - { expr: *firing, eval_time: 9m }

  # The Docker daemon of one agent does not answer for five minutes, that of another for a moment.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_agent_docker_unreachable{instance="a1"}', values: 0x3 1x29 0x100 }
      - { series: 'regency_agent_docker_unreachable{instance="a2"}', values: 0x3 1x15 0x100 }
    alert_rule_test:
      - alertname: RegencyDockerUnreachable
        eval_time: 6m
        exp_alerts:
          - exp_labels: { instance: a1, severity: warning }
            exp_annotations:
              summary: Docker does not answer on agent a1
              description: >-
                Containers that run there go on; no new ones start, and how others end is not known until it answers.
                Restart the Docker daemon on that machine.
              runbook_url: deploy/runbooks/docker-unreachable.md
    promql_expr_test:
      - { expr: *firing, eval_time: 5m45s }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="RegencyDockerUnreachable"}', value: 1 }
      - { expr: *firing, eval_time: 9m }

  # A task runs out of memory once a minute on one of two agents; three others fill their disks once.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_agent_limits_exceeded_total{instance="a1", limit="memory"}', values: '0+0.25x80 20x200' }
      - { series: 'regency_agent_limits_exceeded_total{instance="a2", limit="memory"}', values: 0x300 }
      - { series: 'regency_agent_limits_exceeded_total{instance="a2", limit="disk"}', values: 0x20 3x300 }
    alert_rule_test:
      - alertname: RegencyLimitsExceeded
        eval_time: 20m
        exp_alerts:
          - exp_labels: { limit: memory, severity: warning }
            exp_annotations:
              summary: 15 tasks exceeded their memory limit in 15 minutes
              description: >-
                `regency ps --all` names them, and what they used. Ask the owner to request more for them, or to stop
                them.
              runbook_url: deploy/runbooks/limits-exceeded.md
    promql_expr_test:
      - { expr: *firing, eval_time: 9m }
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="RegencyLimitsExceeded"}', value: 1 }
      - { expr: *firing, eval_time: 40m }

  # A master is restarted within two minutes.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x200 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x3 0x6 1x200 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x200 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
    promql_expr_test:
      - { expr: *firing, eval_time: 2m30s }
      - { expr: *firing, eval_time: 3m }
      - { expr: *firing, eval_time: 4m }

  # The disk of a master is low for two minutes.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_disk_low{instance="m2"}', values: 0x3 1x7 0x100 }
    alert_rule_test:
      - alertname: RegencyDiskLow
        eval_time: 2m
        exp_alerts:
          - exp_labels: { instance: m2, severity: warning }
            exp_annotations:
              summary: disk almost full on master m2
              description: >-
                Free some space, or replace the master. When the disk is full, the master takes no log entries and
                does not count towards the majority.
              runbook_url: deploy/runbooks/disk-low.md
    promql_expr_test:
      - { expr: *firing, eval_time: 1m45s }
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="RegencyDiskLow"}', value: 1 }
      - { expr: *firing, eval_time: 3m15s }

  # It is low for 45 s.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_disk_low{instance="m2"}', values: 0x3 1x2 0x100 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m45s }
      - { expr: *firing, eval_time: 2m15s }

  # A disk loses 100 MB a minute and has 20 GB left: full within four hours. Then somebody frees 50 GB.
  - interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_disk_free_bytes{instance="m2"}', values: 20000000000-100000000x59 70000000000x200 }
      - { series: 'regency_raft_disk_reserve_bytes{instance="m2"}', values: 268435456x300 }
      - { series: 'regency_raft_disk_low{instance="m2"}', values: 0x300 }
    alert_rule_test:
      - alertname: RegencyDiskFillsUp
        eval_time: 32m
        exp_alerts:
          - exp_labels: { instance: m2, severity: warning }
            exp_annotations:
              summary: the disk of master m2 will be full within hours
              description: >-
                Find out what grows: `du -x --max-depth=2` on its data directory. Free some space, or replace the
                master by one with a larger disk.
              runbook_url: deploy/runbooks/disk-fills-up.md
    promql_expr_test:
      - { expr: *firing, eval_time: 30m }
      - expr: *firing
        eval_time: 32m
        exp_samples:
          - { labels: '{alertname="RegencyDiskFillsUp"}', value: 1 }
      - { expr: *firing, eval_time: 1h10m }

  # It loses as much, but has 40 GB left.
  - interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_disk_free_bytes{instance="m2"}', values: 40000000000-100000000x59 }
      - { series: 'regency_raft_disk_reserve_bytes{instance="m2"}', values: 268435456x300 }
      - { series: 'regency_raft_disk_low{instance="m2"}', values: 0x300 }
    promql_expr_test:
      - { expr: *firing, eval_time: 45m }

  # It is low already: one ticket, not two.
  - interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_disk_free_bytes{instance="m2"}', values: 200000000-1000000x59 }
      - { series: 'regency_raft_disk_reserve_bytes{instance="m2"}', values: 268435456x300 }
      - { series: 'regency_raft_disk_low{instance="m2"}', values: 1x300 }
    promql_expr_test:
      - expr: *firing
        eval_time: 45m
        exp_samples:
          - { labels: '{alertname="RegencyDiskLow"}', value: 1 }

  # A follower lags by more than 10,000 entries for five minutes; another one by fewer.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_last_log_index{instance="m1"}', values: 50000x200 }
      - { series: 'regency_raft_last_log_index{instance="m2"}', values: 50000x200 }
      - { series: 'regency_raft_last_log_index{instance="m3"}', values: 50000x200 }
      - { series: 'regency_raft_applied_index{instance="m1"}', values: 50000x200 }
      - { series: 'regency_raft_applied_index{instance="m2"}', values: 1000x25 50000x100 }
      - { series: 'regency_raft_applied_index{instance="m3"}', values: 40000x200 }
    alert_rule_test:
      - alertname: RegencyMasterBehind
        eval_time: 5m
        exp_alerts:
          - exp_labels: { instance: m2, severity: warning }
            exp_annotations:
              summary: master m2 is far behind the leader
              description: >-
                `regency members list` shows its lag, and the progress if it receives a snapshot. If the lag does
                not shrink, check its disk and the raft port between it and the leader.
              runbook_url: deploy/runbooks/master-behind.md
    promql_expr_test:
      - { expr: *firing, eval_time: 4m45s }
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="RegencyMasterBehind"}', value: 1 }
      - { expr: *firing, eval_time: 7m }

  # With few writes a follower lags by few entries, but by minutes.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m1"}', values: 4x200 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m2"}', values: 4+15x30 4x100 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m3"}', values: 5x200 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m }
      - { expr: *firing, eval_time: 9m30s }
      - { expr: *firing, eval_time: 6m }
      - { expr: *firing, eval_time: 10m }

  # The same for longer. The leader finds it unhealthy, too: one ticket.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m1"}', values: 4x200 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m2"}', values: 4+15x60 4x100 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m3"}', values: 5x200 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="2"}', values: 0x61 1x100 }
    promql_expr_test:
      - { expr: *firing, eval_time: 6m }
      - expr: *firing
        eval_time: 6m30s
        exp_samples:
          - { labels: '{alertname="RegencyMasterBehind"}', value: 1 }
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="RegencyMasterBehind"}', value: 1 }
      - { expr: *firing, eval_time: 15m30s }

  # The leader does not reach a master that Prometheus reaches.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="2"}', values: 0x46 1x100 }
      - { series: 'regency_autopilot_member_healthy{instance="m2", node="2"}', values: _x5 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="3"}', values: 1x200 }
      - { series: 'regency_autopilot_member_healthy{instance="m2", node="3"}', values: _x5 }
    alert_rule_test:
      - alertname: RegencyMemberUnhealthy
        eval_time: 10m
        exp_alerts:
          - exp_labels: { node: "2", severity: warning }
            exp_annotations:
              summary: the leader finds master 2 unhealthy
              description: >-
                `regency members health` shows the reason. Prometheus reaches the master, so check the raft port
                between it and the leader.
              runbook_url: deploy/runbooks/member-unhealthy.md
    promql_expr_test:
      - { expr: *firing, eval_time: 9m45s }
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RegencyMemberUnhealthy"}', value: 1 }
      - { expr: *firing, eval_time: 12m }

  # It reaches it again after nine minutes.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_autopilot_member_healthy{instance="m1", node="2"}', values: 0x35 1x100 }
      - { series: 'regency_autopilot_member_healthy{instance="m2", node="2"}', values: _x5 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m }
      - { expr: *firing, eval_time: 10m }
      - { expr: *firing, eval_time: 12m }

  # Five changes of leader within three minutes.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_leader_changes_total{instance="m1"}', values: 1x3 2x3 3x3 4x3 5x3 6x200 }
    alert_rule_test:
      - alertname: RegencyLeaderChangesOften
        eval_time: 5m15s
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: the leader changed 5.119 times in 15 minutes
              description: >-
                `leader_changes` in /regency/status has the reason of each. Usual causes are slow disks and
                overloaded machines.
              runbook_url: deploy/runbooks/leader-changes-often.md
    promql_expr_test:
      - { expr: *firing, eval_time: 3m30s }
      - expr: *firing
        eval_time: 5m15s
        exp_samples:
          - { labels: '{alertname="RegencyLeaderChangesOften"}', value: 1 }
      - { expr: *firing, eval_time: 20m }

  # Three changes.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_leader_changes_total{instance="m1"}', values: 1x3 2x3 3x3 4x200 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m }
      - { expr: *firing, eval_time: 15m }

  # One sync in ten takes 200 ms. Commits are slow because of it: one ticket.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_log_sync_seconds_bucket{instance="m1", le="0.05"}', values: 0+90x60 5400+100x100 }
      - { series: 'regency_raft_log_sync_seconds_bucket{instance="m1", le="0.2"}', values: 0+100x60 6000+100x100 }
      - { series: 'regency_raft_log_sync_seconds_bucket{instance="m1", le="0.5"}', values: 0+100x60 6000+100x100 }
      - { series: 'regency_raft_log_sync_seconds_bucket{instance="m1", le="+Inf"}', values: 0+100x60 6000+100x100 }
      - { series: 'regency_raft_commit_seconds_bucket{instance="m1", le="0.2"}', values: 0+90x60 5400+100x100 }
      - { series: 'regency_raft_commit_seconds_bucket{instance="m1", le="0.5"}', values: 0+100x60 6000+100x100 }
      - { series: 'regency_raft_commit_seconds_bucket{instance="m1", le="+Inf"}', values: 0+100x60 6000+100x100 }
    alert_rule_test:
      - alertname: RegencyLogSyncSlow
        eval_time: 5m30s
        exp_alerts:
          - exp_labels: { instance: m1, severity: warning }
            exp_annotations:
              summary: 'slow log sync on m1: 185ms (p99)'
              description: >-
                Find out what else writes to the disk of its data directory, and move it away. If it is the leader,
                move leadership to another master with `regency members transfer-leader`.
              runbook_url: deploy/runbooks/log-sync-slow.md
    promql_expr_test:
      - { expr: *firing, eval_time: 5m }
      - expr: *firing
        eval_time: 5m30s
        exp_samples:
          - { labels: '{alertname="RegencyLogSyncSlow"}', value: 1 }
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RegencyLogSyncSlow"}', value: 1 }
      - { expr: *firing, eval_time: 21m }

  # Commits are slow, but the disks are fast.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_log_sync_seconds_bucket{instance="m1", le="0.05"}', values: 0+100x160 }
      - { series: 'regency_raft_log_sync_seconds_bucket{instance="m1", le="0.2"}', values: 0+100x160 }
      - { series: 'regency_raft_log_sync_seconds_bucket{instance="m1", le="0.5"}', values: 0+100x160 }
      - { series: 'regency_raft_log_sync_seconds_bucket{instance="m1", le="+Inf"}', values: 0+100x160 }
      - { series: 'regency_raft_commit_seconds_bucket{instance="m1", le="0.2"}', values: 0+90x60 5400+100x100 }
      - { series: 'regency_raft_commit_seconds_bucket{instance="m1", le="0.5"}', values: 0+100x60 6000+100x100 }
      - { series: 'regency_raft_commit_seconds_bucket{instance="m1", le="+Inf"}', values: 0+100x60 6000+100x100 }
    alert_rule_test:
      - alertname: RegencyCommitsSlow
        eval_time: 5m30s
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: 'slow commits: 470ms (p99)'
              description: >-
                The disks are fast enough, so check the CPU of the leader and the network between the masters.
              runbook_url: deploy/runbooks/commits-slow.md
    promql_expr_test:
      - { expr: *firing, eval_time: 5m }
      - expr: *firing
        eval_time: 5m30s
        exp_samples:
          - { labels: '{alertname="RegencyCommitsSlow"}', value: 1 }
      - { expr: *firing, eval_time: 21m }

  # One sync and one commit in a thousand are slow.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_log_sync_seconds_bucket{instance="m1", le="0.05"}', values: 0+999x60 }
      - { series: 'regency_raft_log_sync_seconds_bucket{instance="m1", le="0.2"}', values: 0+1000x60 }
      - { series: 'regency_raft_log_sync_seconds_bucket{instance="m1", le="0.5"}', values: 0+1000x60 }
      - { series: 'regency_raft_log_sync_seconds_bucket{instance="m1", le="+Inf"}', values: 0+1000x60 }
      - { series: 'regency_raft_commit_seconds_bucket{instance="m1", le="0.2"}', values: 0+999x60 }
      - { series: 'regency_raft_commit_seconds_bucket{instance="m1", le="+Inf"}', values: 0+1000x60 }
    promql_expr_test:
      - { expr: *firing, eval_time: 10m }

  # A master of another cluster knocks once.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_raft_refused_peers_total{instance="m1", reason="cluster"}', values: 0x3 1x200 }
    alert_rule_test:
      - alertname: RegencyPeerRefused
        eval_time: 2m15s
        exp_alerts:
          - exp_labels: { instance: m1, reason: cluster, severity: warning }
            exp_annotations:
              summary: m1 refuses another master (cluster)
              description: >-
                That master belongs to another cluster, was removed, or has lost its data directory. The log of m1
                names it.
              runbook_url: deploy/runbooks/peer-refused.md
    promql_expr_test:
      - { expr: *firing, eval_time: 1m45s }
      - expr: *firing
        eval_time: 2m15s
        exp_samples:
          - { labels: '{alertname="RegencyPeerRefused"}', value: 1 }
      - { expr: *firing, eval_time: 13m }

  # A burst of overload, then twenty minutes of it.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x240 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x240 }
      - { series: 'regency_master_overloaded{instance="m1"}', values: 0x19 1x19 0x39 1x79 0x80 }
    alert_rule_test:
      - alertname: RegencyOverloaded
        eval_time: 32m
        exp_alerts:
          - exp_labels: { severity: warning, instance: m1 }
            exp_annotations:
              summary: m1 has been overloaded for ten minutes
              description: >-
                Offers and updates are late, and nothing is lost. `regency status` says what waits.
              runbook_url: deploy/runbooks/overloaded.md
    promql_expr_test:
      - { expr: *firing, eval_time: 12m }
      - { expr: *firing, eval_time: 27m }
      - expr: *firing
        eval_time: 32m
        exp_samples:
          - { labels: '{alertname="RegencyOverloaded"}', value: 1 }
      - { expr: *firing, eval_time: 44m }

  # The cluster grows towards the limit of open files, which is then raised.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x160 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x160 }
      - { series: 'regency_master_agent_connections{instance="m1"}', values: 800x39 900x120 }
      - { series: 'regency_master_agent_connections_limit{instance="m1"}', values: 1000x79 9000x80 }
    alert_rule_test:
      - alertname: RegencyOpenFilesLow
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning, instance: m1 }
            exp_annotations:
              summary: agents use 90% of the files that m1 has for them
              description: >-
                Further agents will be refused. Raise `LimitNOFILE` on all masters.
              runbook_url: deploy/runbooks/open-files-low.md
    promql_expr_test:
      - { expr: *firing, eval_time: 14m }
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="RegencyOpenFilesLow"}', value: 1 }
      - { expr: *firing, eval_time: 21m }

  # An agent differed once.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_master_agent_digest_mismatches_total{instance="m1"}', values: 0x3 1x400 }
    alert_rule_test:
      - alertname: RegencyAgentStateMismatch
        eval_time: 2m15s
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: the tasks of an agent differed from the state of the masters
              description: >-
                The state of the agent was adopted, so nothing is to be done. This is a bug: please report it with
                the log of the leader.
              runbook_url: deploy/runbooks/agent-state-mismatch.md
    promql_expr_test:
      - { expr: *firing, eval_time: 1m45s }
      - expr: *firing
        eval_time: 2m15s
        exp_samples:
          - { labels: '{alertname="RegencyAgentStateMismatch"}', value: 1 }
      - { expr: *firing, eval_time: 1h3m }

  # A framework declines everything, and a role waits because of it: one ticket.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_master_frameworks_declining{instance="m1"}', values: 1x90 0x100 }
      - { series: 'regency_master_frameworks_declining{instance="m2"}', values: _x5 }
      - { series: 'regency_role_waiting_seconds{instance="m1", role="web"}', values: 0+15x90 0x100 }
      - { series: 'regency_role_waiting_seconds{instance="m2", role="web"}', values: _x5 }
    alert_rule_test:
      - alertname: RegencyFrameworkDeclinesAll
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: 1 frameworks decline every offer while others wait
              description: >-
                The log of the leader names them. Ask the owner to suppress offers while there is nothing to
                launch, or to decline for longer.
              runbook_url: deploy/runbooks/framework-declines-all.md
    promql_expr_test:
      - { expr: *firing, eval_time: 4m45s }
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="RegencyFrameworkDeclinesAll"}', value: 1 }
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="RegencyFrameworkDeclinesAll"}', value: 1 }
      - { expr: *firing, eval_time: 24m }

  # It accepts something after four minutes.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_master_frameworks_declining{instance="m1"}', values: 1x15 0x100 }
      - { series: 'regency_master_frameworks_declining{instance="m2"}', values: _x5 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m45s }
      - { expr: *firing, eval_time: 6m }

  # A role waits for more than 15 minutes; another one gets an offer after 14.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_role_waiting_seconds{instance="m1", role="web"}', values: 0+15x79 0x100 }
      - { series: 'regency_role_waiting_seconds{instance="m2", role="web"}', values: _x5 }
      - { series: 'regency_role_waiting_seconds{instance="m1", role="batch"}', values: 0+15x56 0x100 }
      - { series: 'regency_role_waiting_seconds{instance="m2", role="batch"}', values: _x5 }
    alert_rule_test:
      - alertname: RegencyRoleWaits
        eval_time: 16m15s
        exp_alerts:
          - exp_labels: { role: web, severity: warning }
            exp_annotations:
              summary: role web has waited 16m 15s for an offer
              description: >-
                `regency explain role` says what stops it: usually its quota, or a cluster without free resources.
              runbook_url: deploy/runbooks/role-waits.md
    promql_expr_test:
      - { expr: *firing, eval_time: 16m }
      - expr: *firing
        eval_time: 16m15s
        exp_samples:
          - { labels: '{alertname="RegencyRoleWaits"}', value: 1 }
      - { expr: *firing, eval_time: 21m }

  # A framework leaves 48 of 64 MiB unread, then reads on.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_master_framework_stream_limit_bytes{instance="m1"}', values: 67108864x200 }
      - { series: 'regency_master_framework_stream_limit_bytes{instance="m2"}', values: 67108864x200 }
      - { series: 'regency_master_framework_stream_limit_bytes{instance="m3"}', values: 67108864x200 }
      - { series: 'regency_master_framework_stream_bytes_max{instance="m1"}', values: 0x3 50331648x7 0x100 }
      - { series: 'regency_master_framework_stream_bytes_max{instance="m2"}', values: 0x200 }
      - { series: 'regency_master_framework_stream_bytes_max{instance="m3"}', values: 0x200 }
    alert_rule_test:
      - alertname: RegencyFrameworkReadsSlowly
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: 'a framework does not read its events: 75% of its buffer are used'
              description: >-
                When the buffer is full, the master closes the stream. Check whether the scheduler hangs or is
                overloaded, and restart it.
              runbook_url: deploy/runbooks/framework-reads-slowly.md
    promql_expr_test:
      - { expr: *firing, eval_time: 1m45s }
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="RegencyFrameworkReadsSlowly"}', value: 1 }
      - { expr: *firing, eval_time: 3m15s }

  # It leaves 32 MiB unread, half of what it may.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_master_framework_stream_limit_bytes{instance="m1"}', values: 67108864x200 }
      - { series: 'regency_master_framework_stream_limit_bytes{instance="m2"}', values: 67108864x200 }
      - { series: 'regency_master_framework_stream_limit_bytes{instance="m3"}', values: 67108864x200 }
      - { series: 'regency_master_framework_stream_bytes_max{instance="m1"}', values: 33554432x100 }
      - { series: 'regency_master_framework_stream_bytes_max{instance="m2"}', values: 0x200 }
      - { series: 'regency_master_framework_stream_bytes_max{instance="m3"}', values: 0x200 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m }

  # It reads nothing, and its stream is closed: one ticket, which ends by itself.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_master_framework_stream_limit_bytes{instance="m1"}', values: 67108864x200 }
      - { series: 'regency_master_framework_stream_limit_bytes{instance="m2"}', values: 67108864x200 }
      - { series: 'regency_master_framework_stream_limit_bytes{instance="m3"}', values: 67108864x200 }
      - { series: 'regency_master_framework_stream_bytes_max{instance="m1"}', values: 0x3 50331648x4 0x100 }
      - { series: 'regency_master_framework_stream_bytes_max{instance="m2"}', values: 0x200 }
      - { series: 'regency_master_framework_stream_bytes_max{instance="m3"}', values: 0x200 }
      - { series: 'regency_master_framework_streams_too_slow_total{instance="m1"}', values: 0x6 1x100 }
      - { series: 'regency_master_framework_streams_too_slow_total{instance="m2"}', values: 0x200 }
      - { series: 'regency_master_framework_streams_too_slow_total{instance="m3"}', values: 0x200 }
    alert_rule_test:
      - alertname: RegencyFrameworkTooSlow
        eval_time: 2m45s
        exp_alerts:
          - exp_labels: { instance: m1, severity: warning }
            exp_annotations:
              summary: a framework did not read its events, and its stream was closed
              description: >-
                The log of m1 names it. It gets its events again when it subscribes again; if it does not, restart
                its scheduler.
              runbook_url: deploy/runbooks/framework-too-slow.md
    promql_expr_test:
      - { expr: *firing, eval_time: 2m30s }
      - expr: *firing
        eval_time: 2m45s
        exp_samples:
          - { labels: '{alertname="RegencyFrameworkTooSlow"}', value: 1 }
      - { expr: *firing, eval_time: 13m }

  # A status update waits for its framework for more than ten minutes.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_cluster_update_age_max_seconds{instance="m1"}', values: 0+15x59 0x100 }
      - { series: 'regency_cluster_update_age_max_seconds{instance="m2"}', values: 0+15x59 0x100 }
      - { series: 'regency_cluster_update_age_max_seconds{instance="m3"}', values: 0+15x59 0x100 }
    alert_rule_test:
      - alertname: RegencyUpdatesUnacknowledged
        eval_time: 11m15s
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: a framework has not acknowledged a status update for 11m 15s
              description: >-
                `regency status` shows whether a framework is disconnected. Restart its scheduler, or tear the
                framework down if it is not used any more.
              runbook_url: deploy/runbooks/updates-unacknowledged.md
    promql_expr_test:
      - { expr: *firing, eval_time: 11m }
      - expr: *firing
        eval_time: 11m15s
        exp_samples:
          - { labels: '{alertname="RegencyUpdatesUnacknowledged"}', value: 1 }
      - { expr: *firing, eval_time: 16m }

  # It is acknowledged after ten minutes.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x1000 }
      - { series: 'up{job="regency-master", instance="m3"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x1000 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x1000 }
      - { series: 'regency_raft_is_leader{instance="m3"}', values: 0x1000 }
      - { series: 'regency_cluster_update_age_max_seconds{instance="m1"}', values: 0+15x40 0x100 }
      - { series: 'regency_cluster_update_age_max_seconds{instance="m2"}', values: 0+15x40 0x100 }
      - { series: 'regency_cluster_update_age_max_seconds{instance="m3"}', values: 0+15x40 0x100 }
    promql_expr_test:
      - { expr: *firing, eval_time: 10m }
      - { expr: *firing, eval_time: 12m }
