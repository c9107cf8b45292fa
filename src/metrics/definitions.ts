// Defines the hub's metrics. Collected samples, the shipped dashboard and the alerts are checked against this list.

export const PREFIX = 'polylog_';

export type MetricType = 'counter' | 'gauge' | 'histogram';

export interface MetricDefinition {
  readonly type: MetricType;
  readonly help: string;
  readonly labels: readonly string[];
}

const gauge = (help: string, ...labels: string[]): MetricDefinition => ({ type: 'gauge', help, labels });
const counter = (help: string, ...labels: string[]): MetricDefinition => ({ type: 'counter', help, labels });
const histogram = (help: string, ...labels: string[]): MetricDefinition => ({
  type: 'histogram',
  help,
  labels,
});

export const METRICS = {
  build_info: gauge('Always 1, labelled with the Polylog and Node.js versions', 'version', 'node_version'),
  up_seconds: gauge('Time since startup'),
  ready: gauge('1 if the hub is ready, otherwise 0'),
  faults: gauge('Conditions that prevent readiness, such as partitions that failed to open'),
  clock_trusted: gauge(
    '1 unless the system clock contradicts the stored time, has jumped or disagrees with other nodes',
  ),
  clock_offset_seconds: gauge(
    'System time minus the last trusted time; negative if the system clock is behind',
  ),
  clock_skipped_seconds: gauge('Time that the clock has skipped, and that does not count towards deletion'),

  connections: gauge('Open connections', 'protocol', 'listener'),
  connections_total: counter('Connections accepted or refused', 'protocol', 'result'),
  io_threads: gauge('Running I/O threads'),
  io_thread_failures_total: counter('I/O threads that exited unexpectedly, which closed their connections'),
  tls_certificate_expiry_timestamp_seconds: gauge(
    'Unix time of the earliest expiry in the certificate chain',
    'listener',
  ),
  tls_certificate_expiry_warning_seconds: gauge(
    "Time before that expiry at which warnings start: a quarter of the certificate's lifetime, and at most 14 days",
    'listener',
  ),
  tls_ca_expiry_timestamp_seconds: gauge(
    "Unix time of the earliest expiry in `tls.ca`, or of the certificate's issuer in a `ca.pem` beside it",
    'listener',
  ),
  tls_ca_expiry_warning_seconds: gauge("Time before that CA's expiry at which warnings start", 'listener'),
  tls_certificate_rejections_total: counter(
    'Kafka and MQTT handshakes that failed because either side rejected a certificate. A failure that scanners also cause counts only if it recurs',
    'listener',
  ),
  tls_crl_expiry_timestamp_seconds: gauge('Unix time of the earliest next update in `tls.crl`', 'listener'),

  logins_total: counter('Logins that were accepted, rejected or not verified (busy)', 'mechanism', 'result'),
  logins_pending: gauge('Logins that are queued, being verified or delayed by backoff'),
  logins_service_requests_total: counter(
    'Requests to the login service that were allowed, denied or failed',
    'result',
  ),
  logins_service_cache_hits_total: counter('Logins allowed by a cached response of the login service'),
  users: gauge('Users from the configuration and created at run time'),
  device_passwords_changing: gauge('Devices that have not used their new password yet'),
  devices_removed: gauge('Removed devices, whose names are blocked'),
  jwks_refresh_failures_total: counter('Failed reads of the JSON Web Key Set'),

  records_appended_total: counter('Records written by clients', 'source'),
  bytes_appended_total: counter('Record bytes received from clients', 'source'),
  records_delivered_total: counter('Records delivered to clients, counted once per delivery', 'sink'),
  dropped_total: counter('Messages not delivered to a subscriber, by reason', 'reason'),
  request_seconds: histogram('Time from receiving a request to writing its response', 'protocol', 'api'),
  fetch_threads: gauge('Running fetch threads'),
  fetch_thread_bytes_total: counter('Bytes of Kafka batches that fetch threads encoded'),
  fetch_thread_failures_total: counter('Fetch threads that could not start or exited unexpectedly'),
  fetch_wait_seconds: histogram('Time that a Kafka fetch waited for records'),

  mqtt_packets_total: counter('MQTT packets sent and received', 'type', 'direction'),
  mqtt_sessions: gauge('MQTT sessions, by connection state', 'state'),
  mqtt_subscriptions: gauge('Subscriptions of connected clients'),
  mqtt_waiting_connects: gauge('Clients that have logged in and wait for their turn to start a session'),
  mqtt_waiting_publishes: gauge('QoS 1 and 2 publishes that wait for the end of a temporary fault'),
  mqtt_waiting_session_writes: gauge(
    'Session writes and disconnections queued for coordinators, in a cluster',
  ),
  mqtt_deferred_subscriptions: gauge('Subscriptions whose costly filters are matched in their own turns'),
  mqtt_memory_bytes: gauge('Estimated memory that counts towards each MQTT memory limit', 'use'),
  mqtt_device_history_evictions_total: counter('Offline devices removed from the full device history'),
  mqtt_device_changes_pending: gauge('Added or removed devices whose sessions have yet to be updated'),
  mqtt_silent_devices: gauge('Devices of this node without a reading within `mqtt.silent_after`'),
  mqtt_silence_check_suspended: gauge('1 while silent devices cannot be detected'),
  mqtt_client_events_total: counter('Client events that were written, dropped or retried', 'result'),
  mqtt_client_events_pending: gauge('Client events that wait to be written'),
  command_sends_total: counter(
    'Commands sent over HTTP that were stored, were a duplicate, or failed',
    'result',
  ),
  mqtt_receipts_total: counter('Receipts that were written, dropped or retried', 'result'),
  mqtt_receipts_pending: gauge('Receipts that wait to be written'),
  mqtt_unknown_losses_total: counter(
    'Deleted ranges of records that may have held messages for a subscriber',
  ),
  mqtt_outcome_evictions_total: counter('Clients removed from the full table of recent outcomes'),
  mqtt_last_values: gauge('MQTT topics in the last-value index, counted once per partition that has them'),
  mqtt_last_values_unindexed_records: gauge(
    'Committed records that the last-value index has yet to read, in the topics that it follows',
  ),
  mqtt_last_values_partial: gauge('1 while last values may be missing for this reason', 'reason'),
  mqtt_retained_messages: gauge('Retained messages'),
  mqtt_retained_bytes: gauge('Stored size of retained messages'),
  mqtt_inflight: gauge('Unacknowledged QoS 1 and 2 messages sent to clients'),
  mqtt_timestamps_replaced_total: counter(
    'MQTT messages that got the time of arrival, because their own was out of range',
  ),
  mqtt_discarded_publishes_total: counter(
    'Publishes that had been received, but not handled, when their connection ended. At QoS 0 they are lost',
    'qos',
  ),
  mqtt_waiting_packets: gauge('Large packets on slow links that wait for room in the memory for input'),
  mqtt_truncated_uploads_total: counter(
    'Connections that were reset while their QoS 0 publishes waited in the socket. The loss is unknown',
  ),
  mqtt_wrong_clocks: gauge('Senders with the problem device-clock-wrong'),
  mqtt_order_stalls_total: counter(
    'Times that delivery stopped waiting for the earlier records of a stalled partition',
  ),
  mqtt_bridge_connected: gauge('1 if the bridge is connected to its remote broker', 'bridge'),
  mqtt_bridge_lost: gauge('Lost messages that have not been dismissed', 'bridge'),
  mqtt_bridge_queued: gauge('Messages that the bridge has yet to send; at times an upper bound', 'bridge'),
  mqtt_bridge_held: gauge('Messages that the bridge holds because the remote broker accepts none', 'bridge'),
  mqtt_bridge_takeovers: gauge('Connections that another client took over in the last ten minutes', 'bridge'),
  mqtt_bridge_lag: gauge('Records that the bridge has yet to send or skip', 'bridge'),
  mqtt_bridge_messages_total: counter('Messages forwarded by the bridge', 'bridge', 'direction'),
  mqtt_bridge_dropped_total: counter('Messages not forwarded by the bridge', 'bridge', 'direction', 'reason'),
  mqtt_bridge_send_failures_total: counter(
    'Outbound attempts that were refused temporarily or not acknowledged',
    'bridge',
  ),
  mqtt_bridge_throttled: gauge(
    '1 while the remote broker keeps the bridge below its configured rate',
    'bridge',
  ),
  mqtt_bridge_filters_refused: gauge('Inbound filters that the remote broker refuses', 'bridge'),
  mqtt_bridge_sessions_lost_total: counter('Connections at which the remote session was gone', 'bridge'),
  mqtt_bridge_retained_incomplete: gauge(
    '1 if retained messages of the remote broker may be missing',
    'bridge',
  ),
  mqtt_properties_omitted_total: counter(
    'Kafka headers left out of MQTT 5 deliveries because a client may reject them',
  ),
  mqtt_refused_total: counter('Rejected MQTT operations, by reason', 'reason'),

  schema_validations_total: counter(
    'Values written to a validated topic: valid, invalid, or refused because the registry was unavailable',
    'topic',
    'result',
  ),
  schema_rejects_total: counter(
    'Invalid messages that the rejects topic kept or did not keep',
    'topic',
    'result',
  ),

  delayed_pending: gauge('Pending delayed messages; 0 on nodes that do not lead the delay topic'),
  delayed_pending_bytes: gauge('Stored size of the pending delayed messages'),
  delayed_overdue_seconds: gauge('Time since the earliest pending message became due, or 0'),
  delayed_messages_total: counter('Delayed messages that were delivered, cancelled or dropped', 'result'),
  delayed_failures_total: counter('Failed attempts to deliver delayed messages, which are retried'),
  delayed_lateness_seconds: histogram(
    'Time from the due time of a delayed message until its append is committed',
  ),

  schema_cache_bytes: gauge('Estimated memory of the schemas that are loaded for validation and decoding'),
  schema_cache_limit_bytes: gauge('The limit on the memory of loaded schemas'),
  schema_cache_evictions_total: counter('Loaded schemas that were dropped to make room'),
  schema_worker_running: gauge(
    '1 while the worker process that parses schemas and decodes large values is started',
  ),
  schema_worker_jobs_total: counter('Jobs of the schema worker', 'result'),
  schema_registry_schemas: gauge('Distinct schemas, once this node has opened the registry'),
  schema_registry_used: gauge('Subjects, versions, settings and bytes in the schema registry', 'resource'),
  schema_registry_limit: gauge('The limit of each resource of the schema registry', 'resource'),
  schema_registry_errors_total: counter('Schema registry requests that got an error', 'reason'),

  sink_up: gauge('1 if this node runs the sink and its last attempts succeeded', 'sink'),
  sink_paused: gauge('1 if this node owns the sink and it is paused', 'sink'),
  sink_lag: gauge(
    'Offsets that the sink has yet to read, unless they wait for a file; 0 on nodes that do not run it',
    'sink',
  ),
  sink_last_file_timestamp_seconds: gauge("Unix time of a Parquet sink's last file", 'sink'),
  sink_waiting_records: gauge(
    "Offsets that wait for a Parquet sink's next file, which is not due yet",
    'sink',
  ),
  sink_records_total: counter(
    'Records that were written, dead-lettered, skipped, lost, filtered out or omitted as a loop',
    'sink',
    'result',
  ),
  sink_held_records: gauge('Rejected records that wait for the target to accept another', 'sink'),
  sink_given_up_records: gauge(
    'Records that a sink gave up without a dead-letter topic, and can send again',
    'sink',
  ),
  sink_failures_total: counter('Failed attempts of the sink, which are retried', 'sink'),

  backlog_spared_bytes: gauge('Size of the segments that outlast their retention for a bridge or sink'),
  backlog_given_up_records_total: counter(
    'Spared records that were deleted for space before they were forwarded',
    'kind',
    'name',
  ),

  series_queries_total: counter(
    'Series queries that were complete, partial or abandoned by their client',
    'result',
  ),
  series_scanned_bytes_total: counter('Bytes of records that series queries have scanned'),
  series_cache_bytes: gauge('Memory of the cached buckets of series queries'),
  series_disk_cache_bytes: gauge('The part of history.cache_size that is in use'),
  series_disk_cache_building: gauge('1 while segments are being added to the history cache'),

  groups: gauge('Consumer groups', 'state'),
  group_lag_max: gauge('Maximum partition lag in records, for the groups with the highest lag', 'group'),

  transactions: gauge('Transactions in progress', 'state'),
  transactions_total: counter('Completed transactions', 'result'),
  transaction_oldest_open_seconds: gauge('Age of the oldest open transaction'),
  transactional_ids: gauge('Known transactional IDs'),
  transaction_markers_pending: gauge('Transaction markers waiting to be written'),
  transaction_markers_total: counter('Transaction markers, by result', 'result'),
  transaction_offsets_pending: gauge('Offset commits pending in open transactions'),

  replica_lag_max: gauge('Maximum follower lag in records, among the partitions that this node leads'),
  isr_changes_total: counter('Followers that this node added to or removed from an in-sync set', 'change'),
  replication_bytes_total: counter('Batch bytes sent to followers and received from leaders', 'direction'),
  replica_truncations_total: counter(
    'Local replicas that were truncated or reset to match their leader',
    'kind',
  ),
  volume_takeovers_total: counter('Partitions that this node took over on the shared volume'),
  volume_resignations_total: counter(
    'Partitions that this node gave up because it could not use the shared volume',
  ),

  topics: gauge('Topics, including internal topics'),
  partitions: gauge('Partitions of all topics'),
  log_bytes: gauge('Bytes of all logs on disk'),
  log_uncompressed_bytes: gauge('Bytes of all logs before compression'),
  log_segments: gauge('Segment files of all logs'),
  log_appended_records_total: counter('Records appended, including to internal topics'),
  log_appended_bytes_total: counter('Bytes appended, including to internal topics'),
  log_unflushed_bytes: gauge('Bytes appended but not yet flushed'),
  log_flush_seconds: histogram('Time from the start of a write to the end of its flush'),
  log_flush_batches: histogram('Batches per flush'),
  log_flushed_bytes_total: counter('Estimated bytes written to the storage device, in whole pages'),
  log_flushed_bytes_per_day: gauge(
    'Estimated bytes written to the storage device per day, at the rate of the last hour',
  ),
  log_journal_flushes_total: counter('Flushes of the journal'),
  log_journal_commits_total: counter('Partition commits that shared a journal flush'),
  log_journal_checkpoints_total: counter('Completed journal checkpoints'),
  topic_index_memory_bytes: gauge('Estimated memory of the topic index entries that are not stored yet'),
  topic_index_stored_bytes: gauge('Size of the stored topic index entries, before compression'),
  topic_index_lag_records: gauge('Committed records that background indexing has yet to read'),
  topic_index_read_bytes_total: counter('Log bytes that the topic index has processed'),
  topic_index_lookups_total: counter(
    'Topic index lookups, by whether they gave offsets (`index`) or a range to `scan`',
    'result',
  ),
  topic_index_failures_total: counter('Failed reads and writes of the topic index'),
  log_journal_backlog_bytes: gauge('Bytes flushed in the journal but not yet in their segments'),
  log_room_bytes: gauge('Unused preallocated space in active segments'),
  log_room_made_bytes_total: counter('Bytes written to preallocate segments'),
  log_compactions_total: counter('Completed log compactions'),
  erasures_pending: gauge('Devices whose erasure has not finished'),
  erasure_stalled: gauge('1 on the node that coordinates an erasure, while that has to wait'),
  erased_records_total: counter("Records that erasures have removed from this node's logs"),
  log_merges_total: counter('Attempts to merge small segments: merged or failed', 'outcome'),
  log_merged_segments_total: counter('Segments that merging has replaced'),
  log_merged_bytes_total: counter('Bytes that merging has written'),
  log_compressions_total: counter(
    'Attempts to compress a segment: compressed, unsuitable, no-space or failed',
    'outcome',
  ),
  log_verified_bytes_total: counter('Bytes that scrubbing and repairs have verified'),
  log_damaged_segments: gauge('Segments with corrupt records that are not repaired'),
  log_unreadable_offsets: gauge(
    'Damaged offsets that readers skip, because the partition has no other replica',
    'topic',
    'partition',
  ),
  log_repaired_segments_total: counter('Segments repaired from other replicas'),
  log_scrub_completed_timestamp_seconds: gauge('Time at which the last complete scrub ended, or 0'),
  trial: gauge('1 if the hub was restored as a trial, and runs no bridge, sink or backup'),
  backup_enabled: gauge('1 if the node has a backup target'),
  backup_failing: gauge('1 if the last attempt failed, or the target has gone'),
  backup_oldest_point_timestamp_seconds: gauge('Oldest time that can be restored'),
  backup_age_seconds: gauge('Time since the hub last equalled its newest restore point'),
  backup_overdue: gauge('1 if that time exceeds three backup intervals plus five minutes'),
  backup_incomplete: gauge(
    '1 if the newest restore point lacks the newest records of an unavailable partition',
  ),
  backup_checked_bytes_total: counter('Bytes downloaded to check the backup target'),
  backup_repaired_objects_total: counter(
    'Damaged objects of the backup target whose content was uploaded again',
  ),
  backup_points_total: counter('Restore points written'),
  backup_failures_total: counter('Failed attempts to write or prune restore points'),
  backup_uploaded_bytes_total: counter('Bytes written to the backup target'),
  backup_missed_offsets_total: counter('Offsets that were deleted before any restore point held them'),
  backup_stored_bytes: gauge("Approximate size of the hub's generation in the backup target"),
  log_recovery_seconds: gauge('Duration of log recovery at startup'),
  log_recovered_bytes: gauge('Bytes scanned during recovery at startup'),
  disk_free_bytes: gauge('Free space on the data file system'),
  disk_full_in_seconds: gauge(
    'Estimated time until the reserve stops writes. Absent unless free space is falling',
    'volume',
  ),
  retention_size_excess_bytes: gauge('Bytes above `retention_size` that this node cannot delete', 'volume'),
  disk_total_bytes: gauge('Size of the data file system'),
  pool_volume_online: gauge(
    '1 if the volume is online. A node without a pool has no `pool_volume` metrics',
    'volume',
  ),
  pool_volume_free_bytes: gauge("Free space on the volume's file system", 'volume'),
  pool_volume_total_bytes: gauge("Size of the volume's file system", 'volume'),
  pool_volume_reserve_bytes: gauge('Free space below which the volume rejects appends', 'volume'),
  pool_volume_log_bytes: gauge("Bytes of this node's logs on the volume", 'volume'),
  pool_volume_partitions: gauge("This node's partitions on the volume", 'volume'),
  pool_volume_moves: gauge('Unfinished moves to the volume, `running` or `failing`', 'volume', 'state'),
  pool_volume_move_remaining_bytes: gauge(
    'Bytes that the moves in progress have yet to copy to the volume',
    'volume',
  ),

  buffer_bytes: gauge('Buffer memory for records, requests and responses, by use', 'use'),
  buffer_bytes_max: gauge('Buffer memory limit, by use', 'use'),
  memory_limit_bytes: gauge('`server.memory_limit`, or else the detected memory'),
  stalled_connections_closed_total: counter(
    'Connections reset because socket buffers had nearly filled the memory of the cgroup',
  ),
  memory_tight: gauge(
    '1 while caches and optional threads give way because the process is near its memory limit',
  ),
  memory_short: gauge('1 while new work is refused because the process is near its memory limit'),
  memory_budget_actions_total: counter(
    'Requests delayed, and connections paused or closed, by the memory budget',
    'action',
  ),
  event_loop_delay_seconds: histogram('Event loop delay'),
  main_thread_seconds_total: counter('Busy time of the main thread, by kind of work', 'kind'),

  access_denied_mqtt_total: counter(
    'MQTT publishes, subscriptions, wills and client IDs refused by access control, except expected subscriptions',
  ),
  access_denied_total: counter('Requests refused by access control, by resource kind', 'kind'),

  cluster_nodes: gauge('Nodes of the cluster, live or down', 'state'),
  cluster_impaired_nodes: gauge('Live nodes with a full or stalled disk, or with a cut link', 'condition'),
  cluster_controller: gauge('1 if this node is the controller, otherwise 0'),
  cluster_led_partitions: gauge('Partitions that this node leads'),
  cluster_offline_partitions: gauge('Partitions of the cluster without a leader'),
  cluster_under_replicated_partitions: gauge('Partitions of the cluster with a replica that is not in sync'),
  cluster_under_min_isr_partitions: gauge(
    'Partitions of the cluster with too few in-sync replicas to commit',
  ),
  cluster_diverged_partitions: gauge(
    'Partitions of the cluster with a replica that holds committed records which a leader lacked',
  ),
  cluster_backup_pause_seconds: histogram('Time for which a backup paused the appends of this node'),
  cluster_elections_total: counter('Partition leaders that this node elected as the controller'),
  cluster_evictions_total: counter('Unreachable nodes that this node evicted'),
  cluster_forward_queued_bytes: gauge('MQTT, HTTP and embedded writes that wait for their leaders'),
  cluster_forward_retries_total: counter('Repeated attempts to forward writes to a leader'),
  cluster_forward_failures_total: counter('Batches that this node could not commit through their leaders'),
  cluster_order_timeouts_total: counter(
    'Times that this node gave up the order across partitions for a slow leader or node',
  ),
  cluster_remote_read_bytes_total: counter('Bytes read from leaders instead of a local replica'),
  cluster_etcd_certificate_expiry_timestamp_seconds: gauge(
    'Unix time at which the certificate in cluster.etcd.tls expires',
  ),
  cluster_etcd_certificate_expiry_warning_seconds: gauge('Time before that expiry at which warnings start'),
  cluster_etcd_member_up: gauge(
    "0 if the member has failed to renew this node's lease for 10 seconds, otherwise 1",
    'member',
  ),
  cluster_etcd_out_of_space: gauge('1 while etcd refuses writes with its NOSPACE alarm, otherwise 0'),
  cluster_etcd_silence_seconds: gauge('Time since the last response from etcd'),

  quota_throttles_total: counter('Requests and publishes that a quota delayed or rejected', 'quota'),
  quota_throttled_writers: gauge(
    'Budgets of producer quotas that have been delaying their clients for a minute or more',
  ),
  quota_throttle_seconds_total: counter('Delay imposed by quotas', 'quota'),
  quota_budgets: gauge('Users and client IDs whose usage is tracked', 'quota'),
  quota_budget_overflows_total: counter(
    'Clients given a shared budget because too many were tracked',
    'quota',
  ),

  config_reload_total: counter('Configuration reloads', 'result'),

  queue_backlog_records: gauge('Unfinished records of a queue, including those in flight', 'queue'),
  queue_in_flight_records: gauge('Records that members of a queue hold', 'queue'),
  queue_waiting_records: gauge('Failed records of a queue that wait for their next attempt', 'queue'),
  queue_given_up_records: gauge(
    'Records that a queue gave up without a dead-letter topic, and can send back',
    'queue',
  ),
  queue_dead_letters: gauge('Dead letters of a queue that were neither sent back nor dismissed', 'queue'),
  queue_lost_records: gauge(
    'Records that a queue lost to retention or a limit, until they are dismissed',
    'queue',
  ),
  queue_oldest_record_seconds: gauge("Age of a queue's oldest unfinished record", 'queue'),
  queue_members: gauge('Members of a queue', 'queue', 'protocol'),
  queue_failing: gauge(
    '1 if a queue cannot read its records, store its state or write dead letters, or has a stalled partition or member',
    'queue',
  ),
  queue_records_total: counter('Outcomes of the records of a queue', 'queue', 'outcome'),
} as const satisfies Readonly<Record<string, MetricDefinition>>;

export type MetricName = keyof typeof METRICS;

/** Per-partition metrics, collected only for selected topics to limit cardinality. */
export const DETAILED_METRICS = {
  topic_log_start_offset: gauge('First offset that can be read', 'topic', 'partition'),
  topic_high_watermark: gauge('High watermark; consumers can read below this offset', 'topic', 'partition'),
  topic_last_stable_offset: gauge('Read limit for read_committed consumers', 'topic', 'partition'),
  topic_log_end_offset: gauge('Next offset to be assigned', 'topic', 'partition'),
  topic_log_bytes: gauge('Bytes on disk', 'topic', 'partition'),
  topic_log_uncompressed_bytes: gauge('Bytes before compression', 'topic', 'partition'),
  topic_log_segments: gauge('Segment files', 'topic', 'partition'),
  topic_leader_epoch: gauge('Leader epoch, incremented at each startup', 'topic', 'partition'),
} as const satisfies Readonly<Record<string, MetricDefinition>>;
