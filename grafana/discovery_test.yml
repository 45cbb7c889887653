# Tests of the alert rules about `regency discovery`: promtool test rules grafana/*_test.yml
rule_files:
  - alerts.yml
evaluation_interval: 15s

tests:
  - interval: 15s
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x40 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x40 }
      - { series: 'regency_agent_discovery_notices{instance="a1", kind="discovery-missing"}', values: 0x3 1x15 0x20 }
      - { series: 'regency_agent_discovery_notices{instance="a1", kind="discovery-stale"}', values: 0x3 1x15 0x20 }
      - { series: 'regency_agent_discovery_notices{instance="a1", kind="discovery-ports"}', values: 0x3 1x15 0x20 }
    alert_rule_test:
      - { alertname: RegencyDiscoveryMissing, eval_time: 2m45s }
      - alertname: RegencyDiscoveryMissing
        eval_time: 3m
        exp_alerts:
          - exp_labels: { instance: a1, kind: discovery-missing, severity: warning }
            exp_annotations:
              summary: No discovery responds on agent a1
              description: Its tasks cannot reach their upstreams. Start or restart regency discovery on that machine.
              runbook_url: deploy/runbooks/discovery-missing.md
      - { alertname: RegencyDiscoveryMissing, eval_time: 5m }
      - { alertname: RegencyDiscoveryStale, eval_time: 2m45s }
      - alertname: RegencyDiscoveryStale
        eval_time: 3m
        exp_alerts:
          - exp_labels: { instance: a1, kind: discovery-stale, severity: warning }
            exp_annotations:
              summary: Discovery is stale on agent a1
              description: Names and stable ports there follow an old list. Its log says why it reaches no master.
              runbook_url: deploy/runbooks/discovery-stale.md
      - { alertname: RegencyDiscoveryStale, eval_time: 5m }
      - { alertname: RegencyDiscoveryPorts, eval_time: 2m45s }
      - alertname: RegencyDiscoveryPorts
        eval_time: 3m
        exp_alerts:
          - exp_labels: { instance: a1, kind: discovery-ports, severity: warning }
            exp_annotations:
              summary: Stable ports or VIPs do not work on agent a1
              description: Tasks there cannot reach some apps. Find the port and the cause with regency status.
              runbook_url: deploy/runbooks/discovery-ports.md
      - { alertname: RegencyDiscoveryPorts, eval_time: 5m }
