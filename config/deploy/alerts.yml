# Prometheus alert rules. Adjust the thresholds and durations to your workload.
groups:
  - name: polylog
    rules:
      - alert: PolylogDown
        # Matches a target of any job that has served Polylog's metrics within a week. The job "polylog" needs no history.
        expr: (up == 0 and on (job, instance) max_over_time(polylog_build_info[7d])) or up{job="polylog"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is unreachable"
      - alert: PolylogNotReady
        expr: polylog_ready == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: "GET /health/ready lists the causes, such as low disk space or a partition that failed to open."
      - alert: PolylogDiskShort
        expr: polylog_disk_free_bytes < 1073741824
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of free disk space"
          description: "Below storage.disk_reserve_size, Kafka and MQTT writes are rejected. Reads, retention and deletion continue."
      - alert: PolylogDiskFillsUp
        expr: predict_linear(polylog_disk_free_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day at the current rate"
      - alert: PolylogVolumeOffline
        expr: polylog_pool_volume_online == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Volume {{ $labels.volume }} of {{ $labels.instance }} is offline"
          description: "Run polylog volumes list for the reason."
      - alert: PolylogDamagedSegments
        expr: polylog_log_damaged_segments > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} segments with corrupt records"
          description: "No other replica has supplied them. Run polylog scrub for the offsets, and check the disk."
      - alert: PolylogBackupOverdue
        expr: polylog_backup_overdue == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is not writing restore points"
          description: "Run polylog backups status for the reason, and check the backup target."
      - alert: PolylogBackupIncomplete
        expr: polylog_backup_incomplete == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} writes restore points without an unavailable partition"
          description: "Run polylog backups status for the partition, and repair it."
      - alert: PolylogBackupMissedRecords
        expr: increase(polylog_backup_missed_offsets_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} deleted records before any restore point held them"
          description: "Run polylog backups list for the offsets. Shorten backup.interval, or raise the retention."
      - alert: PolylogClockNotTrusted
        expr: polylog_clock_trusted == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not trust its system clock"
          description: "Run polylog clock show. Set a wrong clock at once: most jumps are accepted after an hour, and data then expires by them."
      - alert: PolylogFlushesSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(polylog_log_flush_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "p99 flush latency is {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: "Acknowledgements wait for the flush. A partition rejects writes after a flush exceeds storage.flush_timeout."
      - alert: PolylogGroupBehind
        expr: polylog_group_lag_max > 100000
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} has a lag of {{ $value }} records on one partition"
      - alert: PolylogDropsMessages
        expr: sum by (instance, reason) (rate(polylog_dropped_total{reason!~"expired|cancelled"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is dropping {{ $value }} MQTT messages per second: {{ $labels.reason }}"
      - alert: PolylogRetentionOvertakesSessions
        expr: increase(polylog_mqtt_unknown_losses_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Retention on {{ $labels.instance }} may have deleted queued MQTT messages; see mqtt-client-overtaken in the log"
      - alert: PolylogTransactionHangs
        expr: polylog_transaction_oldest_open_seconds > 900
        labels: { severity: warning }
        annotations:
          summary: "A transaction has been open for {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: "It blocks read_committed consumers and MQTT subscribers on its partitions. Run polylog transactions list."
      - alert: PolylogRefusesConnections
        expr: sum by (instance, protocol) (rate(polylog_connections_total{result="refused"}[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is rejecting {{ $value }} {{ $labels.protocol }} connections per second"
      - alert: PolylogBridgeDown
        expr: avg_over_time(polylog_mqtt_bridge_connected[5m]) < 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Bridge {{ $labels.bridge }} on {{ $labels.instance }} is disconnected"
          description: "Outbound messages wait in the log until retention deletes them. Run polylog bridges list for the error."
      - alert: PolylogBridgeRefusing
        expr: increase(polylog_mqtt_bridge_dropped_total{reason="refused"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Bridge {{ $labels.bridge }} on {{ $labels.instance }} is skipping refused messages"
          description: "Look for mqtt-bridge-message-refused in the log."
      - alert: PolylogBridgeLagging
        expr: min_over_time(polylog_mqtt_bridge_queued[10m]) > 1000 or (min_over_time(polylog_mqtt_bridge_queued[10m]) > 0 and on (instance, bridge) increase(polylog_mqtt_bridge_send_failures_total[10m]) > 0 and on (instance, bridge) increase(polylog_mqtt_bridge_messages_total{direction="out"}[10m]) == 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Bridge {{ $labels.bridge }} on {{ $labels.instance }} is {{ $value }} records behind"
          description: "The remote broker or rate_max allows fewer messages than are published. Run polylog bridges list."
      - alert: PolylogBridgeFilterRefused
        expr: polylog_mqtt_bridge_filters_refused > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The remote broker refuses {{ $value }} inbound filters of bridge {{ $labels.bridge }} on {{ $labels.instance }}"
          description: "Run polylog bridges list for the filters, and allow them on the remote broker."
      - alert: PolylogBridgeRetainedIncomplete
        expr: polylog_mqtt_bridge_retained_incomplete > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Bridge {{ $labels.bridge }} on {{ $labels.instance }} may lack retained messages of its remote broker"
          description: "Run polylog bridges list for the reason."
      - alert: PolylogSinkDown
        expr: max by (job, sink) (polylog_sink_up) == 0 unless on (job, sink) polylog_sink_paused == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Sink {{ $labels.sink }} of {{ $labels.job }} is failing, or no node runs it"
          description: "Records wait in the log until retention deletes them. Run polylog sinks list for the error."
      - alert: PolylogSinkLagging
        expr: min_over_time(polylog_sink_lag[10m]) > 100000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Sink {{ $labels.sink }} on {{ $labels.instance }} is {{ $value }} records behind"
          description: "The target takes fewer records than are written. Raise batch_records or concurrency, or speed up the target."
      - alert: PolylogSinkRejecting
        expr: increase(polylog_sink_records_total{result=~"dead_lettered|skipped"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "The target of sink {{ $labels.sink }} on {{ $labels.instance }} rejects records"
          description: "Run polylog sinks list, or look for sink-record-rejected in the log."
      - alert: PolylogSinkLosingRecords
        expr: increase(polylog_sink_records_total{result="lost"}[15m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "Records were deleted before sink {{ $labels.sink }} on {{ $labels.instance }} read them"
          description: "Repair the target, or extend the topic's retention. sink-records-lost in the log has the offsets."
      - alert: PolylogReloadFailed
        expr: increase(polylog_config_reload_total{result="refused"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} failed to reload its configuration"
          description: "The previous configuration is still active. See the log or run polylog check."
      - alert: PolylogEventLoopLate
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(polylog_event_loop_delay_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "p99 event loop delay is {{ $value | humanizeDuration }} on {{ $labels.instance }}"
      - alert: PolylogMqttAccessDenied
        expr: increase(polylog_access_denied_mqtt_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Access rules deny MQTT publishes, subscriptions, wills or client IDs on {{ $labels.instance }}"
          description: "The device may not notice. Run polylog status for the user, the topic and the missing rule."
      - alert: PolylogDevicesSilent
        expr: sum by (job) (polylog_mqtt_silent_devices) > 0
        labels: { severity: warning }
        annotations:
          summary: "Devices without a reading within mqtt.silent_after: {{ $value }}"
          description: "Run polylog devices list --state silent."
      - alert: PolylogSilenceCheckSuspended
        expr: polylog_mqtt_silence_check_suspended == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot detect silent devices"
          description: "Run polylog status for the cause."
      - alert: PolylogWriterThrottled
        expr: polylog_quota_throttled_writers > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A client of {{ $labels.instance }} keeps writing as fast as its quota allows"
          description: "It may publish in a loop. Run polylog status for its name."
      - alert: PolylogCertificateExpiring
        expr: >-
          polylog_tls_certificate_expiry_timestamp_seconds - time()
          < polylog_tls_certificate_expiry_warning_seconds
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of listener {{ $labels.listener }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Run polylog init --renew, or replace the certificate and key files; a peer listener also needs polylog reload. If they are already replaced, look for tls-certificate-refused in the log."
      - alert: PolylogCaExpiring
        expr: >-
          polylog_tls_ca_expiry_timestamp_seconds - time()
          < polylog_tls_ca_expiry_warning_seconds
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A CA of listener {{ $labels.listener }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Run polylog status for its name. Move the hub and its clients to a new CA, and then remove this one."
      - alert: PolylogTlsHandshakesFailing
        expr: increase(polylog_tls_certificate_rejections_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Certificates are rejected in handshakes on listener {{ $labels.listener }} of {{ $labels.instance }}"
          description: "A device may have the wrong CA or an unset clock. Run polylog status for the cause and the addresses."
      - alert: PolylogRevocationListExpiring
        expr: polylog_tls_crl_expiry_timestamp_seconds - time() < 4 * 3600
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A revocation list of listener {{ $labels.listener }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Replace the tls.crl file. Once the list has expired, new clients with a certificate from its CA are rejected."
      - alert: PolylogPartitionsOffline
        expr: max by (job) (polylog_cluster_offline_partitions) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have no leader"
          description: "Run polylog cluster status and start the nodes that are down."
      - alert: PolylogPartitionsDiverged
        expr: max by (job) (polylog_cluster_diverged_partitions) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have a replica with committed records that a leader lacked"
          description: "Start all nodes. If the alert remains, choose a history with polylog partitions recover."
      - alert: PolylogPartitionsUnderMinIsr
        expr: max by (job) (polylog_cluster_under_min_isr_partitions) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have too few in-sync replicas to accept writes"
      - alert: PolylogPartitionsUnderReplicated
        expr: max by (job) (polylog_cluster_under_replicated_partitions) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} are under-replicated"
      - alert: PolylogNodeImpaired
        expr: max by (job, condition) (polylog_cluster_impaired_nodes) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.job }} report {{ $labels.condition }}"
          description: "polylog cluster status names them. Healthier nodes lead their partitions where possible."
      - alert: PolylogEtcdOutOfSpace
        expr: max by (job) (polylog_cluster_etcd_out_of_space) > 0
        labels: { severity: critical }
        annotations:
          summary: "The etcd of {{ $labels.job }} is out of space and refuses writes"
          description: "Do not restart any node. Compact and defragment etcd, then run etcdctl alarm disarm."
      - alert: PolylogEtcdMemberDown
        expr: min by (job, member) (polylog_cluster_etcd_member_up) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The etcd member {{ $labels.member }} of {{ $labels.job }} does not work"
          description: "The cluster needs a majority of the members, so it may not survive another failure. Run polylog status for the cause."
      - alert: PolylogEtcdCertificateExpiring
        expr: polylog_cluster_etcd_certificate_expiry_timestamp_seconds - time() < polylog_cluster_etcd_certificate_expiry_warning_seconds
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The etcd certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Run polylog init --renew, and copy each machine's etcd.pem to it."
      - alert: PolylogEtcdUnreachable
        expr: polylog_cluster_etcd_silence_seconds > 10
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot reach etcd"
          description: "Leaders keep serving, but a failed node cannot be replaced."
