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
      - { series: 'regency_cluster_services{state="suspended"}', values: 5x40 }
      # A master that does not lead.
      - { series: 'regency_master_services_set_aside{instance="m2"}', values: NaN+0x40 }
      - { series: 'regency_cluster_services{state="down"}', values: 0x4 2x14 0x20 }
      - { series: 'regency_cluster_deployment_oldest_seconds', values: 3000+60x19 0x20 }
      - { series: 'regency_cluster_documents_used_ratio', values: 0.85x4 0.9x14 0.8x20 }
      - { series: 'regency_master_services_set_aside', values: 0x4 2x14 0x20 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 4m }
      - { expr: ALERTS, eval_time: 21m }
    alert_rule_test:
      - { alertname: RegencyServiceDown, eval_time: 14m }
      - alertname: RegencyServiceDown
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: 2 apps have no instance that serves
              description: >-
                /v2/queue says why instances are not launched, and `lastTaskFailure` of an app why they fail.
              runbook_url: deploy/runbooks/service-down.md
      - { alertname: RegencyDeploymentStalled, eval_time: 11m }
      - alertname: RegencyDeploymentStalled
        eval_time: 13m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: a deployment has been running for 1h 3m 0s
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
      - { alertname: RegencyServiceSetAside, eval_time: 9m }
      - alertname: RegencyServiceSetAside
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: the leader cannot manage 2 apps or documents
              description: >-
                /v2/info?embed=setAside of the leader names them. This is a bug: report it with the log of the leader.
              runbook_url: deploy/runbooks/service-set-aside.md
