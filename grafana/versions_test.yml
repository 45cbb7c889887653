# Tests of the alert rule about versions: promtool test rules grafana/*_test.yml
#
# It waits for hours, so the rules are evaluated less often than in the other files.
rule_files:
  - alerts.yml
evaluation_interval: 5m

tests:
  # Masters run two versions for more than six hours.
  - interval: 5m
    input_series:
      - { series: 'regency_build_info{component="master", version="1.0", instance="m1"}', values: 1x75 }
      - { series: 'regency_build_info{component="master", version="1.1", instance="m1"}', values: _x75 1x20 }
      - { series: 'regency_build_info{component="master", version="1.1", instance="m2"}', values: 1x119 }
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x119 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x119 }
    alert_rule_test:
      - alertname: RegencyVersionsDiffer
        eval_time: 6h
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: masters have run 2 different versions for six hours
              description: >-
                Finish the upgrade: `regency members list` shows the version of each master. New features stay off
                until all have the same.
              runbook_url: deploy/runbooks/versions-differ.md
    promql_expr_test:
      - { expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 5h55m }
      - expr: *firing
        eval_time: 6h
        exp_samples:
          - { labels: '{alertname="RegencyVersionsDiffer"}', value: 1 }
      - { expr: *firing, eval_time: 6h30m }

  # Masters of 0.1.0, which has no build metric, beside an upgraded one.
  - interval: 5m
    input_series:
      - { series: 'regency_build_info{component="master", version="0.3.0", feature_level="6", instance="m1"}', values: 1x119 }
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x119 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x119 }
      - { series: 'regency_raft_is_leader{instance="m2"}', values: 0x119 }
    promql_expr_test:
      - expr: *firing
        eval_time: 6h
        exp_samples:
          - { labels: '{alertname="RegencyVersionsDiffer"}', value: 1 }
