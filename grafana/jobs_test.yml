# Tests of the alert rules about jobs: promtool test rules grafana/*_test.yml
#
# Each alert is silent at first, then fires, and ends with its cause.
rule_files:
  - alerts.yml
evaluation_interval: 15s

tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x40 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x40 }
      - series: 'regency_master_problem{instance="m1", problem="job-failed", subject="report"}'
        values: _x5 1x14 stale
      - series: 'regency_master_problem{instance="m1", problem="job-failed", subject="others"}'
        values: _x5 1x14 stale
      - series: 'regency_master_problem{instance="m1", problem="job-missed", subject="nightly"}'
        values: _x5 1x14 stale
      - series: 'regency_master_problem{instance="m1", problem="job-missed", subject="others"}'
        values: _x5 1x14 stale
      - series: 'regency_master_problem{instance="m1", problem="job-blocked", subject="extract"}'
        values: _x5 1x14 stale
      - series: 'regency_master_problem{instance="m1", problem="job-blocked", subject="others"}'
        values: _x5 1x14 stale
      - series: 'regency_master_problem{instance="m1", problem="job-set-aside", subject="old"}'
        values: _x5 1x14 stale
      - series: 'regency_master_problem{instance="m1", problem="job-set-aside", subject="others"}'
        values: _x5 1x14 stale
      - { series: 'regency_cluster_job_store_used_ratio', values: 0.85x4 0.9x14 0.8x20 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 4m }
      - { expr: ALERTS, eval_time: 20m }
    alert_rule_test:
      - { alertname: RegencyJobFailed, eval_time: 5m45s }
      - alertname: RegencyJobFailed
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, subject: report }
            exp_annotations:
              summary: the last run of job report failed
              description: >-
                `regency job status ID` names the run and the reason, and `regency job retry ID RUN` repeats it.
              runbook_url: deploy/runbooks/job-failed.md
          - exp_labels: { severity: warning, subject: others }
            exp_annotations:
              summary: the last runs of further jobs failed
              description: >-
                `regency job status ID` names the run and the reason, and `regency job retry ID RUN` repeats it.
              runbook_url: deploy/runbooks/job-failed.md
      - { alertname: RegencyJobMissed, eval_time: 5m45s }
      - alertname: RegencyJobMissed
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, subject: nightly }
            exp_annotations:
              summary: job nightly missed a due time
              description: >-
                `regency job status ID` names the due time, and says why it started no run.
              runbook_url: deploy/runbooks/job-missed.md
          - exp_labels: { severity: warning, subject: others }
            exp_annotations:
              summary: further jobs missed a due time
              description: >-
                `regency job status ID` names the due time, and says why it started no run.
              runbook_url: deploy/runbooks/job-missed.md
      - { alertname: RegencyJobBlocked, eval_time: 14m45s }
      - alertname: RegencyJobBlocked
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, subject: extract }
            exp_annotations:
              summary: a run of job extract is blocked
              description: >-
                It waits for an operator. `regency job status ID` gives the reason and what to do.
              runbook_url: deploy/runbooks/job-blocked.md
          - exp_labels: { severity: warning, subject: others }
            exp_annotations:
              summary: runs of further jobs are blocked
              description: >-
                It waits for an operator. `regency job status ID` gives the reason and what to do.
              runbook_url: deploy/runbooks/job-blocked.md
      - { alertname: RegencyJobSetAside, eval_time: 9m45s }
      - alertname: RegencyJobSetAside
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, subject: old }
            exp_annotations:
              summary: the leader cannot manage job old
              description: >-
                Its runs do not advance. This is a bug: report it with the log of the leader.
              runbook_url: deploy/runbooks/job-set-aside.md
          - exp_labels: { severity: warning, subject: others }
            exp_annotations:
              summary: the leader cannot manage further jobs
              description: >-
                Its runs do not advance. This is a bug: report it with the log of the leader.
              runbook_url: deploy/runbooks/job-set-aside.md
      - { alertname: RegencyJobStoreFillsUp, eval_time: 9m45s }
      - alertname: RegencyJobStoreFillsUp
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: the job store is 90% full
              description: >-
                Submissions are refused at 94 %, and due times are missed at 97 %. Stop runs that are not needed.
              runbook_url: deploy/runbooks/job-store-fills-up.md

  # A page ends no ticket about jobs.
  - interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x15 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x15 }
      - { series: 'regency_raft_state_differs{instance="m1"}', values: 0x11 1x3 }
      - { series: 'regency_master_problem{instance="m1", problem="job-failed", subject="a"}', values: 1x15 }
      - { series: 'regency_master_problem{instance="m1", problem="job-missed", subject="a"}', values: 1x15 }
      - { series: 'regency_master_problem{instance="m1", problem="job-blocked", subject="a"}', values: 1x15 }
      - { series: 'regency_master_problem{instance="m1", problem="job-set-aside", subject="a"}', values: 1x15 }
      - { series: 'regency_cluster_job_store_used_ratio', values: 0.9x15 }
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing", alertname=~"RegencyJob.*"})
        eval_time: 11m
        exp_samples:
          - { labels: '{}', value: 5 }
      - expr: count by (severity) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples:
          - { labels: '{severity="critical"}', value: 1 }
          - { labels: '{severity="warning"}', value: 5 }
