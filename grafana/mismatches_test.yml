# Tests of the alerts on masters and agents that do not fit together.
rule_files:
  - alerts.yml
evaluation_interval: 1m

tests:
  - name: flags-differ
    interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x20 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x20 }
      - series: 'regency_master_problem{instance="m1", problem="flags-differ", subject="cluster"}'
        values: _x5 1x12 stale
    alert_rule_test:
      - { alertname: RegencyFlagsDiffer, eval_time: 14m }
      - alertname: RegencyFlagsDiffer
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning, subject: cluster }
            exp_annotations:
              summary: Masters have different flags (cluster)
              description: The cluster behaves differently under each leader. See `regency status`.
              runbook_url: deploy/runbooks/flags-differ.md
      - { alertname: RegencyFlagsDiffer, eval_time: 22m }
  - name: foreign-peer
    interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x20 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x20 }
      - series: 'regency_master_problem{instance="m1", problem="foreign-peer", subject="master 1"}'
        values: _x5 1x12 stale
    alert_rule_test:
      - { alertname: RegencyForeignPeer, eval_time: 5m }
      - alertname: RegencyForeignPeer
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, subject: master 1 }
            exp_annotations:
              summary: A peer belongs to another cluster (master 1)
              description: If both were restored from one backup, apps and jobs run twice. See `regency status`.
              runbook_url: deploy/runbooks/foreign-peer.md
      - { alertname: RegencyForeignPeer, eval_time: 22m }
  - name: agent-refused
    interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x20 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x20 }
      - series: 'regency_master_problem{instance="m1", problem="agent-refused", subject="a1"}'
        values: _x5 1x12 stale
    alert_rule_test:
      - { alertname: RegencyAgentRefused, eval_time: 9m }
      - alertname: RegencyAgentRefused
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, subject: a1 }
            exp_annotations:
              summary: The leader refuses an agent (a1)
              description: No task can be started or killed there. See `regency status`.
              runbook_url: deploy/runbooks/agent-refused.md
      - { alertname: RegencyAgentRefused, eval_time: 22m }
  - name: agent-outbox-stalled
    interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x20 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x20 }
      - series: 'regency_master_problem{instance="m1", problem="agent-outbox-stalled", subject="a1"}'
        values: _x5 1x12 stale
    alert_rule_test:
      - { alertname: RegencyAgentOutboxStalled, eval_time: 9m }
      - alertname: RegencyAgentOutboxStalled
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, subject: a1 }
            exp_annotations:
              summary: An agent confirms no commands (a1)
              description: Launches and kills wait there. See `regency status`.
              runbook_url: deploy/runbooks/agent-outbox-stalled.md
      - { alertname: RegencyAgentOutboxStalled, eval_time: 22m }
  - name: leader-slow
    interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x20 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x20 }
      - series: 'regency_master_problem{instance="m1", problem="leader-slow", subject="master 1"}'
        values: _x5 1x12 stale
    alert_rule_test:
      - { alertname: RegencyLeaderSlow, eval_time: 9m }
      - alertname: RegencyLeaderSlow
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, subject: master 1 }
            exp_annotations:
              summary: The leader is far from the other masters (master 1)
              description: Every write waits for it. `regency status` names a better leader.
              runbook_url: deploy/runbooks/leader-slow.md
      - { alertname: RegencyLeaderSlow, eval_time: 22m }
  - name: name-lookups-fail
    interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x20 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x20 }
      - series: 'regency_master_problem{instance="m1", problem="name-lookups-fail", subject="master 1"}'
        values: _x5 1x12 stale
    alert_rule_test:
      - { alertname: RegencyNameLookupsFail, eval_time: 9m }
      - alertname: RegencyNameLookupsFail
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, subject: master 1 }
            exp_annotations:
              summary: A master cannot look up the name of another (master 1)
              description: It uses the last known address. Check its name servers. See `regency status`.
              runbook_url: deploy/runbooks/name-lookups-fail.md
      - { alertname: RegencyNameLookupsFail, eval_time: 22m }
  - name: forwarding-fails
    interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x20 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x20 }
      - series: 'regency_master_problem{instance="m1", problem="forwarding-fails", subject="master 2"}'
        values: _x5 1x12 stale
    alert_rule_test:
      - { alertname: RegencyForwardingFails, eval_time: 5m }
      - alertname: RegencyForwardingFails
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, subject: master 2 }
            exp_annotations:
              summary: A master cannot forward requests to the leader (master 2)
              description: Writes that are sent to it fail. Check the firewall. See `regency status`.
              runbook_url: deploy/runbooks/forwarding-fails.md
      - { alertname: RegencyForwardingFails, eval_time: 22m }
  - name: leader-isolated
    interval: 1m
    input_series:
      - { series: 'up{job="regency-master", instance="m1"}', values: 1x20 }
      - { series: 'regency_raft_is_leader{instance="m1"}', values: 1x20 }
      - series: 'regency_master_problem{instance="m1", problem="leader-isolated", subject="cluster"}'
        values: _x5 1x12 stale
    alert_rule_test:
      - { alertname: RegencyLeaderIsolated, eval_time: 5m }
      - alertname: RegencyLeaderIsolated
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, subject: cluster }
            exp_annotations:
              summary: No agent reaches the leader (cluster)
              description: Agents reach another master. Check the firewall. See `regency status`.
              runbook_url: deploy/runbooks/leader-isolated.md
      - { alertname: RegencyLeaderIsolated, eval_time: 22m }
