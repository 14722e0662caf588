# Prometheus alerts for a SWOOSH cluster. Each alert's `runbook` names the section of the manual that says what to do.
# Every node counts what it applies, so the expressions take the maximum over the nodes, never the sum.
# One cause gives one critical alert, so an alert is silent while another one explains it.
groups:
  - name: swoosh
    rules:
      # Service discovery may drop the targets, so those of the last hour count too.
      - record: swoosh:unreachable:bool
        expr: group by (job) (last_over_time(up{job="swoosh"}[1h])) unless on (job) up == 1
      # A follower is ready only while it has a leader, even if Prometheus cannot reach that.
      - record: swoosh:leaderless:bool
        expr: >-
          group by (job) (up{job="swoosh"} == 1 or swoosh_raft_role)
          unless on (job) (swoosh_raft_role{role="leader"} == 1 or swoosh_ready == 1)
      - record: swoosh:refusing:bool
        expr: group by (job, cause) (swoosh_work_refused == 1 and on (job, instance) swoosh_raft_role{role="leader"} == 1)
      - alert: SwooshUnreachable
        expr: swoosh:unreachable:bool
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: Prometheus reaches no node. Suspect the load balancer or the network first, since the nodes may still run.
          runbook: docs/troubleshooting.md#no-node-responds
      - alert: SwooshNoLeader
        expr: swoosh:leaderless:bool unless on (job) swoosh_halted > 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader and accepts nothing.
          runbook: docs/troubleshooting.md#no-leader
      - alert: SwooshRefusesWork
        # The excluded causes have alerts of their own.
        expr: swoosh:refusing:bool{cause!~"diverged|no_license"}
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The leader refuses work, with the cause {{ $labels.cause }}; `swoosh status` says more."
          runbook: docs/troubleshooting.md
      - alert: SwooshNodeDown
        expr: up{job="swoosh"} == 0 unless on (job) swoosh:unreachable:bool
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond."
          runbook: docs/troubleshooting.md#a-node-is-down
      - alert: SwooshNodeRestarts
        # The node counts its own crashes, so planned restarts do not add up. The window covers the times when it is down.
        expr: last_over_time(swoosh_recent_crashes[2m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has crashed {{ $value }} times in ten minutes; `swoosh events` says how."
          runbook: docs/troubleshooting.md#a-node-is-down
      - alert: SwooshNodeNotReady
        expr: swoosh_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running but not ready; its /health says why."
          runbook: docs/troubleshooting.md#a-node-is-behind
      - alert: SwooshPeerUnreachable
        expr: min by (job, peer) (swoosh_peer_forwardable) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} takes part in consensus, but other nodes cannot forward proposals to it."
          runbook: docs/troubleshooting.md#a-node-cannot-be-reached-at-its-address
      - alert: SwooshLinkBroken
        expr: max by (job, member, peer) (swoosh_raft_link_broken) > 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "The link between {{ $labels.member }} and {{ $labels.peer }} is broken."
          runbook: docs/troubleshooting.md#a-link-is-broken
      - alert: SwooshNoMajorityToLose
        # The wait begins again whenever a node has come back, so a rolling restart does not add up.
        expr: >-
          max by (job) (swoosh_raft_faults_left) < 1 and on (job) swoosh_raft_peer_reachable
          unless on (job) (swoosh:leaderless:bool or swoosh:refusing:bool{cause!="no_license"})
          unless on (job) (swoosh_recovery_time_seconds unless swoosh_recovery_time_seconds == swoosh_recovery_time_seconds offset 15s)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The next node that fails stops the cluster.
          runbook: docs/troubleshooting.md#a-machine-is-lost
      - alert: SwooshElectionStorm
        expr: max by (job) (increase(swoosh_raft_elections_total[10m])) > 5
        labels: {severity: warning}
        annotations:
          summary: The cluster had {{ $value | printf "%.0f" }} leaders in ten minutes.
          runbook: docs/troubleshooting.md#outages-and-frequent-elections
      - alert: SwooshNodesDisagree
        expr: max by (job) (swoosh_halted) > 0
        labels: {severity: critical}
        annotations:
          summary: No majority agrees on the state, so the cluster accepts nothing.
          runbook: docs/troubleshooting.md#nodes-disagree
      - alert: SwooshNodeBehind
        # Only reachable nodes count: a new leader reports its whole log as the lag of a node that is down.
        expr: max by (job, peer) (swoosh_raft_peer_lag * swoosh_raft_peer_reachable) > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is {{ $value }} log entries behind."
          runbook: docs/troubleshooting.md#a-node-is-behind
      - alert: SwooshDiskSlow
        # Fires for one sync that is stuck, or for several slow ones that finished between scrapes.
        expr: >-
          max_over_time(swoosh_disk_stalled_seconds[5m]) > 0.5 or
          increase(swoosh_sync_seconds_bucket{le="+Inf"}[5m])
          - ignoring(le) increase(swoosh_sync_seconds_bucket{le="0.5"}[5m]) > 1
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.instance }} has recently taken more than half a second to sync.
          runbook: docs/troubleshooting.md#a-disk-is-slow-or-full
      - alert: SwooshNodeSlow
        expr: max_over_time(swoosh_slow_part_seconds[1m]) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            The {{ $labels.part }} of {{ $labels.instance }}{{ with $labels.peer }} to {{ . }}{{ end }} is slow:
            it causes delays of {{ $value | humanizeDuration }}.
          runbook: docs/troubleshooting.md#a-node-is-slow
      - alert: SwooshCertificateExpires
        expr: swoosh_certificate_left_seconds and swoosh_certificate_expiring == 1
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook: docs/troubleshooting.md#a-certificate-expires
      - alert: SwooshCallerCertificateExpires
        # The node decides, since the time for a warning depends on the certificate's lifetime.
        expr: swoosh_caller_certificate_left_seconds and swoosh_caller_certificate_expiring == 1
        labels: {severity: warning}
        annotations:
          summary: "The certificate that {{ $labels.instance }} shows to callers expires in {{ $value | humanizeDuration }}."
          runbook: docs/security.md#tls-for-callers
      - alert: SwooshDiskLow
        expr: >-
          (swoosh_disk_free_bytes < 1073741824 or (swoosh_disk_free_bytes and swoosh_disk_low == 1))
          unless on (job) swoosh:refusing:bool{cause="disk_low"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left. Below disk_free_min_mib, a leader refuses proposals."
          runbook: docs/troubleshooting.md#a-disk-is-slow-or-full
      - alert: SwooshDiskFillsUp
        # A week leaves time to enlarge a disk. The wait outlasts the first filling of the log and the write buffers.
        expr: swoosh_disk_left_seconds < 604800
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "At the present rate, the disk of {{ $labels.instance }} is full in {{ $value | humanizeDuration }}."
          runbook: docs/troubleshooting.md#a-disk-fills-up
      - alert: SwooshSnapshotCheckBehind
        # A check gets only idle processor time. Until it ends, the node keeps its whole log and its old snapshots.
        expr: swoosh_snapshot_check_running_seconds > 1800
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has been checking a snapshot for {{ $value | humanizeDuration }}, so its disk fills.
          runbook: docs/troubleshooting.md#snapshot-checks-fall-behind
      - alert: SwooshClockWrong
        expr: swoosh_clock_ok == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.instance }} differs from the cluster's.
          runbook: docs/troubleshooting.md#a-clock-is-wrong
      - alert: SwooshLicenseExpires
        expr: max by (job) (swoosh_license_left_seconds unless swoosh_license_active == 0) < 2592000 > 0
        labels: {severity: warning}
        annotations:
          summary: The license expires in {{ $value | humanizeDuration }}.
          runbook: docs/troubleshooting.md#the-license
      - alert: SwooshLicenseNotActive
        # A cluster that can write nothing cannot renew its license either.
        expr: >-
          max by (job) (swoosh_license_active) == 0
          unless on (job) (swoosh:leaderless:bool or swoosh_halted > 0 or swoosh:refusing:bool{cause!="no_license"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no active license, so no new project starts.
          runbook: docs/troubleshooting.md#the-license
      - alert: SwooshLicenseEnds
        # Fires an hour into the usual grace period of a day. With a shorter grace period (license_grace_ms), less than
        # 23 hours are left even when all is well, so the renewal must also be failing, or the time must have run out.
        expr: >-
          max by (job) (swoosh_outbound_left_seconds) < 82800
          and (min by (job) (swoosh_provider_ok{provider=~"kaching|license"}) == 0 or max by (job) (swoosh_outbound_left_seconds) == 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The license allows outside traffic for {{ $value | humanizeDuration }} more.
          runbook: docs/troubleshooting.md#the-license
      - alert: SwooshQuarantine
        expr: max by (job) (increase(swoosh_quarantine_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: A project was quarantined in the last ten minutes. Only a person can release it.
          runbook: docs/troubleshooting.md#a-project-is-quarantined
      - alert: SwooshProjectRecovering
        expr: max by (job) (max_over_time(swoosh_projects_recovering[2m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A project stays in RECOVERY, because most of its council is absent.
          runbook: docs/councils.md#when-a-project-waits
      - alert: SwooshProjectDegraded
        expr: max by (job) (max_over_time(swoosh_projects_degraded[2m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A project's environment stays DEGRADED.
          runbook: docs/councils.md#when-a-project-waits
      - alert: SwooshProjectWithoutRunner
        expr: max by (job) (max_over_time(swoosh_projects_without_runner[2m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The runners of a project are all gone, or cannot work.
          runbook: docs/councils.md#when-a-project-waits
      - alert: SwooshProjectWaiting
        # People get a day for a review or an answer.
        expr: >-
          max by (job, party) (swoosh_project_wait_seconds{party!="person"}) > 900
          or max by (job, party) (swoosh_project_wait_seconds{party="person"}) > 86400
        labels: {severity: warning}
        annotations:
          summary: >-
            A project has waited {{ $value | humanizeDuration }} for the {{ $labels.party }} to act;
            `swoosh projects` says which, and for what.
          runbook: docs/councils.md#when-a-project-waits
      - alert: SwooshHelperGone
        # A helper may be connected to a running node that Prometheus cannot reach, and cannot connect without a leader.
        expr: >-
          sum by (job) (swoosh_helpers) == 0 and max by (job) (max_over_time(swoosh_helpers[1d])) > 0
          and count by (job) (swoosh_helpers) > (max by (job) (sum by (job, instance) (swoosh_raft_peer_reachable)) or sum by (job) (swoosh_helpers))
          unless on (job) swoosh:leaderless:bool
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No helper is connected any more, so nothing is merged in the projects that it has served.
          runbook: docs/deploy.md#the-helper
      - alert: SwooshPolicyDiffers
        expr: swoosh_policy_agrees == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a policy file that differs from the cluster's active policy."
          runbook: docs/security.md#write-a-policy
      - alert: SwooshSettingsDiffer
        # Settings are changed node by node, which takes a while. The policy has its own alert.
        expr: max by (job, setting) (swoosh_settings_differ{setting!="policy"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.setting }} is not the same on all nodes; `swoosh status` says where it differs."
          runbook: docs/troubleshooting.md#settings-differ
      - alert: SwooshRestartDue
        expr: swoosh_restart_due > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} needs a restart to apply its changed configuration."
          runbook: docs/operations.md#restart-nodes
      - alert: SwooshProjectCacheTooSmall
        expr: swoosh_project_cache_too_small > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The projects in use do not fit into the cache of {{ $labels.instance }}."
          runbook: docs/operations.md#size-the-memory
      - alert: SwooshBackupOld
        # One night has been missed. A node that is behind knows only an earlier backup, so the minimum counts.
        expr: min by (job) (swoosh_backup_age_seconds) > 93600
        labels: {severity: warning}
        annotations:
          summary: No backup has finished for {{ $value | humanizeDuration }}.
          runbook: docs/troubleshooting.md#a-backup-is-overdue
      - alert: SwooshBackupFailed
        expr: max by (job) (swoosh_backup_failed) == 1
        labels: {severity: warning}
        annotations:
          summary: The last backup has failed, and swoosh status shows why.
          runbook: docs/troubleshooting.md#a-backup-is-overdue
      - alert: SwooshLimitNear
        expr: max by (job, limit) (swoosh_limit_used_ratio) >= 0.8
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the limit {{ $labels.limit }} is used."
          runbook: docs/troubleshooting.md#a-limit-is-near
      - alert: SwooshRecordsNotDelivered
        expr: max by (job, sink) (swoosh_outbox_oldest_seconds) > 600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.sink }} lacks records that are {{ $value | humanizeDuration }} old."
          runbook: docs/troubleshooting.md#records-are-not-delivered
      - alert: SwooshRemovalHeldUp
        expr: min by (job) (swoosh_provider_ok{provider=~"retention|archive"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Old data is not removed, for example because the archive cannot be written; `swoosh status` says why.
          runbook: docs/troubleshooting.md#old-data-is-not-removed
      - alert: SwooshOutsideSystem
        expr: min by (job, provider) (swoosh_provider_ok{provider!~"retention|archive"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The provider {{ $labels.provider }} has a problem; /health of the leader names it."
          runbook: docs/troubleshooting.md

  # Service level objectives: docs/reference/metrics.md#service-level-objectives.
  # The alerts fire if a month's error budget would be gone within two days (measured over an hour) or five days (over
  # six hours). The alerts about steps also need more than ten bad steps, because with little traffic a single one
  # is a large share.
  - name: swoosh-promises
    rules:
      - record: swoosh:unavailable:rate5m
        expr: sum by (job) (rate(swoosh_proposals_total{outcome="undecided"}[5m]))
      - record: swoosh:unavailable:ratio5m
        expr: swoosh:unavailable:rate5m / (sum by (job) (rate(swoosh_proposals_total[5m])) > 0)
      - record: swoosh:slow:rate5m
        expr: >-
          sum by (job) (rate(swoosh_state_advance_latency_seconds_bucket{le="+Inf"}[5m]))
          - sum by (job) (rate(swoosh_state_advance_latency_seconds_bucket{le="0.25"}[5m]))
      - record: swoosh:slow:ratio5m
        expr: swoosh:slow:rate5m / (sum by (job) (rate(swoosh_state_advance_latency_seconds_bucket{le="+Inf"}[5m])) > 0)
      - record: swoosh:very_slow:rate5m
        expr: >-
          sum by (job) (rate(swoosh_state_advance_latency_seconds_bucket{le="+Inf"}[5m]))
          - sum by (job) (rate(swoosh_state_advance_latency_seconds_bucket{le="1.0"}[5m]))
      - record: swoosh:very_slow:ratio5m
        expr: swoosh:very_slow:rate5m / (sum by (job) (rate(swoosh_state_advance_latency_seconds_bucket{le="+Inf"}[5m])) > 0)
      # A node that is down counts no refusals, so outages are measured as the time since a leader last accepted work.
      - record: swoosh:served:timestamp
        expr: >-
          max by (job) (swoosh_raft_role{role="leader"} == 1 and on (job, instance) swoosh_ready == 1
          unless on (job, instance) swoosh_accepts_work == 0) * time()
          or (max by (job) (swoosh_ready == 1 and swoosh_accepts_work == 1) unless on (job) swoosh_raft_role{role="leader"} == 1) * time()
          or (swoosh:served:timestamp and on (job) up)
      - record: swoosh:outage:seconds
        expr: time() - swoosh:served:timestamp
      - record: swoosh:outage:ratio5m
        expr: sum_over_time((swoosh:outage:seconds > bool 0)[5m:5s]) / 60
      - alert: SwooshOutages
        expr: >-
          (sum_over_time(swoosh:outage:ratio5m[1h:1m]) / 60 > 0.0144 and swoosh:outage:ratio5m > 0.0144)
          or (sum_over_time(swoosh:outage:ratio5m[6h:5m]) / 72 > 0.006 and avg_over_time(swoosh:outage:ratio5m[30m]) > 0.006)
        labels: {severity: warning}
        annotations:
          summary: The cluster accepted no work, or could not be reached, for {{ $value | humanizePercentage }} of the recent time.
          runbook: docs/troubleshooting.md#outages-and-frequent-elections
      - alert: SwooshUnavailable
        expr: >-
          ((sum by (job) (increase(swoosh_proposals_total{outcome="undecided"}[1h])) > 10)
          / sum by (job) (increase(swoosh_proposals_total[1h])) > 0.0144 and swoosh:unavailable:ratio5m > 0.0144
          or (sum by (job) (increase(swoosh_proposals_total{outcome="undecided"}[6h])) > 10)
          / sum by (job) (increase(swoosh_proposals_total[6h])) > 0.006 and avg_over_time(swoosh:unavailable:ratio5m[30m]) > 0.006)
          unless on (job) last_over_time(ALERTS{alertstate="firing", alertname=~"Swoosh(NoLeader|RefusesWork|NodesDisagree|Unreachable)"}[40m])
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The cluster has recently failed to decide {{ $value | humanizePercentage }} of the proposals.
          runbook: docs/troubleshooting.md#outages-and-frequent-elections
      - alert: SwooshSlow
        expr: >-
          (avg_over_time(swoosh:slow:ratio5m[1h]) > 0.144 and swoosh:slow:ratio5m > 0.144
          and sum_over_time(swoosh:slow:rate5m[1h:1m]) * 60 > 10)
          or (avg_over_time(swoosh:slow:ratio5m[6h]) > 0.06 and avg_over_time(swoosh:slow:ratio5m[30m]) > 0.06
          and sum_over_time(swoosh:slow:rate5m[6h:1m]) * 60 > 10)
        labels: {severity: warning}
        annotations:
          summary: Recently, {{ $value | humanizePercentage }} of the proposals took longer than 250 ms.
          runbook: docs/troubleshooting.md#a-disk-is-slow-or-full
      - alert: SwooshVerySlow
        expr: >-
          (avg_over_time(swoosh:very_slow:ratio5m[1h]) > 0.0144 and swoosh:very_slow:ratio5m > 0.0144
          and sum_over_time(swoosh:very_slow:rate5m[1h:1m]) * 60 > 10)
          or (avg_over_time(swoosh:very_slow:ratio5m[6h]) > 0.006 and avg_over_time(swoosh:very_slow:ratio5m[30m]) > 0.006
          and sum_over_time(swoosh:very_slow:rate5m[6h:1m]) * 60 > 10)
        labels: {severity: warning}
        annotations:
          summary: Recently, {{ $value | humanizePercentage }} of the proposals took longer than a second.
          runbook: docs/troubleshooting.md#a-disk-is-slow-or-full
