# Input for `promtool test rules`.
rule_files: [../../config/deploy/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="pods",instance="hub"}', values: "1 1 0+0x60" }
      - { series: 'polylog_build_info{job="pods",instance="hub",version="0.3.0"}', values: "1 1 stale" }
      - { series: 'up{job="pods",instance="other-program"}', values: "1 1 0+0x60" }
      - { series: 'up{job="polylog",instance="never-up"}', values: "0+0x62" }
      - { series: 'polylog_cluster_etcd_out_of_space{job="edge",instance="one"}', values: "0 1+0x61" }
      - { series: 'polylog_cluster_etcd_out_of_space{job="edge",instance="two"}', values: "0 1+0x61" }
      - { series: 'polylog_log_damaged_segments{job="edge",instance="one"}', values: "0 1+0x61" }
      - { series: 'polylog_log_damaged_segments{job="edge",instance="two"}', values: "0 1 0+0x60" }
    promql_expr_test:
      - expr: count by (alertname, job, instance) (ALERTS{alertstate="firing"})
        eval_time: 1h
        exp_samples:
          - { labels: '{alertname="PolylogDamagedSegments",job="edge",instance="one"}', value: 1 }
          - { labels: '{alertname="PolylogDown",job="pods",instance="hub"}', value: 1 }
          - { labels: '{alertname="PolylogDown",job="polylog",instance="never-up"}', value: 1 }
          - { labels: '{alertname="PolylogEtcdOutOfSpace",job="edge"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'polylog_sink_up{job="edge",instance="one",sink="healthy"}', values: "1+0x20" }
      - { series: 'polylog_sink_up{job="edge",instance="two",sink="healthy"}', values: "0+0x20" }
      - { series: 'polylog_sink_up{job="edge",instance="one",sink="failing"}', values: "1 0+0x19" }
      - { series: 'polylog_sink_up{job="edge",instance="two",sink="failing"}', values: "0+0x20" }
      - { series: 'polylog_sink_up{job="edge",instance="one",sink="paused"}', values: "0+0x20" }
      - { series: 'polylog_sink_paused{job="edge",instance="one",sink="paused"}', values: "1+0x20" }
      - {
          series: 'polylog_sink_records_total{job="edge",instance="one",sink="failing",result="lost"}',
          values: "0+0x15 9+0x4",
        }
      - {
          series: 'polylog_sink_records_total{job="edge",instance="one",sink="healthy",result="written"}',
          values: "0+9x20",
        }
    promql_expr_test:
      - expr: count by (alertname, sink) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PolylogSinkDown",sink="failing"}', value: 1 }
          - { labels: '{alertname="PolylogSinkLosingRecords",sink="failing"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'polylog_clock_trusted{instance="wrong"}', values: "1 0+0x9" }
      - { series: 'polylog_clock_trusted{instance="set-after-boot"}', values: "0 0 1+0x8" }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="PolylogClockNotTrusted",instance="wrong"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'polylog_backup_incomplete{instance="overdue"}', values: "0 1+0x9" }
      - { series: 'polylog_backup_overdue{instance="overdue"}', values: "0 1+0x9" }
      - { series: 'polylog_backup_overdue{instance="resumed"}', values: "1 1 0+0x8" }
      - { series: 'polylog_backup_missed_offsets_total{instance="overdue"}', values: "0+0x10" }
      - { series: 'polylog_backup_missed_offsets_total{instance="resumed"}', values: "0 0 7+0x8" }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="PolylogBackupIncomplete",instance="overdue"}', value: 1 }
          - { labels: '{alertname="PolylogBackupMissedRecords",instance="resumed"}', value: 1 }
          - { labels: '{alertname="PolylogBackupOverdue",instance="overdue"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'polylog_mqtt_silent_devices{job="edge",instance="one"}', values: "0 3+0x19" }
      - { series: 'polylog_mqtt_silent_devices{job="edge",instance="two"}', values: "0 1+0x19" }
      - { series: 'polylog_mqtt_silent_devices{job="recovered",instance="one"}', values: "5 0+0x19" }
      - { series: 'polylog_mqtt_silence_check_suspended{job="edge",instance="one"}', values: "1 1 0+0x18" }
      - { series: 'polylog_mqtt_silence_check_suspended{job="edge",instance="two"}', values: "1+0x20" }
    promql_expr_test:
      - expr: count by (alertname, job, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PolylogDevicesSilent",job="edge"}', value: 1 }
          - { labels: '{alertname="PolylogSilenceCheckSuspended",job="edge",instance="two"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'polylog_access_denied_mqtt_total{job="edge",instance="denying"}', values: "0+0x25 1+0x4" }
      - { series: 'polylog_access_denied_mqtt_total{job="edge",instance="corrected"}', values: "0 9+0x29" }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="PolylogMqttAccessDenied",instance="denying"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'polylog_tls_certificate_rejections_total{instance="rejected"}', values: "0+0x25 1+0x4" }
      - { series: 'polylog_tls_certificate_rejections_total{instance="corrected"}', values: "0 9+0x29" }
      - { series: 'polylog_tls_ca_expiry_timestamp_seconds{instance="tomorrow"}', values: "86400+0x30" }
      - { series: 'polylog_tls_ca_expiry_warning_seconds{instance="tomorrow"}', values: "1209600+0x30" }
      - { series: 'polylog_tls_ca_expiry_timestamp_seconds{instance="next-month"}', values: "2592000+0x30" }
      - { series: 'polylog_tls_ca_expiry_warning_seconds{instance="next-month"}', values: "1209600+0x30" }
      - { series: 'polylog_tls_ca_expiry_timestamp_seconds{instance="short-lived"}', values: "500000+0x30" }
      - { series: 'polylog_tls_ca_expiry_warning_seconds{instance="short-lived"}', values: "144000+0x30" }
      - {
          series: 'polylog_tls_certificate_expiry_timestamp_seconds{instance="short-lived"}',
          values: "500000+0x30",
        }
      - {
          series: 'polylog_tls_certificate_expiry_warning_seconds{instance="short-lived"}',
          values: "144000+0x30",
        }
      - {
          series: 'polylog_tls_certificate_expiry_timestamp_seconds{instance="overdue"}',
          values: "86400+0x30",
        }
      - {
          series: 'polylog_tls_certificate_expiry_warning_seconds{instance="overdue"}',
          values: "144000+0x30",
        }
      - { series: 'polylog_quota_throttled_writers{instance="loop"}', values: "1+0x30" }
      - { series: 'polylog_quota_throttled_writers{instance="backlog"}', values: "0+0x20 1+0x9" }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="PolylogCaExpiring",instance="tomorrow"}', value: 1 }
          - { labels: '{alertname="PolylogCertificateExpiring",instance="overdue"}', value: 1 }
          - { labels: '{alertname="PolylogTlsHandshakesFailing",instance="rejected"}', value: 1 }
          - { labels: '{alertname="PolylogWriterThrottled",instance="loop"}', value: 1 }
  - interval: 1m
    input_series:
      - {
          series: 'polylog_cluster_etcd_member_up{job="edge",instance="one",member="hub-2:2379"}',
          values: "1+0x20",
        }
      - {
          series: 'polylog_cluster_etcd_member_up{job="edge",instance="one",member="hub-3:2379"}',
          values: "1 0+0x19",
        }
      - {
          series: 'polylog_cluster_etcd_member_up{job="edge",instance="two",member="hub-3:2379"}',
          values: "1 0+0x19",
        }
      - {
          series: 'polylog_cluster_etcd_certificate_expiry_timestamp_seconds{instance="one"}',
          values: "86400+0x20",
        }
      - {
          series: 'polylog_cluster_etcd_certificate_expiry_timestamp_seconds{instance="two"}',
          values: "86400+0x20",
        }
      - {
          series: 'polylog_cluster_etcd_certificate_expiry_warning_seconds{instance="one"}',
          values: "1209600+0x20",
        }
      - {
          series: 'polylog_cluster_etcd_certificate_expiry_warning_seconds{instance="two"}',
          values: "3600+0x20",
        }
    promql_expr_test:
      - expr: count by (alertname, member, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PolylogEtcdMemberDown",member="hub-3:2379"}', value: 1 }
          - { labels: '{alertname="PolylogEtcdCertificateExpiring",instance="one"}', value: 1 }
