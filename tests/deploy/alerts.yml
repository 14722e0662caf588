# `promtool test rules`: each alert of deploy/prometheus/alerts.yml fires for its fault, and only then.
rule_files: [../../deploy/prometheus/alerts.yml]
evaluation_interval: 5s

tests:
  - name: a cluster without faults has no alert
    interval: 5s
    input_series: &calm
      - {series: 'up{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_raft_role{job="swoosh", instance="a", role="leader"}', values: 1x200}
      - {series: 'swoosh_raft_faults_left{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_raft_peer_reachable{job="swoosh", instance="a", peer="b"}', values: 1x200}
      - {series: 'swoosh_raft_peer_lag{job="swoosh", instance="a", peer="b"}', values: 3x200}
      - {series: 'swoosh_raft_peer_reachable{job="swoosh", instance="a", peer="c"}', values: 0x200}
      - {series: 'swoosh_raft_peer_lag{job="swoosh", instance="a", peer="c"}', values: 20000x200}
      - {series: 'swoosh_sync_seconds_bucket{job="swoosh", instance="a", le="+Inf"}', values: 7+5x200}
      - {series: 'swoosh_sync_seconds_bucket{job="swoosh", instance="a", le="0.5"}', values: 4+5x200}
      - {series: 'swoosh_raft_elections_total{job="swoosh", instance="a"}', values: 2x200}
      - {series: 'swoosh_halted{job="swoosh", instance="a"}', values: 0x200}
      - {series: 'swoosh_disk_stalled_seconds{job="swoosh", instance="a"}', values: 0x200}
      - {series: 'swoosh_disk_free_bytes{job="swoosh", instance="a"}', values: 90000000000x200}
      - {series: 'swoosh_provider_ok{job="swoosh", instance="a", provider="retention"}', values: 1x200}
      - {series: 'swoosh_snapshot_check_running_seconds{job="swoosh", instance="a"}', values: 0+5x200}
      - {series: 'swoosh_clock_ok{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_ready{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_policy_agrees{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_peer_forwardable{job="swoosh", instance="a", peer="b"}', values: 1x200}
      - {series: 'swoosh_settings_differ{job="swoosh", instance="a", setting="whoosh.tokens"}', values: 0x200}
      - {series: 'swoosh_outbound_left_seconds{job="swoosh", instance="a"}', values: 90000x200}
      - {series: 'swoosh_backup_failed{job="swoosh", instance="a"}', values: 0x200}
      - {series: 'swoosh_quarantine_total{job="swoosh", instance="a"}', values: 4x200}
      - {series: 'swoosh_outbox_oldest_seconds{job="swoosh", instance="a", sink="bubble"}', values: 2x200}
      - {series: 'swoosh_backup_age_seconds{job="swoosh", instance="a"}', values: 900000x200}
      - {series: 'swoosh_backup_age_seconds{job="swoosh", instance="b"}', values: 90000x200}
      - {series: 'swoosh_limit_used_ratio{job="swoosh", instance="a", limit="identities"}', values: 0.79x200}
      - {series: 'swoosh_license_left_seconds{job="swoosh", instance="a"}', values: 2600000x200}
      - {series: 'swoosh_license_active{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_license_active{job="swoosh", instance="b"}', values: 0x200}
      - {series: 'swoosh_provider_ok{job="swoosh", instance="a", provider="license"}', values: 1x200}
    promql_expr_test: &none
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 15m, exp_samples: []}

  - name: a token may be changed node by node, but not be forgotten on one
    interval: 5s
    input_series:
      - {series: 'swoosh_settings_differ{job="swoosh", instance="a", setting="whoosh.tokens"}', values: 0x11 1x200}
      - {series: 'swoosh_settings_differ{job="swoosh", instance="c", setting="whoosh.tokens"}', values: 0x11 2x200}
      - {series: 'swoosh_settings_differ{job="swoosh", instance="a", setting="http.read_tokens"}', values: 0x11 1x55 0x140}
      - {series: 'swoosh_settings_differ{job="swoosh", instance="a", setting="policy"}', values: 1x200}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 5m55s, exp_samples: []}
      - expr: count by (alertname, setting) (ALERTS{alertstate="firing"})
        eval_time: 6m5s
        exp_samples: [{labels: '{alertname="SwooshSettingsDiffer", setting="whoosh.tokens"}', value: 1}]

  - name: a node has moved, and one of the others was not told
    interval: 5s
    input_series:
      - {series: 'swoosh_peer_forwardable{job="swoosh", instance="a", peer="c"}', values: 0x200}
      - {series: 'swoosh_peer_forwardable{job="swoosh", instance="b", peer="c"}', values: 1x200}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 55s, exp_samples: []}
      - expr: count by (alertname, peer) (ALERTS{alertstate="firing"})
        eval_time: 65s
        exp_samples: [{labels: '{alertname="SwooshPeerUnreachable", peer="c"}', value: 1}]

  - name: an archive that cannot be written has its own alert, and only that
    interval: 5s
    input_series:
      - {series: 'swoosh_provider_ok{job="swoosh", instance="a", provider="retention"}', values: 0x200}
      - {series: 'swoosh_provider_ok{job="swoosh", instance="a", provider="archive"}', values: 0x200}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 4m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="SwooshRemovalHeldUp"}', value: 1}]

  - name: a certificate for callers may be short-lived
    interval: 5s
    input_series:
      # Of a's six days, four are left. Of b's year, 20 days are left.
      - {series: 'swoosh_caller_certificate_left_seconds{job="swoosh", instance="a"}', values: 345600x20}
      - {series: 'swoosh_caller_certificate_expiring{job="swoosh", instance="a"}', values: 0x20}
      - {series: 'swoosh_caller_certificate_left_seconds{job="swoosh", instance="b"}', values: 1728000x20}
      - {series: 'swoosh_caller_certificate_expiring{job="swoosh", instance="b"}', values: 1x20}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: [{labels: '{alertname="SwooshCallerCertificateExpires", instance="b"}', value: 1}]
    alert_rule_test:
      - alertname: SwooshCallerCertificateExpires
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: swoosh, instance: b}
            exp_annotations:
              summary: The certificate that b shows to callers expires in 20d 0h 0m 0s.
              runbook: docs/security.md#tls-for-callers

  - name: a license that is renewed may have a short grace
    interval: 5s
    input_series:
      - {series: 'swoosh_outbound_left_seconds{job="swoosh", instance="a"}', values: 4000x200}
      - {series: 'swoosh_provider_ok{job="swoosh", instance="a", provider="kaching"}', values: 1x200}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="SwooshLicenseEnds"})', eval_time: 15m, exp_samples: []}

  - name: a single node may have no member to lose
    interval: 5s
    input_series:
      - {series: 'up{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_raft_role{job="swoosh", instance="a", role="leader"}', values: 1x200}
      - {series: 'swoosh_raft_faults_left{job="swoosh", instance="a"}', values: 0x200}
    promql_expr_test: *none

  - name: everything fails
    interval: 5s
    input_series:
      - {series: 'up{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'up{job="swoosh", instance="b"}', values: 0x200}
      - {series: 'swoosh_raft_role{job="swoosh", instance="a", role="leader"}', values: 0x200}
      - {series: 'swoosh_raft_faults_left{job="swoosh", instance="a"}', values: 0x200}
      - {series: 'swoosh_raft_peer_reachable{job="swoosh", instance="a", peer="b"}', values: 1x200}
      - {series: 'swoosh_raft_peer_lag{job="swoosh", instance="a", peer="b"}', values: 20000x200}
      - {series: 'swoosh_raft_elections_total{job="swoosh", instance="a"}', values: 0+1x200}
      - {series: 'swoosh_halted{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_disk_stalled_seconds{job="swoosh", instance="a"}', values: 2x200}
      - {series: 'swoosh_disk_free_bytes{job="swoosh", instance="a"}', values: 1000000x200}
      - {series: 'swoosh_snapshot_check_running_seconds{job="swoosh", instance="a"}', values: 1500+5x200}
      - {series: 'swoosh_clock_ok{job="swoosh", instance="a"}', values: 0x200}
      - {series: 'swoosh_certificate_left_seconds{job="swoosh", instance="a"}', values: 86400x200}
      - {series: 'swoosh_certificate_expiring{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_ready{job="swoosh", instance="a"}', values: 0x200}
      - {series: 'swoosh_policy_agrees{job="swoosh", instance="a"}', values: 0x200}
      - {series: 'swoosh_raft_link_broken{job="swoosh", instance="a", member="a", peer="c"}', values: 1x200}
      - {series: 'swoosh_restart_due{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_recent_crashes{job="swoosh", instance="a"}', values: 3x200}
      - {series: 'swoosh_project_cache_too_small{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_outbound_left_seconds{job="swoosh", instance="a"}', values: 1800x200}
      - {series: 'swoosh_quarantine_total{job="swoosh", instance="a"}', values: 0+1x200}
      - {series: 'swoosh_outbox_oldest_seconds{job="swoosh", instance="a", sink="bubble"}', values: 900x200}
      - {series: 'swoosh_backup_age_seconds{job="swoosh", instance="a"}', values: 94000x200}
      - {series: 'swoosh_backup_failed{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_limit_used_ratio{job="swoosh", instance="a", limit="identities"}', values: 0.8x200}
      - {series: 'swoosh_license_left_seconds{job="swoosh", instance="c"}', values: 2500000x200}
      - {series: 'swoosh_license_active{job="swoosh", instance="a"}', values: 0x200}
      - {series: 'swoosh_projects_recovering{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_projects_without_runner{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_projects_degraded{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_provider_ok{job="swoosh", instance="a", provider="license"}', values: 0x200}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SwooshNodeDown"}', value: 1}
          - {labels: '{alertname="SwooshNodeNotReady"}', value: 1}
          - {labels: '{alertname="SwooshPolicyDiffers"}', value: 1}
          - {labels: '{alertname="SwooshLinkBroken"}', value: 1}
          - {labels: '{alertname="SwooshRestartDue"}', value: 1}
          - {labels: '{alertname="SwooshNodeRestarts"}', value: 1}
          - {labels: '{alertname="SwooshProjectRecovering"}', value: 1}
          - {labels: '{alertname="SwooshProjectWithoutRunner"}', value: 1}
          - {labels: '{alertname="SwooshProjectDegraded"}', value: 1}
          - {labels: '{alertname="SwooshProjectCacheTooSmall"}', value: 1}
          - {labels: '{alertname="SwooshElectionStorm"}', value: 1}
          - {labels: '{alertname="SwooshNodesDisagree"}', value: 1}
          - {labels: '{alertname="SwooshNodeBehind"}', value: 1}
          - {labels: '{alertname="SwooshDiskSlow"}', value: 1}
          - {labels: '{alertname="SwooshDiskLow"}', value: 1}
          - {labels: '{alertname="SwooshSnapshotCheckBehind"}', value: 1}
          - {labels: '{alertname="SwooshClockWrong"}', value: 1}
          - {labels: '{alertname="SwooshCertificateExpires"}', value: 1}
          - {labels: '{alertname="SwooshLicenseEnds"}', value: 1}
          - {labels: '{alertname="SwooshQuarantine"}', value: 1}
          - {labels: '{alertname="SwooshBackupOld"}', value: 1}
          - {labels: '{alertname="SwooshBackupFailed"}', value: 1}
          - {labels: '{alertname="SwooshLimitNear"}', value: 1}
          - {labels: '{alertname="SwooshLicenseExpires"}', value: 1}
          - {labels: '{alertname="SwooshRecordsNotDelivered"}', value: 1}
          - {labels: '{alertname="SwooshOutsideSystem"}', value: 1}

  - name: slow syncs that ended between two scrapes
    interval: 5s
    input_series:
      - {series: 'swoosh_disk_stalled_seconds{job="swoosh", instance="a"}', values: 0x200}
      - {series: 'swoosh_sync_seconds_bucket{job="swoosh", instance="a", le="+Inf"}', values: 7+5x200}
      - {series: 'swoosh_sync_seconds_bucket{job="swoosh", instance="a", le="0.5"}', values: 4+4x200}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing", alertname="SwooshDiskSlow"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="SwooshDiskSlow", instance="a"}', value: 1}]

  - name: a link that stays slow, and one that was slow for a moment
    interval: 5s
    input_series:
      - {series: 'swoosh_slow_part_seconds{job="swoosh", instance="a", part="link", peer="c"}', values: 0.8x40}
      - {series: 'swoosh_slow_part_seconds{job="swoosh", instance="b", part="link", peer="c"}', values: 0.8x4 stale}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing", alertname="SwooshNodeSlow"})
        eval_time: 3m
        exp_samples: [{labels: '{alertname="SwooshNodeSlow", instance="a"}', value: 1}]

  - name: no node answers at all
    interval: 5s
    input_series:
      - {series: 'up{job="swoosh", instance="a"}', values: 0x200}
      - {series: 'up{job="swoosh", instance="b"}', values: 0x200}
    promql_expr_test:
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[2m]))
        eval_time: 2m
        exp_samples: [{labels: '{alertname="SwooshUnreachable"}', value: 1}]

  - name: service discovery drops all targets
    interval: 5s
    input_series:
      - {series: 'up{job="swoosh", instance="a"}', values: 1 stale}
    promql_expr_test:
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[2m]))
        eval_time: 2m
        exp_samples: [{labels: '{alertname="SwooshUnreachable"}', value: 1}]

  - name: only the leader cannot be scraped
    interval: 5s
    input_series:
      - {series: 'up{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'up{job="swoosh", instance="b"}', values: 0x200}
      - {series: 'swoosh_ready{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_accepts_work{job="swoosh", instance="a"}', values: 1x200}
    promql_expr_test:
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[3m]))
        eval_time: 3m
        exp_samples: [{labels: '{alertname="SwooshNodeDown"}', value: 1}]

  - name: the majority is lost, and so the license is not renewed
    interval: 5s
    input_series:
      - {series: 'up{job="swoosh", instance="a"}', values: 1x200}
      - {series: 'swoosh_raft_faults_left{job="swoosh", instance="a"}', values: 0x200}
      - {series: 'swoosh_raft_peer_reachable{job="swoosh", instance="a", peer="b"}', values: 0x200}
      - {series: 'swoosh_license_active{job="swoosh", instance="a"}', values: 0x200}
    promql_expr_test:
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[3m]))
        eval_time: 3m
        exp_samples: [{labels: '{alertname="SwooshNoLeader"}', value: 1}]

  - name: a denied license pages once
    interval: 5s
    input_series:
      - {series: 'swoosh_raft_role{job="swoosh", instance="a", role="leader"}', values: 1x200}
      - {series: 'swoosh_license_active{job="swoosh", instance="a"}', values: 0x200}
      - {series: 'swoosh_outbound_left_seconds{job="swoosh", instance="a"}', values: 0x200}
      - {series: 'swoosh_work_refused{job="swoosh", instance="a", cause="no_license"}', values: 1x200}
    promql_expr_test:
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing", severity="critical"}[3m]))
        eval_time: 3m
        exp_samples: [{labels: '{alertname="SwooshLicenseNotActive"}', value: 1}]

  - name: nodes restart back to back, and then one stays away
    interval: 5s
    input_series:
      - {series: 'swoosh_raft_role{job="swoosh", instance="a", role="leader"}', values: 1x200}
      - {series: 'swoosh_raft_faults_left{job="swoosh", instance="a"}', values: 0x200}
      - {series: 'swoosh_raft_peer_reachable{job="swoosh", instance="a", peer="b"}', values: 0x200}
      - {series: 'swoosh_recovery_time_seconds{job="swoosh", instance="b"}', values: _x9 2x8 stale}
      - {series: 'swoosh_recovery_time_seconds{job="swoosh", instance="c"}', values: 1x8 stale _x8 3x100}
    promql_expr_test:
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[135s]))
        eval_time: 135s
        exp_samples: []
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[3m]))
        eval_time: 3m
        exp_samples: [{labels: '{alertname="SwooshNoMajorityToLose"}', value: 1}]

  - name: a disk is below a large reserve
    interval: 5s
    input_series:
      - {series: 'swoosh_disk_free_bytes{job="swoosh", instance="a"}', values: 9000000000x30}
      - {series: 'swoosh_disk_low{job="swoosh", instance="a"}', values: 1x30}
    promql_expr_test:
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[2m]))
        eval_time: 2m
        exp_samples: [{labels: '{alertname="SwooshDiskLow"}', value: 1}]

  - name: a project waits for agents, and another for a review
    interval: 5s
    input_series:
      - {series: 'swoosh_project_wait_seconds{job="swoosh", instance="a", party="agents"}', values: 800+5x40}
      - {series: 'swoosh_project_wait_seconds{job="swoosh", instance="a", party="person"}', values: 40000+5x40}
    promql_expr_test:
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[1m]))
        eval_time: 1m
        exp_samples: []
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[2m]))
        eval_time: 2m
        exp_samples: [{labels: '{alertname="SwooshProjectWaiting"}', value: 1}]

  - name: a cluster has no helper, gets one, and loses it
    interval: 5s
    input_series:
      - {series: 'swoosh_helpers{job="swoosh", instance="a"}', values: 0x71 1x11 0x100}
    promql_expr_test:
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[11m]))
        eval_time: 11m
        exp_samples: []
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[13m]))
        eval_time: 13m
        exp_samples: [{labels: '{alertname="SwooshHelperGone"}', value: 1}]

  - name: the helper may be at a node that cannot be scraped
    interval: 5s
    input_series:
      - {series: 'swoosh_helpers{job="swoosh", instance="a"}', values: 0x100}
      - {series: 'swoosh_helpers{job="swoosh", instance="b"}', values: 1 stale}
      - {series: 'swoosh_raft_peer_reachable{job="swoosh", instance="a", peer="b"}', values: 1x100}
    promql_expr_test:
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[7m]))
        eval_time: 7m
        exp_samples: []
