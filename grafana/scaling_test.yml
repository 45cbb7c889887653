# Tests of the alert rules about scaling: promtool test rules grafana/*_test.yml
rule_files:
  - alerts.yml
evaluation_interval: 15s

tests:
  # Each problem raises its alert once it has lasted, and the alerts end with the problems.
  - interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x30 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x30 }
      - series: 'regency_master_problem{instance="m1", problem="scaling-at-maximum", subject="web"}'
        values: _x5 1x19 stale
      - series: 'regency_master_problem{instance="m1", problem="load-unknown", subject="web"}'
        values: _x5 1x19 stale
      - series: 'regency_master_problem{instance="m1", problem="machines-missing", subject="web"}'
        values: _x5 1x19 stale
      - series: 'regency_master_problem{instance="m1", problem="machine-program-fails", subject="cluster"}'
        values: _x5 1x19 stale
      - series: 'regency_master_problem{instance="m1", problem="machine-orphans", subject="a"}'
        values: _x5 1x19 stale
      - series: 'regency_master_problem{instance="m1", problem="job-orphans", subject="a"}'
        values: _x5 1x19 stale
      - series: 'regency_master_problem{instance="m1", problem="restore-waits", subject="a"}'
        values: _x5 1x19 stale
    promql_expr_test:
      - { expr: ALERTS, eval_time: 27m }
    alert_rule_test:
      - { alertname: RegencyScalingAtMaximum, eval_time: 19m }
      - alertname: RegencyScalingAtMaximum
        eval_time: 21m
        exp_alerts:
          - exp_labels: { severity: warning, subject: web }
            exp_annotations:
              summary: web needs more than its maximum
              description: >-
                Its load or the waiting work needs more. Raise the maximum, or find the cause of the load.
              runbook_url: deploy/runbooks/scaling-at-maximum.md
      - { alertname: RegencyLoadUnknown, eval_time: 9m }
      - alertname: RegencyLoadUnknown
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, subject: web }
            exp_annotations:
              summary: the load of web is unknown
              description: >-
                The app does not shrink, and may not grow. `regency status` gives the cause.
              runbook_url: deploy/runbooks/load-unknown.md
      - { alertname: RegencyMachinesMissing, eval_time: 5m }
      - alertname: RegencyMachinesMissing
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, subject: web }
            exp_annotations:
              summary: machines of web do not come as its template says
              description: >-
                A machine got no agent in time, or a smaller one. `regency agents group list` gives the cause.
              runbook_url: deploy/runbooks/machines-missing.md
      - { alertname: RegencyMachineProgramFails, eval_time: 9m }
      - alertname: RegencyMachineProgramFails
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, subject: cluster }
            exp_annotations:
              summary: the machine program of the cluster fails
              description: >-
                Agent groups do not shrink, and may not grow. `regency agents group list` shows its error.
              runbook_url: deploy/runbooks/machine-program-fails.md
      - { alertname: RegencyMachineOrphans, eval_time: 9m }
      - alertname: RegencyMachineOrphans
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, subject: a }
            exp_annotations:
              summary: machine a belongs to no agent group
              description: It may have data, and is never destroyed automatically.
              runbook_url: deploy/runbooks/machine-orphans.md
      - { alertname: RegencyJobOrphans, eval_time: 9m }
      - alertname: RegencyJobOrphans
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, subject: a }
            exp_annotations:
              summary: job a has tasks that the restored backup lacks
              description: They are left alone, and runs that must not overlap with them do not start.
              runbook_url: deploy/runbooks/job-orphans.md
      - { alertname: RegencyRestoreWaits, eval_time: 9m }
      - alertname: RegencyRestoreWaits
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, subject: a }
            exp_annotations:
              summary: a waits since a restore
              description: No agent has attached, or a drain or maintenance of the backup is held.
              runbook_url: deploy/runbooks/restore-waits.md
