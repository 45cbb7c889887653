# Tests of the alert rules about services: promtool test rules grafana/*_test.yml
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
      - { series: 'regency_master_problem{instance="m1", problem="service-down", subject="/shop/web"}', values: _x5 1x14 stale }
      - { series: 'regency_master_problem{instance="m1", problem="service-down", subject="others"}', values: _x5 1x14 stale }
      - { series: 'regency_master_problem{instance="m1", problem="service-failing", subject="/shop/cart"}', values: _x5 1x14 stale }
      - { series: 'regency_master_problem{instance="m1", problem="deployment-stalled", subject="5ed4c0c5"}', values: _x11 1x8 stale }
      - { series: 'regency_master_problem{instance="m1", problem="service-held", subject="/db"}', values: _x5 1x14 stale }
      - { series: 'regency_master_problem{instance="m1", problem="service-orphans", subject="/db"}', values: _x5 1x14 stale }
      - { series: 'regency_master_problem{instance="m1", problem="volume-lost", subject="/db"}', values: _x5 1x14 stale }
      - { series: 'regency_master_problem{instance="m1", problem="service-set-aside", subject="/old"}', values: _x5 1x14 stale }
      - { series: 'regency_cluster_documents_used_ratio', values: 0.85x4 0.9x14 0.8x20 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 4m }
      - { expr: ALERTS, eval_time: 20m }
    alert_rule_test:
      - { alertname: RegencyServiceDown, eval_time: 14m }
      - alertname: RegencyServiceDown
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning, subject: /shop/web }
            exp_annotations:
              summary: app /shop/web has no instance that serves
              description: >-
                `regency service status APP` says why instances are not launched, or how they failed.
              runbook_url: deploy/runbooks/service-down.md
          - exp_labels: { severity: warning, subject: others }
            exp_annotations:
              summary: further apps have no instance that serves
              description: >-
                `regency service status APP` says why instances are not launched, or how they failed.
              runbook_url: deploy/runbooks/service-down.md
      - { alertname: RegencyServiceFailing, eval_time: 5m45s }
      - alertname: RegencyServiceFailing
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning, subject: /shop/cart }
            exp_annotations:
              summary: instances of app /shop/cart fail repeatedly
              description: >-
                `regency service status APP` lists the last failures, and `regency service logs APP` shows the output.
              runbook_url: deploy/runbooks/service-failing.md
      - { alertname: RegencyDeploymentStalled, eval_time: 11m }
      - alertname: RegencyDeploymentStalled
        eval_time: 13m
        exp_alerts:
          - exp_labels: { severity: warning, subject: 5ed4c0c5 }
            exp_annotations:
              summary: deployment 5ed4c0c5 has been running for over an hour
              description: >-
                Its new instances do not start or do not become healthy. Correct the app, or undo the deployment.
              runbook_url: deploy/runbooks/deployment-stalled.md
      - { alertname: RegencyDocumentsFillUp, eval_time: 9m }
      - alertname: RegencyDocumentsFillUp
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: the store of app definitions is 90% full
              description: >-
                Changes of apps are refused at 94 %. Delete apps that are not needed.
              runbook_url: deploy/runbooks/documents-fill-up.md
      - { alertname: RegencyServiceHeld, eval_time: 9m }
      - alertname: RegencyServiceHeld
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, subject: /db }
            exp_annotations:
              summary: app /db is held
              description: The agents contradict the restored backup, so the app is left as it is.
              runbook_url: deploy/runbooks/service-held.md
      - { alertname: RegencyServiceOrphans, eval_time: 9m }
      - alertname: RegencyServiceOrphans
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, subject: /db }
            exp_annotations:
              summary: instances or volumes of /db have no app
              description: They are left alone, and instances that end are not replaced.
              runbook_url: deploy/runbooks/service-orphans.md
      - { alertname: RegencyVolumeLost, eval_time: 9m }
      - alertname: RegencyVolumeLost
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, subject: /db }
            exp_annotations:
              summary: app /db may run without its data
              description: A volume has disappeared, or the record of the one that was used last.
              runbook_url: deploy/runbooks/volume-lost.md
      - { alertname: RegencyServiceSetAside, eval_time: 9m }
      - alertname: RegencyServiceSetAside
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, subject: /old }
            exp_annotations:
              summary: the leader cannot manage /old
              description: >-
                Other apps are not affected. This is a bug: report it with the log of the leader.
              runbook_url: deploy/runbooks/service-set-aside.md

  # An app is down because it fails: the second ticket does not end the first.
  - interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x12 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x12 }
      - { series: 'regency_master_problem{instance="m1", problem="service-down", subject="/web"}', values: 1x12 }
      - { series: 'regency_master_problem{instance="m1", problem="service-failing", subject="/web"}', values: 1x12 }
    promql_expr_test:
      - expr: &firing 'count by (alertname, subject, instance, node) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="RegencyServiceFailing", subject="/web"}', value: 1 }
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RegencyServiceDown", subject="/web"}', value: 1 }
          - { labels: '{alertname="RegencyServiceFailing", subject="/web"}', value: 1 }

  # The leader is killed after 5 minutes, and the next one hands over after 11. Each successor names the app 30 s
  # later. The alert neither waits again nor ends in between.
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x19 0x3 1x40 }
      - { series: 'up{job="regency-master", instance="m2"}', values: 1x64 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x19 stale _x3 0x19 1x20 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x20 1x22 0x20 }
      - { series: 'regency_master_problem{instance="m1", problem="service-down", subject="/web"}', values: 1x19 stale _x25 1x9 stale }
      - { series: 'regency_master_problem{instance="m2", problem="service-down", subject="/web"}', values: _x22 1x21 stale }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RegencyServiceDown", subject="/web"}', value: 1 }
      - expr: *firing
        eval_time: 11m15s
        exp_samples:
          - { labels: '{alertname="RegencyServiceDown", subject="/web"}', value: 1 }
      - expr: *firing
        eval_time: 13m45s
        exp_samples:
          - { labels: '{alertname="RegencyServiceDown", subject="/web"}', value: 1 }
      - { expr: *firing, eval_time: 14m }

  - name: an app lacks instances
    interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x70 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x70 }
      - { series: 'regency_master_problem{instance="m1", problem="service-degraded", subject="a"}', values: 1x70 }
    alert_rule_test:
      - { alertname: RegencyServiceDegraded, eval_time: 29m }
      - alertname: RegencyServiceDegraded
        eval_time: 32m
        exp_alerts:
          - exp_labels: { severity: warning, subject: a }
            exp_annotations:
              summary: app a lacks serving instances
              description: The others carry its load.
              runbook_url: deploy/runbooks/service-degraded.md

  - name: a run finds no room
    interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x70 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x70 }
      - { series: 'regency_master_problem{instance="m1", problem="job-waiting", subject="a"}', values: 1x70 }
    alert_rule_test:
      - { alertname: RegencyJobWaiting, eval_time: 29m }
      - alertname: RegencyJobWaiting
        eval_time: 32m
        exp_alerts:
          - exp_labels: { severity: warning, subject: a }
            exp_annotations:
              summary: a run of job a finds no room
              description: It has been waiting for resources for over an hour.
              runbook_url: deploy/runbooks/job-waiting.md

  - name: a gentle drain waits for tasks
    interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x70 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x70 }
      - { series: 'regency_master_problem{instance="m1", problem="drain-unfinished", subject="a"}', values: 1x70 }
    alert_rule_test:
      - { alertname: RegencyDrainUnfinished, eval_time: 59m }
      - alertname: RegencyDrainUnfinished
        eval_time: 62m
        exp_alerts:
          - exp_labels: { severity: warning, subject: a }
            exp_annotations:
              summary: the gentle drain of agent a does not end
              description: It has been waiting for tasks for an hour.
              runbook_url: deploy/runbooks/drain-unfinished.md
