# Tests of the alert rules about certificates and access: promtool test rules grafana/*_test.yml
#
# Each alert is silent at first, then fires alone, and ends with its cause. Time begins at 0.
rule_files:
  - alerts.yml
evaluation_interval: 15s

tests:
  # Two certificates end after 14 days and 10 minutes, and are renewed. An agent has no TLS.
  - interval: 1m
    input_series:
      - &up { series: 'up{job="regency-master", instance="m1"}', values: 1x60 }
      - &leads { series: 'regency_raft_is_leader{instance="m1"}', values: 1x60 }
      - { series: 'regency_tls_expiry_timestamp_seconds{instance="m1", certificate="own"}', values: 1210200x29 9000000x30 }
      - { series: 'regency_tls_expiry_timestamp_seconds{instance="a1", certificate="own"}', values: 1210200x29 9000000x30 }
      - { series: 'regency_tls_expiry_timestamp_seconds{instance="m1", certificate="ca"}', values: 9000000x60 }
      - { series: 'regency_tls_expiry_timestamp_seconds{instance="a2", certificate="own"}', values: 0x60 }
    alert_rule_test:
      - { alertname: RegencyCertificateExpires, eval_time: 14m }
      - alertname: RegencyCertificateExpires
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, certificate: own }
            exp_annotations:
              summary: the certificate (own) of a1, m1 expires in 13d 23h 50m 0s
              description: >-
                Make new ones with `regency tls cert --renew` and copy them over the old files; no restart is needed.
              runbook_url: deploy/runbooks/certificate-expires.md
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: [{ labels: '{}', value: 1 }] }
      - { expr: ALERTS, eval_time: 31m }

  # Five that were made together are one ticket.
  - interval: 1m
    input_series:
      - *up
      - *leads
      - { series: 'regency_tls_expiry_timestamp_seconds{instance="a1", certificate="own"}', values: 86764x9 }
      - { series: 'regency_tls_expiry_timestamp_seconds{instance="a2", certificate="own"}', values: 86763x9 }
      - { series: 'regency_tls_expiry_timestamp_seconds{instance="a3", certificate="own"}', values: 86762x9 }
      - { series: 'regency_tls_expiry_timestamp_seconds{instance="a4", certificate="own"}', values: 86761x9 }
      - { series: 'regency_tls_expiry_timestamp_seconds{instance="a5", certificate="own"}', values: 86760x9 }
    alert_rule_test:
      - alertname: RegencyCertificateExpires
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, certificate: own }
            exp_annotations:
              summary: the certificate (own) of a3, a4, a5 and 2 more expires in 1d 0h 0m 0s
              description: >-
                Make new ones with `regency tls cert --renew` and copy them over the old files; no restart is needed.
              runbook_url: deploy/runbooks/certificate-expires.md

  # Two expire after 10 minutes. One of the agents cannot be scraped any more until it has a new one.
  - interval: 1m
    input_series:
      - *up
      - *leads
      - { series: 'regency_tls_expiry_timestamp_seconds{instance="a1", certificate="own"}', values: 600x9 stale _x19 9000000x30 }
      - { series: 'regency_tls_expiry_timestamp_seconds{instance="a2", certificate="own"}', values: 600x29 9000000x30 }
      - { series: 'regency_tls_expiry_timestamp_seconds{instance="a3", certificate="own"}', values: 0x60 }
    alert_rule_test:
      - { alertname: RegencyCertificateExpired, eval_time: 10m }
      - alertname: RegencyCertificateExpired
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: certificates of 2 masters or agents have expired
              description: >-
                Clients refuse them now, and masters will in 30 days. Make new ones with `regency tls cert --renew` and
                copy them over the old files; no restart is needed.
              runbook_url: deploy/runbooks/certificate-expired.md
    promql_expr_test:
      # With the ticket that had warned of it.
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: [{ labels: '{}', value: 2 }] }
      - { expr: ALERTS, eval_time: 31m }

  # One master gets the new ACLs 20 minutes late. Agents have their own.
  - interval: 1m
    input_series:
      - *up
      - *leads
      - { series: 'regency_acls_digest{job="regency-master", instance="m1"}', values: 281474976710655x60 }
      - { series: 'regency_acls_digest{job="regency-master", instance="m2"}', values: 281474976710654x19 281474976710655x40 }
      - { series: 'regency_acls_digest{job="regency-agent", instance="a1"}', values: 7x60 }
    alert_rule_test:
      - { alertname: RegencyAclsDiffer, eval_time: 9m }
      - alertname: RegencyAclsDiffer
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: masters have 2 different sets of ACLs
              description: >-
                What a principal may do depends on the master that answers. Copy the same file to all masters.
              runbook_url: deploy/runbooks/acls-differ.md
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 11m, exp_samples: [{ labels: '{}', value: 1 }] }
      - { expr: ALERTS, eval_time: 21m }

  # A certificate is invalid for 4 minutes, then the ACLs are: only both together last long enough.
  - interval: 1m
    input_series:
      - *up
      - *leads
      - { series: 'regency_tls_files_invalid{instance="m1"}', values: 1x3 0x56 }
      - { series: 'regency_access_files_invalid{instance="m1"}', values: 0x3 1x3 0x52 }
    alert_rule_test:
      - { alertname: RegencyFileInvalid, eval_time: 4m }
      - alertname: RegencyFileInvalid
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, instance: m1 }
            exp_annotations:
              summary: m1 cannot load changed certificates, credentials or ACLs
              description: >-
                It goes on with the previous content, and would not start again. Its log names the file and the reason.
              runbook_url: deploy/runbooks/file-invalid.md
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 6m, exp_samples: [{ labels: '{}', value: 1 }] }
      - { expr: ALERTS, eval_time: 9m }

  # Two agents are open until they are restarted.
  - interval: 1m
    input_series:
      - *up
      - *leads
      - { series: 'regency_insecure{job="regency-master", instance="m1"}', values: 0x60 }
      - { series: 'regency_insecure{job="regency-agent", instance="a1"}', values: 1x19 0x40 }
      - { series: 'regency_insecure{job="regency-agent", instance="a2"}', values: 1x19 0x40 }
    alert_rule_test:
      - { alertname: RegencyInsecureListener, eval_time: 14m }
      - alertname: RegencyInsecureListener
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning, job: regency-agent }
            exp_annotations:
              summary: 2 processes of regency-agent listen without TLS or authentication
              description: >-
                Their logs name the flags that are missing. Add them, or acknowledge the risk with --insecure.
              runbook_url: deploy/runbooks/insecure-listener.md
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 16m, exp_samples: [{ labels: '{}', value: 1 }] }
      - { expr: ALERTS, eval_time: 21m }
