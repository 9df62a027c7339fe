# Tests of alerts.yml. Each rule has a case in which it fires, and one in which it does not. Run them with: promtool test rules alerts_test.yml
rule_files: [alerts.yml]
tests:
  - name: "NoLeader: no member knows a leader"
    interval: 1m
    input_series:
      - {series: 'replkv_has_leader{job="replkv",member="a"}', values: 0x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvNoLeader",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "NoLeader: a leader"
    interval: 1m
    input_series:
      - {series: 'replkv_has_leader{job="replkv",member="a"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvNoLeader",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "NoLeader: one of two clusters was never up"
    interval: 1m
    input_series:
      - {series: 'replkv_has_leader{job="replkv-other",member="a"}', values: 1x30}
      - {series: 'up{job="replkv"}', values: 0x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvNoLeader",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "NoLeader: the targets of one of two clusters vanish"
    interval: 1m
    input_series:
      - {series: 'replkv_has_leader{job="replkv-other",member="a"}', values: 1x30}
      - {series: 'replkv_has_leader{job="replkv",member="a"}', values: 1x4 stale}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvNoLeader",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "NoLeader: a pod is replaced"
    interval: 1m
    input_series:
      - {series: 'replkv_has_leader{job="replkv",member="a"}', values: 1x4 stale}
      - {series: 'replkv_has_leader{job="replkv",member="b"}', values: _x4 1x26}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvNoLeader",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "NextFailureStopsTheCluster: a voter is silent"
    interval: 1m
    input_series:
      - {series: 'replkv_peer_contact_age_seconds{job="replkv",member="a",peer="b"}', values: 60x30}
      - {series: 'replkv_members{job="replkv",member="a",suffrage="voter"}', values: 3x30}
      - {series: 'replkv_role{job="replkv",member="a",role="leader"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvNextFailureStopsTheCluster",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "NextFailureStopsTheCluster: only a spare is silent"
    interval: 1m
    input_series:
      - {series: 'replkv_peer_contact_age_seconds{job="replkv",member="a",peer="b"}', values: 1x30}
      - {series: 'replkv_peer_voter{job="replkv",member="a",peer="b"}', values: 1x30}
      - {series: 'replkv_peer_contact_age_seconds{job="replkv",member="a",peer="d"}', values: 60x30}
      - {series: 'replkv_peer_voter{job="replkv",member="a",peer="d"}', values: 0x30}
      - {series: 'replkv_members{job="replkv",member="a",suffrage="voter"}', values: 3x30}
      - {series: 'replkv_role{job="replkv",member="a",role="leader"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvNextFailureStopsTheCluster",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "NextFailureStopsTheCluster: a spare and a voter are silent"
    interval: 1m
    input_series:
      - {series: 'replkv_peer_contact_age_seconds{job="replkv",member="a",peer="b"}', values: 60x30}
      - {series: 'replkv_peer_voter{job="replkv",member="a",peer="b"}', values: 1x30}
      - {series: 'replkv_peer_contact_age_seconds{job="replkv",member="a",peer="d"}', values: 60x30}
      - {series: 'replkv_peer_voter{job="replkv",member="a",peer="d"}', values: 0x30}
      - {series: 'replkv_members{job="replkv",member="a",suffrage="voter"}', values: 3x30}
      - {series: 'replkv_role{job="replkv",member="a",role="leader"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvNextFailureStopsTheCluster",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "NextFailureStopsTheCluster: all answer"
    interval: 1m
    input_series:
      - {series: 'replkv_peer_contact_age_seconds{job="replkv",member="a",peer="b"}', values: 1x30}
      - {series: 'replkv_members{job="replkv",member="a",suffrage="voter"}', values: 3x30}
      - {series: 'replkv_role{job="replkv",member="a",role="leader"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvNextFailureStopsTheCluster",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "MemberDown: down"
    interval: 1m
    input_series:
      - {series: 'up{job="replkv",member="a"}', values: 0x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvMemberDown",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "MemberDown: stopped"
    interval: 1m
    input_series:
      - {series: 'replkv_role{job="replkv",member="a",role="stopped"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvMemberDown",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "MemberDown: up"
    interval: 1m
    input_series:
      - {series: 'up{job="replkv",member="a"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvMemberDown",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "DamagedFiles: damage stays"
    interval: 1m
    input_series:
      - {series: 'replkv_damaged{job="replkv",member="a"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvDamagedFiles",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "DamagedFiles: damage is repaired"
    interval: 1m
    input_series:
      - {series: 'replkv_damaged{job="replkv",member="a"}', values: 1x5 0x25}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvDamagedFiles",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "Repaired: a repair"
    interval: 1m
    input_series:
      - {series: 'replkv_repairs{job="replkv",member="a"}', values: 0x5 1x25}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvRepaired",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "Repaired: an old repair"
    interval: 1m
    input_series:
      - {series: 'replkv_repairs{job="replkv",member="a"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvRepaired",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "Quota: exceeded"
    interval: 1m
    input_series:
      - {series: 'replkv_quota_exceeded{job="replkv",member="a"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvQuota",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "Quota: not exceeded"
    interval: 1m
    input_series:
      - {series: 'replkv_quota_exceeded{job="replkv",member="a"}', values: 0x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvQuota",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "WritesAreSlow: slow writes"
    interval: 1m
    input_series:
      - {series: 'replkv_write_duration_seconds_bucket{job="replkv",member="a",le="0.05"}', values: 0+0x30}
      - {series: 'replkv_write_duration_seconds_bucket{job="replkv",member="a",le="5"}', values: 0+60x30}
      - {series: 'replkv_write_duration_seconds_bucket{job="replkv",member="a",le="+Inf"}', values: 0+60x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvWritesAreSlow",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "WritesAreSlow: fast writes"
    interval: 1m
    input_series:
      - {series: 'replkv_write_duration_seconds_bucket{job="replkv",member="a",le="0.05"}', values: 0+60x30}
      - {series: 'replkv_write_duration_seconds_bucket{job="replkv",member="a",le="5"}', values: 0+60x30}
      - {series: 'replkv_write_duration_seconds_bucket{job="replkv",member="a",le="+Inf"}', values: 0+60x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvWritesAreSlow",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "SlowDisk: slow syncs"
    interval: 1m
    input_series:
      - {series: 'replkv_log_sync_duration_seconds_bucket{job="replkv",member="a",le="0.05"}', values: 0+0x30}
      - {series: 'replkv_log_sync_duration_seconds_bucket{job="replkv",member="a",le="5"}', values: 0+60x30}
      - {series: 'replkv_log_sync_duration_seconds_bucket{job="replkv",member="a",le="+Inf"}', values: 0+60x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvSlowDisk",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "SlowDisk: fast syncs"
    interval: 1m
    input_series:
      - {series: 'replkv_log_sync_duration_seconds_bucket{job="replkv",member="a",le="0.05"}', values: 0+60x30}
      - {series: 'replkv_log_sync_duration_seconds_bucket{job="replkv",member="a",le="5"}', values: 0+60x30}
      - {series: 'replkv_log_sync_duration_seconds_bucket{job="replkv",member="a",le="+Inf"}', values: 0+60x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvSlowDisk",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "FrequentElections: one each minute"
    interval: 1m
    input_series:
      - {series: 'replkv_leader_changes_total{job="replkv",member="a"}', values: 0+1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvFrequentElections",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "FrequentElections: one"
    interval: 1m
    input_series:
      - {series: 'replkv_leader_changes_total{job="replkv",member="a"}', values: 0x10 1x20}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvFrequentElections",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "CertificateIsAboutToExpire: the last day of many"
    interval: 1m
    input_series:
      - {series: 'replkv_certificate_expiry_timestamp_seconds{job="replkv",member="a"}', values: 86400x30}
      - {series: 'replkv_certificate_warning_timestamp_seconds{job="replkv",member="a"}', values: 0x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvCertificateIsAboutToExpire",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "CertificateIsAboutToExpire: fresh, for one day"
    interval: 1m
    input_series:
      - {series: 'replkv_certificate_expiry_timestamp_seconds{job="replkv",member="a"}', values: 86400x30}
      - {series: 'replkv_certificate_warning_timestamp_seconds{job="replkv",member="a"}', values: 64800x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvCertificateIsAboutToExpire",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "CertificateIsAboutToExpire: a month is left"
    interval: 1m
    input_series:
      - {series: 'replkv_certificate_expiry_timestamp_seconds{job="replkv",member="a"}', values: 2592000x30}
      - {series: 'replkv_certificate_warning_timestamp_seconds{job="replkv",member="a"}', values: 0x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvCertificateIsAboutToExpire",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "CredentialIsAboutToExpire: until it is renewed"
    interval: 1m
    input_series:
      - {series: 'replkv_credential_expiry_timestamp_seconds{job="replkv",member="a",credential="billing"}', values: 86400x10 stale}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvCredentialIsAboutToExpire",alertstate="firing"})', eval_time: 5m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="ReplkvCredentialIsAboutToExpire",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "ArchiveLags: two minutes"
    interval: 1m
    input_series:
      - {series: 'replkv_archive_lag_seconds{job="replkv",member="a"}', values: 120x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvArchiveLags",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "ArchiveLags: seconds"
    interval: 1m
    input_series:
      - {series: 'replkv_archive_lag_seconds{job="replkv",member="a"}', values: 4x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvArchiveLags",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "MemberIsNotAllowedToVote: running"
    interval: 1m
    input_series:
      - {series: 'replkv_may_vote{job="replkv",member="a"}', values: 0x30}
      - {series: 'replkv_role{job="replkv",member="a",role="stopped"}', values: 0x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvMemberIsNotAllowedToVote",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "MemberIsNotAllowedToVote: stopped"
    interval: 1m
    input_series:
      - {series: 'replkv_may_vote{job="replkv",member="a"}', values: 0x30}
      - {series: 'replkv_role{job="replkv",member="a",role="stopped"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvMemberIsNotAllowedToVote",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "NotHealthy: degraded"
    interval: 1m
    input_series:
      - {series: 'replkv_health{job="replkv",member="a",state="healthy"}', values: 0x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvNotHealthy",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "NotHealthy: healthy"
    interval: 1m
    input_series:
      - {series: 'replkv_health{job="replkv",member="a",state="healthy"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvNotHealthy",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "Disk: not ok"
    interval: 1m
    input_series:
      - {series: 'replkv_disk{job="replkv",member="a",state="ok"}', values: 0x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvDisk",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "Disk: ok"
    interval: 1m
    input_series:
      - {series: 'replkv_disk{job="replkv",member="a",state="ok"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvDisk",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "MemberDoesNotCatchUp: the lag grows"
    interval: 1m
    input_series:
      - {series: 'replkv_peer_lag_entries{job="replkv",member="a",peer="b"}', values: 20000+10x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvMemberDoesNotCatchUp",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}
  - name: "MemberDoesNotCatchUp: the lag shrinks"
    interval: 1m
    input_series:
      - {series: 'replkv_peer_lag_entries{job="replkv",member="a",peer="b"}', values: 90000-1000x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvMemberDoesNotCatchUp",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "QueueBacklog: two processes report one queue whose jobs wait, and scrapes miss it during an election"
    interval: 1m
    input_series:
      - {series: 'replkv_queue_backlog_age_seconds{job="replkv",instance="a",queue="mails/"}', values: 0+60x17 stale 1140+60x10}
      - {series: 'replkv_queue_backlog_age_seconds{job="replkv",instance="b",queue="mails/"}', values: 0+60x17 stale 1140+60x10}
      - {series: 'replkv_queue_backlog_age_seconds{job="replkv",instance="a",queue="reports/"}', values: 0x30}
    promql_expr_test:
      - {expr: 'count by (queue) (ALERTS{alertname="ReplkvQueueBacklog",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{queue="mails/"}', value: 1}]}
  - name: "QueueBacklog: two processes report a short wait"
    interval: 1m
    input_series:
      - {series: 'replkv_queue_backlog_age_seconds{job="replkv",instance="a",queue="mails/"}', values: 200x30}
      - {series: 'replkv_queue_backlog_age_seconds{job="replkv",instance="b",queue="mails/"}', values: 200x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ReplkvQueueBacklog",alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - name: "GroupBacklog and JobRunsLong: a job hangs in one queue, and another queue has short waits"
    interval: 1m
    input_series:
      - {series: 'replkv_queue_running_age_seconds{job="replkv",instance="a",queue="hooks/"}', values: 0+60x80 0x10}
      - {series: 'replkv_queue_group_backlog_age_seconds{job="replkv",instance="a",queue="hooks/"}', values: 0+60x80 0x10}
      - {series: 'replkv_queue_running_age_seconds{job="replkv",instance="a",queue="mails/"}', values: 600x90}
      - {series: 'replkv_queue_group_backlog_age_seconds{job="replkv",instance="a",queue="mails/"}', values: 600x90}
    promql_expr_test:
      - {expr: 'count by (queue) (ALERTS{alertname="ReplkvGroupBacklog",alertstate="firing"})', eval_time: 40m, exp_samples: [{labels: '{queue="hooks/"}', value: 1}]}
      - {expr: 'count by (queue) (ALERTS{alertname="ReplkvJobRunsLong",alertstate="firing"})', eval_time: 40m, exp_samples: []}
      - {expr: 'count by (queue) (ALERTS{alertname="ReplkvJobRunsLong",alertstate="firing"})', eval_time: 70m, exp_samples: [{labels: '{queue="hooks/"}', value: 1}]}
      - {expr: 'count(ALERTS{alertname=~"ReplkvGroupBacklog|ReplkvJobRunsLong",alertstate="firing"})', eval_time: 85m, exp_samples: []}
  - name: "DeadLetters: a deploy replaces the process, and a job dies before its first scrape"
    interval: 1m
    input_series:
      - {series: 'replkv_queue_jobs{job="replkv",instance="a",queue="mails/",state="dead"}', values: 4x10 stale}
      - {series: 'replkv_queue_jobs{job="replkv",instance="b",queue="mails/",state="dead"}', values: _x13 5x80}
      - {series: 'replkv_queue_jobs{job="replkv",instance="b",queue="reports/",state="ready"}', values: 0+1x90}
    promql_expr_test:
      - {expr: 'count by (queue) (ALERTS{alertname="ReplkvDeadLetters",alertstate="firing"})', eval_time: 9m, exp_samples: []}
      - {expr: 'count by (queue) (ALERTS{alertname="ReplkvDeadLetters",alertstate="firing"})', eval_time: 15m, exp_samples: [{labels: '{queue="mails/"}', value: 1}]}
      - {expr: 'count by (queue) (ALERTS{alertname="ReplkvDeadLetters",alertstate="firing"})', eval_time: 60m, exp_samples: [{labels: '{queue="mails/"}', value: 1}]}
      - {expr: 'count by (queue) (ALERTS{alertname="ReplkvDeadLetters",alertstate="firing"})', eval_time: 80m, exp_samples: []}
  - name: "DeadLetters: old letters are discarded, one process notices late, and then a job dies"
    interval: 1m
    input_series:
      - {series: 'replkv_queue_jobs{job="replkv",instance="a",queue="mails/",state="dead"}', values: 9x10 0x9 1x10}
      - {series: 'replkv_queue_jobs{job="replkv",instance="b",queue="mails/",state="dead"}', values: 9x13 0x6 1x10}
    promql_expr_test:
      - {expr: 'count by (queue) (ALERTS{alertname="ReplkvDeadLetters",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count by (queue) (ALERTS{alertname="ReplkvDeadLetters",alertstate="firing"})', eval_time: 12m, exp_samples: []}
      - {expr: 'count by (queue) (ALERTS{alertname="ReplkvDeadLetters",alertstate="firing"})', eval_time: 14m, exp_samples: []}
      - {expr: 'count by (queue) (ALERTS{alertname="ReplkvDeadLetters",alertstate="firing"})', eval_time: 25m, exp_samples: [{labels: '{queue="mails/"}', value: 1}]}
