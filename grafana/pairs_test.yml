# Tests that a page holds back only what it explains, that no alert ends before its cause, and that clusters stay apart.
rule_files:
  - alerts.yml
evaluation_interval: 15s

tests:
  - name: a dead master pages, and the tickets of it and of a job go on; a job that fails later gets one too
    interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x100 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 0x100 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x100 }
      - { series: 'regency_autopilot_failure_tolerance{instance="m1"}', values: 0x100 }
      - { series: 'regency_autopilot_member_healthy{node="1"}', values: 1x100 }
      - { series: 'regency_autopilot_member_healthy{node="2"}', values: 0x100 }
      - { series: 'regency_master_problem_role{problem="job-failed", subject="dump", role="db"}', values: 1x100 }
      - { series: 'regency_master_problem_role{problem="job-failed", subject="bill", role="shop"}', values: _x70 1x30 }
    promql_expr_test:
      - expr: &firing 'count by (alertname, cluster, role) (ALERTS{alertstate="firing"})'
        eval_time: 22m
        exp_samples:
          - { labels: '{alertname="RegencyNoFailureTolerated"}', value: 1 }
          - { labels: '{alertname="RegencyMasterDown"}', value: 1 }
          - { labels: '{alertname="RegencyJobFailed", role="db"}', value: 1 }
          - { labels: '{alertname="RegencyJobFailed", role="shop"}', value: 1 }

  - name: a ticket outlasts an outage, and ends when a leader no longer lists its problem
    interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x11 0x39 1x20 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x11 stale _x39 1x20 }
      - { series: 'regency_master_problem_role{problem="job-failed", subject="dump", role="db"}', values: 1x11 stale }
    promql_expr_test:
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="RegencyNoMasterAnswers"}', value: 1 }
          - { labels: '{alertname="RegencyJobFailed", role="db"}', value: 1 }
      # The first answer of the leader is no evidence yet.
      - expr: count by (role) (ALERTS{alertname="RegencyJobFailed", alertstate="firing"})
        eval_time: 13m30s
        exp_samples: [{ labels: '{role="db"}', value: 1 }]
      - { expr: *firing, eval_time: 16m }

  - name: neither the failures of 20 other jobs nor something worse ends a ticket
    interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x40 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x40 }
      - { series: 'regency_master_problem_role{problem="job-failed", subject="z", role="db"}', values: 1x20 stale }
      - { series: 'regency_workload_problem{problem="job-failed", subject="z", role="db"}', values: 1x40 }
      - { series: 'regency_workload_problem{problem="service-degraded", subject="/a", role="shop"}', values: 1x32 stale }
      - { series: 'regency_workload_problem{problem="service-down", subject="/a", role="shop"}', values: _x33 1x7 }
    promql_expr_test:
      - expr: *firing
        eval_time: 38m
        exp_samples:
          - { labels: '{alertname="RegencyJobFailed", role="db"}', value: 1 }
          - { labels: '{alertname="RegencyServiceDegraded", role="shop"}', value: 1 }

  - name: an app that keeps failing and is down keeps both tickets, also while it serves for a moment
    interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x60 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x60 }
      - { series: 'regency_master_problem{problem="service-down", subject="/web"}', values: 1x44 stale }
      - { series: 'regency_master_problem_role{problem="job-stalled", subject="dump", role="db"}', values: 1x60 }
      - { series: 'regency_master_problem_role{problem="service-failing", subject="/web", role="shop"}', values: 1x60 }
      - { series: 'regency_master_problem_role{problem="service-down", subject="/web", role="shop"}', values: 1x44 stale }
    promql_expr_test:
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="RegencyJobStalled", role="db"}', value: 1 }
          - { labels: '{alertname="RegencyServiceFailing", role="shop"}', value: 1 }
          - { labels: '{alertname="RegencyServiceDown", role="shop"}', value: 1 }

  - name: two clusters page nobody, and then only the one that dies
    interval: 15s
    input_series:
      - { series: 'up{job="regency-master", cluster="east", instance="e"}', values: 1x30 }
      - { series: 'up{job="regency-master", cluster="west", instance="w"}', values: 1x11 0x20 }
      - { series: 'regency_raft_is_leader{cluster="east", instance="e"}', values: 1x30 }
      - { series: 'regency_raft_is_leader{cluster="west", instance="w"}', values: 1x11 stale }
      - { series: 'regency_raft_last_log_index{cluster="east", instance="e"}', values: 900000x30 }
      - { series: 'regency_raft_applied_index{cluster="west", instance="w"}', values: 5x11 stale }
      - { series: 'regency_raft_disk_low{cluster="east", instance="e"}', values: 0x15 1x15 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 2m30s }
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="RegencyNoMasterAnswers", cluster="west"}', value: 1 }
          - { labels: '{alertname="RegencyDiskLow", cluster="east"}', value: 1 }

  - name: agents that were taken out of use page nobody
    interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x30 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x30 }
      - { series: 'regency_cluster_agents{state="active"}', values: 5x30 }
      - { series: 'regency_cluster_agents{state="unreachable"}', values: 2x11 4x20 }
      - { series: regency_cluster_agents_unreachable_out_of_use, values: 2x30 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 2m30s }
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="RegencyManyAgentsUnreachable"}', value: 1 }

  - name: an agent that was scraped before has a ticket, unless it is unreachable
    interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x110 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x110 }
      - { series: 'regency_cluster_agents{state="unreachable"}', values: 1x110 }
      - { series: 'up{job="regency-agent", instance="never"}', values: 0x110 }
      - { series: 'up{job="regency-agent", instance="dead"}', values: 1x3 0x110 }
      - { series: 'up{job="regency-agent", instance="blocked"}', values: 1x49 0x49 1x10 }
    alert_rule_test:
      - { alertname: RegencyAgentsNotScraped, eval_time: 12m }
      - alertname: RegencyAgentsNotScraped
        eval_time: 24m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: Prometheus no longer reaches 1 agents that the masters reach
              description: >-
                Their disks, Docker and discovery raise no alerts. The targets page of Prometheus shows the error.
              runbook_url: deploy/runbooks/agents-not-scraped.md
      - { alertname: RegencyAgentsNotScraped, eval_time: 26m }

  - name: outages of 15 s every ten minutes burn the budget; an app is available while an instance serves
    interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x340 }
      - { series: 'regency_raft_newest_entry_age_seconds{instance="m1"}', values: 1x340 }
      - series: regency_raft_is_leader{instance="m1"}
        values: 1x38 0 1x38 0 1x38 0 1x38 0 1x38 0 1x38 0 1x100
      - { series: 'regency_app_instances{app="/web", role="shop", state="wanted"}', values: 2x340 }
      - { series: 'regency_app_instances{app="/web", role="shop", state="serving"}', values: 0x239 1x100 }
    promql_expr_test:
      - expr: *firing
        eval_time: 65m
        exp_samples:
          - { labels: '{alertname="RegencyWritesBudgetBurns"}', value: 1 }
      - { expr: *firing, eval_time: 80m }
      - expr: round(regency:app:availability_1h, 0.25)
        eval_time: 75m
        exp_samples:
          - { labels: '{app="/web", role="shop"}', value: 0.25 }

  - name: neither a failed scrape nor a hold after a restore ends a ticket
    interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x20 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x20 }
      - { series: 'up{job="regency-agent", instance="a"}', values: 1x9 0 1x9 }
      - { series: 'regency_agent_faults{instance="a", fault="disk-read-only"}', values: 1x9 stale 1x9 }
      - { series: 'regency_master_problem{problem="job-failed", subject="others"}', values: 1x20 }
      - { series: 'regency_workload_problem{problem="job-failed", subject="z", role="db"}', values: 1x5 stale }
      - { series: 'regency_workload_problem{problem="service-failing", subject="/a", role="shop"}', values: 1x8 stale }
      - { series: 'regency_workload_problem{problem="service-held", subject="/a", role="shop"}', values: _x9 1x9 }
    promql_expr_test:
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="RegencyAgentDiskFault"}', value: 1 }
          - { labels: '{alertname="RegencyJobFailed"}', value: 1 }
          - { labels: '{alertname="RegencyJobFailed", role="db"}', value: 1 }
          - { labels: '{alertname="RegencyServiceFailing", role="shop"}', value: 1 }

  - name: a short life before the crash loop is known ends no outage, and five minutes do
    interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x30 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x30 }
      - { series: 'regency_workload_problem{problem="service-down", subject="/a", role="shop"}', values: 1x11 stale }
      - { series: 'regency_app_instance_ends_total{app="/a", role="shop", cause="failed"}', values: 1x6 2x23 }
    promql_expr_test:
      - expr: *firing
        eval_time: 14m
        exp_samples: [{ labels: '{alertname="RegencyServiceDown", role="shop"}', value: 1 }]
      - { expr: *firing, eval_time: 18m }
