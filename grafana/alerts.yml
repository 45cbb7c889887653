# Prometheus alert rules. They expect the jobs of prometheus.yml.example. Targets with another label `cluster` are
# another cluster.
#
# severity critical: wake somebody. severity warning: a ticket for working hours.
#
# One cause notifies once: an alert holds back those that it explains, by a line such as
#   unless on(cluster) (regency:outage:firing unless on(cluster) ALERTS{alertname="NAME", alertstate="firing"})
# Its second half lets an alert that fires already go on, so that none ends before its cause. The rules do that
# themselves, so it also works without Alertmanager.
#
# Tickets about apps, jobs, agents and links have the label `subject`, and those about apps and jobs the `role` of their
# owner. `others` means that a kind has more than 20 subjects; only apps and jobs are also named beyond those.
#
# `runbook_url` begins with the external label `runbooks` of Prometheus, see prometheus.yml.example.
groups:
  # Often enough that a write outage pages within a minute.
  - name: regency-pages
    interval: 5s
    rules:
      # 25 s: a failover of 20 s, as seen by scrapes every 5 s, pages nobody.
      - alert: RegencyNoMasterAnswers
        expr: >-
          max by (cluster) (up{job="regency-master"}) == 0
          or label_replace(absent(up{job="regency-master"}), "job", "", "", "")
        for: 25s
        labels: { severity: critical }
        annotations:
          summary: no master answers
          description: >-
            Nothing can be launched or changed; running tasks go on. Start a majority of the masters again with their
            data directories. If they run, Prometheus cannot reach them.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/no-master-answers.md'

      - alert: RegencyNoLeader
        expr: >-
          max by (cluster) (up{job="regency-master"}) == 1
          unless on(cluster) regency_raft_is_leader > 0
        for: 25s
        labels: { severity: critical }
        annotations:
          summary: >-
            no leader, or the leader cannot commit
            {{- range printf "max by (reason) (regency_raft_write_outage{cluster=%q}) == 1" $labels.cluster | query }}
            ({{ .Labels.reason }}){{ end }}
          description: >-
            Writes fail with 503; running tasks go on. `regency status` names the masters that are missing or have a
            full disk. A majority must be up, reach each other on the raft port, and have free disk space.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/no-leader.md'

      # The leader reports no problem, but nothing is committed: an idle leader commits an entry every 5 s.
      - alert: RegencyWriteOutage
        expr: >-
          min by (cluster) (regency_raft_newest_entry_age_seconds) > 20
          and on(cluster) sum by (cluster) (regency_raft_is_leader) > 0
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: no commits for {{ $value | humanizeDuration }}
          description: >-
            Writes fail, although there is a leader. Read `write_outage` in /regency/status of each master, and restart
            the leader if it does not recover.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/write-outage.md'

      - record: regency:outage:firing
        expr: >-
          count by (cluster) (ALERTS{alertstate="firing",
            alertname=~"RegencyNoMasterAnswers|RegencyNoLeader|RegencyWriteOutage"})

      - alert: RegencyTwoLeaders
        expr: >-
          sum by (cluster) (regency_raft_is_leader) > 1
          unless on(cluster) (regency:outage:firing
            unless on(cluster) ALERTS{alertname="RegencyTwoLeaders", alertstate="firing"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $value }} masters claim to be leader'
          description: >-
            Compare `cluster_id` in /regency/status of each master: usually two clusters are scraped as one job. If it
            is the same, restart the leader with the lower term.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/two-leaders.md'

      - alert: RegencyStatesDiffer
        expr: >-
          max by (cluster) (regency_raft_state_differs) == 1
          unless on(cluster) (regency:outage:firing
            unless on(cluster) ALERTS{alertname="RegencyStatesDiffer", alertstate="firing"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: replicated state diverged, without a majority
          description: >-
            Writes are refused when no majority can agree any more. `regency members health` shows the digest of each
            master. Replace the masters that differ, one after the other.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/states-differ.md'

      # By the leader's count, since the targets may include masters that were removed. While no master leads, the
      # figures of the last minute hold.
      - alert: RegencyNoFailureTolerated
        expr: >-
          (max by (cluster) (regency_autopilot_failure_tolerance) >= 0
            or min by (cluster) (min_over_time(regency_autopilot_failure_tolerance[1m]))) < 1
          and on(cluster) count by (cluster) (max by (cluster, node)
            (max_over_time(regency_autopilot_member_healthy[1m])) >= 0) > 1
          unless on(cluster) (regency:outage:firing
            unless on(cluster) ALERTS{alertname="RegencyNoFailureTolerated", alertstate="firing"})
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: writes stop when one more master fails
          description: >-
            `regency members health` names the failed masters: down, rolled back to older data, or with a full disk.
            Start or replace them now.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/no-failure-tolerated.md'

      # Those that an operator has taken out of use do not count. Masters of 0.4.0 do not tell them apart.
      - record: regency:agents:missed
        expr: >-
          max by (cluster) (regency_cluster_agents{state="unreachable"})
            - max by (cluster) (regency_cluster_agents_unreachable_out_of_use)
          or max by (cluster) (regency_cluster_agents{state="unreachable"})

      # A single agent is a ticket, however small the cluster is.
      - alert: RegencyManyAgentsUnreachable
        expr: >-
          regency:agents:missed > 1
          and regency:agents:missed
            >= 0.1 * sum by (cluster) (max by (cluster, state) (regency_cluster_agents{state!="gone"}))
          unless on(cluster) (regency:outage:firing
            unless on(cluster) ALERTS{alertname="RegencyManyAgentsUnreachable", alertstate="firing"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $value }} agents are unreachable, a tenth of the cluster or more'
          description: >-
            `regency agents list` names them. So many at once usually share a network, a rack or an upgrade: check that
            they reach the agent port of the masters.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/many-agents-unreachable.md'

      # All masters refuse it alike: one alert.
      - alert: RegencyPoisonEntry
        expr: max by (cluster) (increase(regency_raft_poison_entries_total[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: a log entry violated an invariant and was refused on all masters
          description: >-
            The cluster goes on without it. This is a bug: please report it with the entry, which each master has
            logged.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/poison-entry.md'

      # By the last value, and also during an outage: Prometheus itself refuses an expired certificate.
      - alert: RegencyCertificateExpired
        expr: >-
          count by (cluster) (count by (cluster, instance) (
            (last_over_time(regency_tls_expiry_timestamp_seconds[1h]) > 0) < time()))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'certificates of {{ $value }} masters or agents have expired'
          description: >-
            Clients refuse them now, and masters will in 30 days. Make new ones with `regency tls cert --renew` and copy
            them over the old files; no restart is needed.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/certificate-expired.md'

      # For rules of your own.
      - record: regency:page:firing
        expr: count by (cluster) (ALERTS{alertstate="firing", severity="critical", alertname=~"Regency.+"})

      # The pages that explain the fault of one master.
      - record: regency:masters_page:firing
        expr: >-
          count by (cluster) (ALERTS{alertstate="firing",
            alertname=~"RegencyNoFailureTolerated|RegencyStatesDiffer|RegencyCertificateExpired"})
          or regency:outage:firing

      # 1 while a leader commits, else 0.
      - record: regency:writes:available
        expr: >-
          (max by (cluster) (regency_raft_is_leader)
            unless on(cluster) min by (cluster) (regency_raft_newest_entry_age_seconds) > 20) > bool 0
          or max by (cluster) (up{job="regency-master"}) * 0

  - name: regency-tickets
    interval: 15s
    rules:
      # Only the leader exports problems. Until one has led for a minute, the earlier ones still count, so that neither
      # a change of leader nor an outage ends an alert or makes it wait again. They also count while they may be among
      # `others` and /metrics/workloads does not tell.
      - record: regency:problem:present
        expr: >-
          max by (cluster, problem, subject, role) (regency_master_problem_role or regency_workload_problem)
          or on(cluster, problem, subject) max by (cluster, problem, subject) (regency_master_problem)
          or on(cluster, problem, subject) (
            (max by (cluster, problem, subject, role)
                (last_over_time(regency_master_problem_role[1m]) or last_over_time(regency_workload_problem[1m]))
              or on(cluster, problem, subject)
                max by (cluster, problem, subject) (last_over_time(regency_master_problem[1m]))
              or on(cluster, problem, subject) (regency:problem:present and on(cluster) up{job="regency-master"}))
            unless on(cluster) (regency_raft_is_leader == 1 and min_over_time(regency_raft_is_leader[1m]) == 1
              and regency_raft_is_leader offset 55s == 1))
          or on(cluster, problem, subject) (regency:problem:present{role!=""}
            and on(cluster, problem) regency_master_problem{subject="others"}
            unless on(cluster, problem) regency_workload_problem)

      # Prometheus keeps the last list of targets that it had from a dead master, which names that master
      # (https://prometheus.io/docs/prometheus/latest/http_sd/). A target that is down while all members are healthy and
      # scraped is no member. It stays marked until it answers again.
      - record: regency:master:removed
        expr: >-
          up{job="regency-master"} == 0
          and (regency:master:removed
            or (up and on(cluster) max by (cluster) (regency_autopilot_healthy) == 1
              and on(cluster) sum by (cluster) (up{job="regency-master"}) >= count by (cluster) (max by (cluster, node)
                (regency_autopilot_member_healthy) >= 0)))

      # Time for a restart.
      - alert: RegencyMasterDown
        expr: >-
          up{job="regency-master"} == 0 unless regency:master:removed
          unless on(cluster) (regency:masters_page:firing
            unless on(cluster) ALERTS{alertname="RegencyMasterDown", alertstate="firing"})
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: master {{ $labels.instance }} is down
          description: >-
            Start it again with the same data directory. If it exited, its log has the reason.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/master-down.md'

      - alert: RegencyDiskLow
        expr: >-
          regency_raft_disk_low == 1
          unless on(cluster) (regency:masters_page:firing
            unless on(cluster) ALERTS{alertname="RegencyDiskLow", alertstate="firing"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: disk almost full on master {{ $labels.instance }}
          description: >-
            Free some space, or replace the master. When the disk is full, the master takes no log entries and does not
            count towards the majority.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/disk-low.md'

      # For so long that writing one snapshot does not count as a trend.
      - alert: RegencyDiskFillsUp
        expr: >-
          predict_linear(regency_raft_disk_free_bytes[1h], 4 * 3600) < regency_raft_disk_reserve_bytes
          and regency_raft_disk_low == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: the disk of master {{ $labels.instance }} will be full within hours
          description: >-
            Find out what grows: `du -x --max-depth=2` on its data directory. Free some space, or replace the master by
            one with a larger disk.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/disk-fills-up.md'

      - alert: RegencyOneWayLink
        expr: >-
          max by (cluster, subject) (regency:problem:present{problem="one-way-link"})
          unless on(cluster) (regency:masters_page:firing
            unless on(cluster) ALERTS{alertname="RegencyOneWayLink", alertstate="firing"})
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: the leader cannot reach the raft port of {{ $labels.subject }}
          description: >-
            That master runs and reaches the leader, but gets no log entries. Check firewalls and its address in
            `regency members list`.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/one-way-link.md'

      - alert: RegencyClocksDiffer
        expr: max by (cluster, subject) (regency:problem:present{problem="clocks-differ"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: the clock of {{ $labels.subject }} is more than 30 s from those of the other masters
          description: >-
            Writes go on. Times in the status, versions of apps and checks of certificates are affected. Repair time
            synchronization on its machine.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/clocks-differ.md'

      # By entries where there are writes, by time where there are few. Behind a one-way link the log does not grow.
      - alert: RegencyMasterBehind
        expr: >-
          (max by (cluster) (regency_raft_last_log_index) - on(cluster) group_right() regency_raft_applied_index > 10000
            or regency_raft_newest_entry_age_seconds
              > on(cluster) group_left() 60 + min by (cluster) (regency_raft_newest_entry_age_seconds))
          unless on(cluster, instance) regency_raft_disk_low == 1
          unless on(cluster, instance) (changes(regency_raft_last_log_index[1m]) == 0
            and on(cluster) regency:problem:present{problem="one-way-link"})
          unless on(cluster) (regency:masters_page:firing
            unless on(cluster) ALERTS{alertname="RegencyMasterBehind", alertstate="firing"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: master {{ $labels.instance }} is far behind the leader
          description: >-
            `regency members list` shows its lag, and the progress if it receives a snapshot. If the lag does not
            shrink, check its disk and the raft port between it and the leader.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/master-behind.md'

      # Other masters than the leader export NaN, which max ignores.
      - record: regency:member:unhealthy
        expr: >-
          max by (cluster, node) (regency_autopilot_member_healthy) < 1
          unless on(cluster, node)
            label_replace(regency:problem:present{problem="one-way-link"}, "node", "$1", "subject", "master (.+)")

      # What the leader sees and no alert above explains.
      - alert: RegencyMemberUnhealthy
        expr: >-
          regency:member:unhealthy
          unless on(cluster) (count by (cluster) (regency:member:unhealthy)
            <= count by (cluster) (count by (cluster, instance) (
              (up{job="regency-master"} == 0 unless regency:master:removed)
              or regency_raft_disk_low == 1
              or ALERTS{alertname="RegencyMasterBehind", alertstate="firing"})))
          unless on(cluster) (regency:masters_page:firing
            unless on(cluster) ALERTS{alertname="RegencyMemberUnhealthy", alertstate="firing"})
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: the leader finds master {{ $labels.node }} unhealthy
          description: >-
            `regency members health` shows the reason. Prometheus reaches the master, so check the raft port between it
            and the leader.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/member-unhealthy.md'

      - alert: RegencyLeaderChangesOften
        expr: >-
          max by (cluster) (increase(regency_raft_leader_changes_total[15m])) >= 4
          unless on(cluster) (regency:outage:firing
            unless on(cluster) ALERTS{alertname="RegencyLeaderChangesOften", alertstate="firing"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: the leader changed {{ $value | humanize }} times in 15 minutes
          description: >-
            `leader_changes` in /regency/status has the reason of each. Usual causes are slow disks and overloaded
            machines.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/leader-changes-often.md'

      - alert: RegencyLogSyncSlow
        expr: >-
          histogram_quantile(0.99,
            sum by (cluster, le, instance) (rate(regency_raft_log_sync_seconds_bucket[5m]))) > 0.1
          unless on(cluster) (regency:outage:firing
            unless on(cluster) ALERTS{alertname="RegencyLogSyncSlow", alertstate="firing"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'slow log sync on {{ $labels.instance }}: {{ $value | humanizeDuration }} (p99)'
          description: >-
            Find out what else writes to the disk of its data directory, and move it away. If it is the leader, move
            leadership to another master with `regency members transfer-leader`.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/log-sync-slow.md'

      - alert: RegencyCommitsSlow
        expr: >-
          histogram_quantile(0.99,
            sum by (cluster, le) (rate(regency_raft_commit_seconds_bucket[5m]))) > 0.25
          unless on(cluster) ((regency:outage:firing or ALERTS{alertname="RegencyLogSyncSlow", alertstate="firing"})
            unless on(cluster) ALERTS{alertname="RegencyCommitsSlow", alertstate="firing"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'slow commits: {{ $value | humanizeDuration }} (p99)'
          description: >-
            The disks are fast enough, so check the CPU of the leader and the network between the masters.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/commits-slow.md'

      - alert: RegencyPeerRefused
        expr: increase(regency_raft_refused_peers_total[10m]) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} refuses another master ({{ $labels.reason }})'
          description: >-
            That master belongs to another cluster, was removed, or has lost its data directory. The log of
            {{ $labels.instance }} names it.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/peer-refused.md'

      - alert: RegencyOverloaded
        expr: >-
          avg_over_time(regency_master_overloaded[10m]) > 0.8
          unless on(cluster) (regency:outage:firing
            unless on(cluster) ALERTS{alertname="RegencyOverloaded", alertstate="firing"})
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has been overloaded for ten minutes'
          description: >-
            Offers and updates are late, and nothing is lost. `regency status` says what waits.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/overloaded.md'

      - alert: RegencyOpenFilesLow
        expr: regency_master_agent_connections / regency_master_agent_connections_limit > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: agents use {{ $value | humanizePercentage }} of the files that {{ $labels.instance }} has for them
          description: >-
            Further agents will be refused. Raise `LimitNOFILE` on all masters.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/open-files-low.md'

      # During an upgrade they differ for minutes, not for hours.
      # Masters of 0.1.0 have no build metric, and count as one version without labels.
      - alert: RegencyVersionsDiffer
        expr: >-
          count by (cluster) (count by (cluster, version, feature_level) (
            regency_build_info{component="master"} or on(cluster, instance) regency_raft_is_leader
          )) > 1
          unless on(cluster) (ALERTS{alertname="RegencyTwoLeaders", alertstate="firing"}
            unless on(cluster) ALERTS{alertname="RegencyVersionsDiffer", alertstate="firing"})
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: masters have run {{ $value }} different versions for six hours
          description: >-
            Finish the upgrade: `regency members list` shows the version of each master. New features stay off until all
            have the same.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/versions-differ.md'

      - alert: RegencyAgentUnreachable
        expr: >-
          max by (cluster, subject) (regency:problem:present{problem="agent-unreachable"})
          unless on(cluster) (ALERTS{alertname="RegencyManyAgentsUnreachable", alertstate="firing"}
            unless on(cluster) ALERTS{alertname="RegencyAgentUnreachable", alertstate="firing"})
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ if eq $labels.subject "others" }}further agents are unreachable
            {{- else }}agent {{ $labels.subject }} is unreachable{{ end }}
          description: >-
            Start the agent again with the same work directory, or mark it gone if its machine is lost.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/agent-unreachable.md'

      # 1 for an agent that has been scraped before.
      - record: regency:agent:seen
        expr: up{job="regency-agent"} == 1 or (up{job="regency-agent"} + 1 and regency:agent:seen)

      # The alerts of disks, Docker and discovery depend on these scrapes. Unreachable agents have their own alert.
      - alert: RegencyAgentsNotScraped
        expr: >-
          count by (cluster) (up{job="regency-agent"} == 0 and regency:agent:seen)
            - max by (cluster) (regency_cluster_agents{state="unreachable"}) > 0
          unless on(cluster) (regency:masters_page:firing
            unless on(cluster) ALERTS{alertname="RegencyAgentsNotScraped", alertstate="firing"})
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Prometheus no longer reaches {{ $value }} agents that the masters reach
          description: Their disks, Docker and discovery raise no alerts. The targets page of Prometheus shows the error.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/agents-not-scraped.md'

      # Here and below, the last value of an agent counts while its scrapes fail, until that has its own ticket.
      - alert: RegencyAgentDiskFault
        expr: >-
          regency_agent_faults{fault=~"disk-.*"} == 1
          or (last_over_time(regency_agent_faults{fault=~"disk-.*"}[15m]) == 1 and on(cluster, instance) up{job="regency-agent"} == 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Agent {{ $labels.instance }} has the fault {{ $labels.fault }}
          description: It gets no offers, and what its tasks write may be lost. Free or repair the disk of its work directory.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/agent-disk-fault.md'

      - alert: RegencyAgentUnfit
        expr: >-
          regency_agent_faults{fault!~"disk-.*|docker-.*"} == 1
          or (last_over_time(regency_agent_faults{fault!~"disk-.*|docker-.*"}[15m]) == 1 and on(cluster, instance) up{job="regency-agent"} == 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Agent {{ $labels.instance }} has the fault {{ $labels.fault }}
          description: It gets no offers. Its tasks go on, and its /health has the cause.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/agent-unfit.md'

      - alert: RegencyAgentStepOverdue
        expr: >-
          regency_agent_steps_overdue > 0
          or (last_over_time(regency_agent_steps_overdue[15m]) > 0 and on(cluster, instance) up{job="regency-agent"} == 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A launch or the end of a task hangs on agent {{ $labels.instance }}
          description: The status names the task and the step. Look for a hung disk or share on that machine.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/agent-step-overdue.md'

      - alert: RegencyDockerUnreachable
        expr: >-
          regency_agent_docker_unreachable == 1
          or (last_over_time(regency_agent_docker_unreachable[15m]) == 1 and on(cluster, instance) up{job="regency-agent"} == 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Docker does not answer on agent {{ $labels.instance }}
          description: >-
            Containers that run there go on; no new ones start, and how others end is not known until it answers. Restart
            the Docker daemon on that machine.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/docker-unreachable.md'

      - alert: RegencyDiscoveryMissing
        expr: >-
          regency_agent_discovery_notices{kind="discovery-missing"} == 1
          or (last_over_time(regency_agent_discovery_notices{kind="discovery-missing"}[15m]) == 1 and on(cluster, instance) up{job="regency-agent"} == 0)
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: No discovery responds on agent {{ $labels.instance }}
          description: Its tasks cannot reach their upstreams. Start or restart regency discovery on that machine.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/discovery-missing.md'

      - alert: RegencyDiscoveryStale
        expr: >-
          (regency_agent_discovery_notices{kind="discovery-stale"} == 1
            or (last_over_time(regency_agent_discovery_notices{kind="discovery-stale"}[15m]) == 1
              and on(cluster, instance) up{job="regency-agent"} == 0))
          unless on(cluster) (regency:outage:firing
            unless on(cluster) ALERTS{alertname="RegencyDiscoveryStale", alertstate="firing"})
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Discovery is stale on agent {{ $labels.instance }}
          description: Names and stable ports there follow an old list. Its log says why it reaches no master.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/discovery-stale.md'

      - alert: RegencyDiscoveryPorts
        expr: >-
          regency_agent_discovery_notices{kind="discovery-ports"} == 1
          or (last_over_time(regency_agent_discovery_notices{kind="discovery-ports"}[15m]) == 1 and on(cluster, instance) up{job="regency-agent"} == 0)
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Stable ports or VIPs do not work on agent {{ $labels.instance }}
          description: Tasks there cannot reach some apps. Find the port and the cause with regency status.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/discovery-ports.md'

      - alert: RegencyDiscoveryOutdated
        expr: >-
          regency_agent_discovery_notices{kind="discovery-outdated"} == 1
          or (last_over_time(regency_agent_discovery_notices{kind="discovery-outdated"}[15m]) == 1 and on(cluster, instance) up{job="regency-agent"} == 0)
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: Discovery runs an earlier release than agent {{ $labels.instance }}
          description: It works, without the corrections of the new release. Restart regency discovery on that machine.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/discovery-outdated.md'

      # One task that ends like this is its framework's affair; one that is started again each time wastes the cluster.
      - alert: RegencyLimitsExceeded
        expr: sum by (cluster, limit) (increase(regency_agent_limits_exceeded_total[15m])) >= 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value | humanize }} tasks exceeded their {{ $labels.limit }} limit in 15 minutes'
          description: >-
            `regency ps --all` names them, and what they used. Ask the owner to request more for them, or to stop them.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/limits-exceeded.md'

      - alert: RegencyAgentStateMismatch
        expr: sum by (cluster) (increase(regency_master_agent_digest_mismatches_total[1h])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: the tasks of an agent differed from the state of the masters
          description: >-
            The state of the agent was adopted, so nothing is to be done. This is a bug: please report it with the log of
            the leader.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/agent-state-mismatch.md'

      - alert: RegencyFrameworkDeclinesAll
        expr: max by (cluster) (regency_master_frameworks_declining) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} frameworks decline every offer while others wait'
          description: >-
            The log of the leader names them. Ask the owner to suppress offers while there is nothing to launch, or to
            decline for longer.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/framework-declines-all.md'

      - alert: RegencyRoleWaits
        expr: >-
          max by (cluster, role) (regency_role_waiting_seconds) > 15 * 60
          unless on(cluster) (
            (regency:outage:firing or ALERTS{alertname="RegencyFrameworkDeclinesAll", alertstate="firing"})
            unless on(cluster) ALERTS{alertname="RegencyRoleWaits", alertstate="firing"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'role {{ $labels.role }} has waited {{ $value | humanizeDuration }} for an offer'
          description: >-
            `regency explain role` says what stops it: usually its quota, or a cluster without free resources.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/role-waits.md'

      # Before its stream is closed.
      - alert: RegencyFrameworkReadsSlowly
        expr: >-
          max by (cluster) (regency_master_framework_stream_bytes_max / regency_master_framework_stream_limit_bytes)
            > 0.5
          unless on(cluster) sum by (cluster) (increase(regency_master_framework_streams_too_slow_total[10m])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'a framework does not read its events: {{ $value | humanizePercentage }} of its buffer are used'
          description: >-
            When the buffer is full, the master closes the stream. Check whether the scheduler hangs or is overloaded, and
            restart it.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/framework-reads-slowly.md'

      - alert: RegencyFrameworkTooSlow
        expr: increase(regency_master_framework_streams_too_slow_total[10m]) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: a framework did not read its events, and its stream was closed
          description: >-
            The log of {{ $labels.instance }} names it. It gets its events again when it subscribes again; if it does not,
            restart its scheduler.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/framework-too-slow.md'

      - alert: RegencyUpdatesUnacknowledged
        expr: >-
          max by (cluster) (regency_cluster_update_age_max_seconds) > 10 * 60
          unless on(cluster) (regency:outage:firing
            unless on(cluster) ALERTS{alertname="RegencyUpdatesUnacknowledged", alertstate="firing"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'a framework has not acknowledged a status update for {{ $value | humanizeDuration }}'
          description: >-
            `regency status` shows whether a framework is disconnected. Restart its scheduler, or tear the framework down
            if it is not used any more.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/updates-unacknowledged.md'

      # Without TLS the time is 0.
      - record: regency:certificate:seconds_left
        expr: (regency_tls_expiry_timestamp_seconds > 0) - time() < 14 * 86400

      # One alert for all that were made together. It names the three processes whose certificates expire first.
      - alert: RegencyCertificateExpires
        expr: >-
          min by (cluster, certificate) (regency:certificate:seconds_left)
          unless on(cluster) (ALERTS{alertname="RegencyCertificateExpired", alertstate="firing"}
            unless on(cluster) ALERTS{alertname="RegencyCertificateExpires", alertstate="firing"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ $all := printf "regency:certificate:seconds_left{cluster=%q, certificate=%q}"
            $labels.cluster $labels.certificate -}}
            the certificate ({{ $labels.certificate }}) of
            {{ range $i, $one := printf "bottomk(3, %s)" $all | query | sortByLabel "instance" -}}
            {{ if $i }}, {{ end }}{{ $one.Labels.instance }}{{ end -}}
            {{ range printf "count(%s) - 3 > 0" $all | query }} and {{ .Value }} more{{ end }}
            expires in {{ $value | humanizeDuration }}
          description: >-
            Make new ones with `regency tls cert --renew` and copy them over the old files; no restart is needed.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/certificate-expires.md'

      # Time to copy a file to all of them.
      - alert: RegencyAclsDiffer
        expr: >-
          count by (cluster) (count_values by (cluster) ("digest", regency_acls_digest{job="regency-master"})) > 1
          unless on(cluster) (ALERTS{alertname="RegencyTwoLeaders", alertstate="firing"}
            unless on(cluster) ALERTS{alertname="RegencyAclsDiffer", alertstate="firing"})
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'masters have {{ $value }} different sets of ACLs'
          description: >-
            What a principal may do depends on the master that answers. Copy the same file to all masters.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/acls-differ.md'

      - alert: RegencyFileInvalid
        expr: (regency_tls_files_invalid > 0 or regency_access_files_invalid > 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot load changed certificates, credentials or ACLs'
          description: >-
            It goes on with the previous content, and would not start again. Its log names the file and the reason.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/file-invalid.md'

      - alert: RegencySecretUnreadable
        expr: max by (cluster, subject) (regency:problem:present{problem="secret-unreadable"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.subject }} cannot read a secret or its key file'
          description: >-
            While it leads without a key, tasks that need the secret do not start. `regency status` gives the cause.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/secret-unreadable.md'

      - alert: RegencyFlagsDiffer
        expr: max by (cluster, subject) (regency:problem:present{problem="flags-differ"})
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Masters have different flags ({{ $labels.subject }})'
          description: The cluster behaves differently under each leader. See `regency status`.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/flags-differ.md'

      - alert: RegencyForeignPeer
        expr: max by (cluster, subject) (regency:problem:present{problem="foreign-peer"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'A peer belongs to another cluster ({{ $labels.subject }})'
          description: If both were restored from one backup, apps and jobs run twice. See `regency status`.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/foreign-peer.md'

      - alert: RegencyAgentRefused
        expr: max by (cluster, subject) (regency:problem:present{problem="agent-refused"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The leader refuses an agent ({{ $labels.subject }})'
          description: No task can be started or killed there. See `regency status`.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/agent-refused.md'

      - alert: RegencyAgentOutboxStalled
        expr: max by (cluster, subject) (regency:problem:present{problem="agent-outbox-stalled"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'An agent confirms no commands ({{ $labels.subject }})'
          description: Launches and kills wait there. See `regency status`.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/agent-outbox-stalled.md'

      - alert: RegencyLeaderIsolated
        expr: >-
          max by (cluster, subject) (regency:problem:present{problem="leader-isolated"})
          unless on(cluster) (regency:outage:firing
            unless on(cluster) ALERTS{alertname="RegencyLeaderIsolated", alertstate="firing"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'No agent reaches the leader ({{ $labels.subject }})'
          description: Agents reach another master. Check the firewall. See `regency status`.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/leader-isolated.md'

      - alert: RegencyLeaderSlow
        expr: >-
          max by (cluster, subject) (regency:problem:present{problem="leader-slow"})
          unless on(cluster) (regency:outage:firing
            unless on(cluster) ALERTS{alertname="RegencyLeaderSlow", alertstate="firing"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The leader is far from the other masters ({{ $labels.subject }})'
          description: Every write waits for it. `regency status` names a better leader.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/leader-slow.md'

      - alert: RegencyNameLookupsFail
        expr: max by (cluster, subject) (regency:problem:present{problem="name-lookups-fail"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'A master cannot look up the name of another ({{ $labels.subject }})'
          description: It uses the last known address. Check its name servers. See `regency status`.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/name-lookups-fail.md'

      - alert: RegencyForwardingFails
        expr: >-
          max by (cluster, subject) (regency:problem:present{problem="forwarding-fails"})
          unless on(cluster) (regency:outage:firing
            unless on(cluster) ALERTS{alertname="RegencyForwardingFails", alertstate="firing"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'A master cannot forward requests to the leader ({{ $labels.subject }})'
          description: Writes that are sent to it fail. Check the firewall. See `regency status`.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/forwarding-fails.md'

      - alert: RegencyBackupOld
        expr: >-
          max by (cluster, subject) (regency:problem:present{problem="backup-old"})
          unless on(cluster) (regency:outage:firing
            unless on(cluster) ALERTS{alertname="RegencyBackupOld", alertstate="firing"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The cluster has no recent backup'
          description: None was stored within --backup-age-max. See `journalctl -u regency-backup`.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/backup-old.md'

      - alert: RegencyHistoryPruned
        expr: max by (cluster, subject) (regency:problem:present{problem="history-pruned"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The store of {{ $labels.subject }} loses history for lack of room'
          description: Old versions or runs of its largest users were removed. `regency store list` names them.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/history-pruned.md'

      - alert: RegencySecretStoreFillsUp
        expr: max by (cluster, subject) (regency:problem:present{problem="secret-store-fills-up"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The store of secrets is almost full'
          description: New secrets will be refused. `regency store list` names its largest users.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/secret-store-fills-up.md'

      - alert: RegencyDocumentUnreadable
        expr: max by (cluster, subject) (regency:problem:present{problem="document-unreadable"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The leader cannot read {{ $labels.subject }}'
          description: Other documents are not affected. `regency status` gives the cause.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/document-unreadable.md'

      - alert: RegencyInsecureListener
        expr: sum by (cluster, job) (regency_insecure) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} processes of {{ $labels.job }} listen without TLS or authentication'
          description: >-
            Their logs name the flags that are missing. Add them, or acknowledge the risk with --insecure.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/insecure-listener.md'

      # 1 while an instance serves; absent while the app is scaled to 0.
      - record: regency:app:available
        expr: >-
          max by (cluster, app, role) (regency_app_instances{state="serving"}) > bool 0
          and on(cluster, app, role) regency_app_instances{state="wanted"} > 0

      # The short lives of an app that keeps failing do not end it. After a recent failure it must serve for five minutes.
      - alert: RegencyServiceDown
        expr: >-
          max by (cluster, subject, role) (regency:problem:present{problem="service-down"})
          or ((max by (cluster, subject, role) (regency:problem:present{problem="service-failing"})
              or (max by (cluster, subject, role) (last_over_time(regency:problem:present{problem="service-down"}[5m]))
                and on(cluster, subject) label_replace(
                  increase(regency_app_instance_ends_total{cause!="stopped"}[15m]) > 0, "subject", "$1", "app", "(.+)")))
            and on(cluster, subject, role) ALERTS{alertname="RegencyServiceDown", alertstate="firing"})
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ if eq $labels.subject "others" }}further apps have no instance that serves
            {{- else }}app {{ $labels.subject }} has no instance that serves{{ end }}
          description: >-
            `regency service status APP` says why instances are not launched, or how they failed.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/service-down.md'

      # No second ticket for an app that is known to be down. A hold after a restore is no recovery.
      - alert: RegencyServiceFailing
        expr: >-
          (max by (cluster, subject, role) (regency:problem:present{problem="service-failing"})
            or (max by (cluster, subject, role) (regency:problem:present{problem="service-held"})
              and on(cluster, subject) ALERTS{alertname="RegencyServiceFailing", alertstate="firing"}))
          unless on(cluster, subject) (ALERTS{alertname="RegencyServiceDown", alertstate="firing"}
            unless on(cluster, subject) ALERTS{alertname="RegencyServiceFailing", alertstate="firing"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ if eq $labels.subject "others" }}instances of further apps fail repeatedly
            {{- else }}instances of app {{ $labels.subject }} fail repeatedly{{ end }}
          description: >-
            `regency service status APP` lists the last failures, and `regency service logs APP` shows the output.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/service-failing.md'

      - alert: RegencyDeploymentStalled
        expr: max by (cluster, subject, role) (regency:problem:present{problem="deployment-stalled"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ if eq $labels.subject "others" }}further deployments have been running for over an hour
            {{- else }}deployment {{ $labels.subject }} has been running for over an hour{{ end }}
          description: >-
            Its new instances do not start or do not become healthy. Correct the app, or undo the deployment.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/deployment-stalled.md'

      - alert: RegencyDocumentsFillUp
        expr: max by (cluster) (regency_cluster_documents_used_ratio) > 0.85
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'the store of app definitions is {{ $value | humanizePercentage }} full'
          description: >-
            Changes of apps are refused at 94 %. Delete apps that are not needed.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/documents-fill-up.md'

      # Something worse does not end it.
      - alert: RegencyServiceDegraded
        expr: >-
          max by (cluster, subject, role) (regency:problem:present{problem="service-degraded"})
          or (max by (cluster, subject, role) (regency:problem:present{problem=~"service-(down|failing|held)"})
            and on(cluster, subject) ALERTS{alertname="RegencyServiceDegraded", alertstate="firing"})
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: 'app {{ $labels.subject }} lacks serving instances'
          description: >-
            The others carry its load.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/service-degraded.md'

      - alert: RegencyDrainUnfinished
        expr: max by (cluster, subject) (regency:problem:present{problem="drain-unfinished"})
        for: 60m
        labels: { severity: warning }
        annotations:
          summary: 'the gentle drain of agent {{ $labels.subject }} does not end'
          description: >-
            It has been waiting for tasks for an hour.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/drain-unfinished.md'

      - alert: RegencyUpstreamUnknown
        expr: max by (cluster, subject, role) (regency:problem:present{problem="upstream-unknown"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'an upstream of {{ $labels.subject }} leads nowhere'
          description: Its tasks run, but their connections to it fail.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/upstream-unknown.md'

      - alert: RegencyRouteUnpublished
        expr: max by (cluster, subject, role) (regency:problem:present{problem="route-unpublished"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'a name, VIP or route of {{ $labels.subject }} is not published'
          description: Requests do not reach the app that way.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/route-unpublished.md'

      - alert: RegencyServiceHeld
        expr: max by (cluster, subject, role) (regency:problem:present{problem="service-held"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'app {{ $labels.subject }} is held'
          description: >-
            The agents contradict the restored backup, so the app is left as it is.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/service-held.md'

      - alert: RegencyServiceOrphans
        expr: max by (cluster, subject, role) (regency:problem:present{problem="service-orphans"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'instances or volumes of {{ $labels.subject }} have no app'
          description: >-
            They are left alone, and instances that end are not replaced.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/service-orphans.md'

      - alert: RegencyVolumeLost
        expr: max by (cluster, subject, role) (regency:problem:present{problem="volume-lost"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'app {{ $labels.subject }} may run without its data'
          description: >-
            A volume has disappeared, or the record of the one that was used last.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/volume-lost.md'

      - alert: RegencyServiceSetAside
        expr: max by (cluster, subject, role) (regency:problem:present{problem="service-set-aside"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ if eq $labels.subject "others" }}the leader cannot manage further apps
            {{- else }}the leader cannot manage {{ $labels.subject }}{{ end }}
          description: >-
            Other apps are not affected. This is a bug: report it with the log of the leader.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/service-set-aside.md'

      - alert: RegencyJobFailed
        expr: max by (cluster, subject, role) (regency:problem:present{problem="job-failed"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ if eq $labels.subject "others" }}the last runs of further jobs failed
            {{- else }}the last run of job {{ $labels.subject }} failed{{ end }}
          description: >-
            `regency job status ID` names the run and the reason, and `regency job retry ID RUN` repeats it.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/job-failed.md'

      - alert: RegencyJobMissed
        expr: max by (cluster, subject, role) (regency:problem:present{problem="job-missed"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ if eq $labels.subject "others" }}further jobs missed a due time
            {{- else }}job {{ $labels.subject }} missed a due time{{ end }}
          description: >-
            `regency job status ID` names the due time, and says why it started no run.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/job-missed.md'

      - alert: RegencyJobWaiting
        expr: max by (cluster, subject, role) (regency:problem:present{problem="job-waiting"})
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: 'a run of job {{ $labels.subject }} finds no room'
          description: >-
            It has been waiting for resources for over an hour.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/job-waiting.md'

      - alert: RegencyJobStalled
        expr: >-
          max by (cluster, subject, role) (regency:problem:present{problem="job-stalled"})
          or (max by (cluster, subject, role) (regency:problem:present{problem=~"job-(failed|missed|waiting|blocked)"})
            and on(cluster, subject) ALERTS{alertname="RegencyJobStalled", alertstate="firing"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'job {{ $labels.subject }} does not succeed'
          description: A run hangs or keeps failing. `regency job status ID` names it.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/job-stalled.md'

      - alert: RegencyJobBlocked
        expr: max by (cluster, subject, role) (regency:problem:present{problem="job-blocked"})
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ if eq $labels.subject "others" }}runs of further jobs are blocked
            {{- else }}a run of job {{ $labels.subject }} is blocked{{ end }}
          description: >-
            It waits for an operator. `regency job status ID` gives the reason and what to do.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/job-blocked.md'

      - alert: RegencyJobSetAside
        expr: max by (cluster, subject, role) (regency:problem:present{problem="job-set-aside"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ if eq $labels.subject "others" }}the leader cannot manage further jobs
            {{- else }}the leader cannot manage job {{ $labels.subject }}{{ end }}
          description: >-
            Its runs do not advance. This is a bug: report it with the log of the leader.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/job-set-aside.md'

      - alert: RegencyJobStoreFillsUp
        expr: max by (cluster) (regency_cluster_job_store_used_ratio) > 0.85
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'the job store is {{ $value | humanizePercentage }} full'
          description: >-
            Submissions are refused at 94 %, and due times are missed at 97 %. Stop runs that are not needed.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/job-store-fills-up.md'

      - alert: RegencyGuaranteeUnmet
        expr: max by (cluster, subject) (regency:problem:present{problem="guarantee-unmet"})
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ if eq $labels.subject "others" }}further pools wait for their guarantees
            {{- else }}pool {{ $labels.subject }} waits for its guarantee{{ end }}
          description: >-
            Work that cannot be preempted uses it, or agents are missing. `regency pool list` shows who uses what.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/guarantee-unmet.md'

      - alert: RegencyScalingAtMaximum
        expr: max by (cluster, subject, role) (regency:problem:present{problem="scaling-at-maximum"})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.subject }} needs more than its maximum'
          description: >-
            Its load or the waiting work needs more. Raise the maximum, or find the cause of the load.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/scaling-at-maximum.md'

      - alert: RegencyLoadUnknown
        expr: max by (cluster, subject, role) (regency:problem:present{problem="load-unknown"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'the load of {{ $labels.subject }} is unknown'
          description: >-
            The app does not shrink, and may not grow. `regency status` gives the cause.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/load-unknown.md'

      - alert: RegencyMachinesMissing
        expr: max by (cluster, subject) (regency:problem:present{problem="machines-missing"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'machines of {{ $labels.subject }} do not come as its template says'
          description: >-
            A machine got no agent in time, or a smaller one. `regency agents group list` gives the cause.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/machines-missing.md'

      - alert: RegencyMachineProgramFails
        expr: max by (cluster, subject) (regency:problem:present{problem="machine-program-fails"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'the machine program of the {{ $labels.subject }} fails'
          description: >-
            Agent groups do not shrink, and may not grow. `regency agents group list` shows its error.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/machine-program-fails.md'

      - alert: RegencyRestoreWaits
        expr: max by (cluster, subject) (regency:problem:present{problem="restore-waits"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.subject }} waits since a restore'
          description: >-
            No agent has attached, or a drain or maintenance of the backup is held.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/restore-waits.md'

      - alert: RegencyJobOrphans
        expr: max by (cluster, subject, role) (regency:problem:present{problem="job-orphans"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'job {{ $labels.subject }} has tasks that the restored backup lacks'
          description: >-
            They are left alone, and runs that must not overlap with them do not start.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/job-orphans.md'

      - alert: RegencyMachineOrphans
        expr: max by (cluster, subject) (regency:problem:present{problem="machine-orphans"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'machine {{ $labels.subject }} belongs to no agent group'
          description: >-
            It may have data, and is never destroyed automatically.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/machine-orphans.md'

      - alert: RegencyPeerClusterUnreachable
        expr: max by (cluster, subject) (regency:problem:present{problem="peer-cluster-unreachable"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'peer cluster {{ $labels.subject }} is unreachable'
          description: >-
            Its runs are unknown, and no new ones go there. `regency status` gives the error.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/peer-cluster-unreachable.md'

      - alert: RegencyPeerClustersInvalid
        expr: max by (cluster, subject) (regency:problem:present{problem="peer-clusters-invalid"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.subject }} cannot load its file of peer clusters'
          description: >-
            The last valid file stays in force, and a restart would fail. `regency status` gives the cause.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/peer-clusters-invalid.md'

  # Shares of time, for objectives. That of an app needs the job `regency-master-workloads`.
  - name: regency-availability
    interval: 1m
    rules:
      - record: regency:writes:availability_1h
        expr: avg_over_time(regency:writes:available[1h])
      - record: regency:writes:availability_1d
        expr: avg_over_time(regency:writes:availability_1h[1d])

      - record: regency:app:availability_1h
        expr: avg_over_time(regency:app:available[1h])

      # For an objective of 99.9 %: in an hour 2 % of a month's budget went, or in a day 10 %. It tells of outages that
      # are each too short to page. The second condition of each ends it when the loss has stopped.
      - alert: RegencyWritesBudgetBurns
        expr: >-
          ((1 - regency:writes:availability_1h > 14.4 * 0.001
              and on(cluster) min_over_time(regency:writes:available[15m]) == 0
              and on(cluster) regency:writes:available offset 1h)
            or (1 - regency:writes:availability_1d > 3 * 0.001
              and on(cluster) regency:writes:availability_1h < 1 - 3 * 0.001
              and on(cluster) regency:writes:available offset 1d))
          unless on(cluster) (max_over_time(regency:outage:firing[2h])
            unless on(cluster) ALERTS{alertname="RegencyWritesBudgetBurns", alertstate="firing"})
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: writes failed {{ $value | humanizePercentage }} of the time
          description: Short outages add up. `regency status --leader-changes` lists them.
          runbook_url: '{{ or $externalLabels.runbooks "deploy/runbooks" }}/writes-budget-burns.md'
