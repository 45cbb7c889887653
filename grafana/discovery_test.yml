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

  - interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x20 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x20 }
      - { series: 'regency_master_problem{instance="m1", problem="upstream-unknown", subject="/web"}', values: 1x9 stale }
      - { series: 'regency_master_problem{instance="m1", problem="route-unpublished", subject="/web"}', values: 1x9 stale }
    alert_rule_test:
      - { alertname: RegencyUpstreamUnknown, eval_time: 4m }
      - alertname: RegencyUpstreamUnknown
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, subject: /web }
            exp_annotations:
              summary: an upstream of /web leads nowhere
              description: Its tasks run, but their connections to it fail.
              runbook_url: deploy/runbooks/upstream-unknown.md
      - { alertname: RegencyUpstreamUnknown, eval_time: 15m }
      - { alertname: RegencyRouteUnpublished, eval_time: 4m }
      - alertname: RegencyRouteUnpublished
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, subject: /web }
            exp_annotations:
              summary: a name, VIP or route of /web is not published
              description: Requests do not reach the app that way.
              runbook_url: deploy/runbooks/route-unpublished.md
      - { alertname: RegencyRouteUnpublished, eval_time: 15m }

  - interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x80 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x80 }
      - { series: 'regency_agent_discovery_notices{instance="a1", kind="discovery-outdated"}', values: 1x69 0x10 }
    alert_rule_test:
      - { alertname: RegencyDiscoveryOutdated, eval_time: 59m }
      - alertname: RegencyDiscoveryOutdated
        eval_time: 61m
        exp_alerts:
          - exp_labels: { instance: a1, kind: discovery-outdated, severity: warning }
            exp_annotations:
              summary: Discovery runs an earlier release than agent a1
              description: It works, without the corrections of the new release. Restart regency discovery on that machine.
              runbook_url: deploy/runbooks/discovery-outdated.md
      - { alertname: RegencyDiscoveryOutdated, eval_time: 75m }
