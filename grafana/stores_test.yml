# Tests of the alert rules about stores: promtool test rules grafana/*_test.yml
rule_files:
  - alerts.yml
evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x20 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x20 }
      - series: 'regency_master_problem{instance="m1", problem="history-pruned", subject="jobs"}'
        values: _x5 1x9 stale
      - series: 'regency_master_problem{instance="m1", problem="secret-store-fills-up", subject="cluster"}'
        values: _x5 1x9 stale
      - series: 'regency_master_problem{instance="m1", problem="document-unreadable", subject="tokens/1"}'
        values: _x5 1x9 stale
      - series: 'regency_master_problem{instance="m1", problem="backup-old", subject="cluster"}'
        values: _x5 1x9 stale
    alert_rule_test:
      - { alertname: RegencyBackupOld, eval_time: 9m }
      - alertname: RegencyBackupOld
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, subject: cluster }
            exp_annotations:
              summary: The cluster has no recent backup
              description: None was stored within --backup-age-max. See `journalctl -u regency-backup`.
              runbook_url: deploy/runbooks/backup-old.md
      - { alertname: RegencyBackupOld, eval_time: 19m }
      - { alertname: RegencyHistoryPruned, eval_time: 9m }
      - alertname: RegencyHistoryPruned
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, subject: jobs }
            exp_annotations:
              summary: The store of jobs loses history for lack of room
              description: Old versions or runs of its largest users were removed. `regency store list` names them.
              runbook_url: deploy/runbooks/history-pruned.md
      - { alertname: RegencyHistoryPruned, eval_time: 19m }
      - { alertname: RegencySecretStoreFillsUp, eval_time: 9m }
      - alertname: RegencySecretStoreFillsUp
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, subject: cluster }
            exp_annotations:
              summary: The store of secrets is almost full
              description: New secrets will be refused. `regency store list` names its largest users.
              runbook_url: deploy/runbooks/secret-store-fills-up.md
      - { alertname: RegencySecretStoreFillsUp, eval_time: 19m }
      - { alertname: RegencyDocumentUnreadable, eval_time: 9m }
      - alertname: RegencyDocumentUnreadable
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, subject: tokens/1 }
            exp_annotations:
              summary: The leader cannot read tokens/1
              description: Other documents are not affected. `regency status` gives the cause.
              runbook_url: deploy/runbooks/document-unreadable.md
      - { alertname: RegencyDocumentUnreadable, eval_time: 19m }
