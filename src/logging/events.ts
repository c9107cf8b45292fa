// The catalogue of log events by logger, which `polylog explain` prints. Event names are a public interface and must
// not change.

export const LOGGERS = ['kafka', 'mqtt', 'admin', 'hub', 'storage', 'audit'] as const;

/** A component whose log level can be set separately. */
export type LoggerName = (typeof LOGGERS)[number];

export const EVENTS: Readonly<Record<LoggerName, Readonly<Record<string, string>>>> = {
  kafka: {
    'group-member-left': 'A member left its group.',
    'group-evicted': 'A group that was unused for over seven days lost its offsets, to make room for others.',
    'group-member-removed': 'A member timed out and was removed from its group.',
    'group-not-created': 'A group was not created because the total or per-address limit was reached.',
    'group-state-not-written': 'Group state could not be stored. Members receive a retriable error.',
    'group-state-unknown-record': 'A group state record has an unknown format and was ignored.',
    'group-state-unreadable': 'A group state record is corrupt and was skipped.',
    'kafka-config-refused': 'A topic config change was rejected.',
    'kafka-connection-closed': 'The broker closed a connection.',
    'kafka-connection-failed': 'A socket error ended a connection.',
    'kafka-connection-refused': 'A connection was refused because a connection limit was reached.',
    'kafka-fetch-refused': 'A partition in a Fetch request could not be read.',
    'kafka-fetch-thread-failed':
      'A fetch thread could not start or exited unexpectedly. The main thread does its work, and no thread starts for a minute.',
    'kafka-listener-failed': 'A listening socket reported an error.',
    'kafka-request-failed': 'A request failed with an internal error.',
    'kafka-topic-refused': 'A request to create a topic was rejected.',
    'topic-regex-too-slow': 'A subscription regex exceeded its time limit and will match no further topics.',
    'transaction-marker-given-up': 'A transaction marker could not be written and will not be retried.',
    'transaction-marker-without-topic': 'A topic was deleted before its transaction marker was written.',
    'transaction-not-ended': 'A transaction could not be completed and will be retried.',
    'transaction-state-not-written':
      'Transaction state could not be stored. The producer receives a retriable error.',
    'transaction-state-unknown-record': 'A transaction state record has an unknown format and was ignored.',
    'transaction-state-unreadable': 'A transaction state record is corrupt and was skipped.',
    'transaction-timed-out': 'A transaction timed out. It is aborted and its producer is fenced.',
    'transaction-too-large':
      'A transaction exceeded its partition and group limit, or the shared memory limit.',
    'transactional-id-not-created': 'The limit on transactional IDs was reached.',
  },
  mqtt: {
    'mqtt-abandoned': 'A connection was closed without sending DISCONNECT.',
    'mqtt-timestamp-replaced':
      "A message got the time of arrival, because its `polylog.timestamp` was invalid or out of range. Check the sender's clock.",
    'mqtt-bridge-connected': 'A bridge connected to its remote broker.',
    'mqtt-bridge-disconnected': 'A bridge lost its connection or could not connect. It retries with backoff.',
    'mqtt-bridge-message-refused': 'A bridge skipped a message that its destination does not accept.',
    'mqtt-bridge-filter-refused':
      'The remote broker refused an inbound filter. The bridge retries it and serves the others.',
    'mqtt-bridge-qos-lowered':
      'A bridge sends QoS 2 messages at QoS 1 until it restarts, because the remote broker does not accept QoS 2.',
    'mqtt-bridge-retained-complete':
      "A bridge has checked that it received the remote broker's retained messages.",
    'mqtt-bridge-retained-incomplete':
      "Some of the remote broker's retained messages may not have been copied.",
    'mqtt-bridge-session-lost':
      "The remote broker no longer has the bridge's session. Inbound messages queued in it are lost.",
    'mqtt-bridge-session-shortened':
      "The remote broker keeps the bridge's session only for the given time after a disconnection.",
    'mqtt-bridge-throttled':
      'A bridge reduced its rate because the remote broker refused or ignored messages.',
    'mqtt-checkpoint-failed': 'The checkpoint of the QoS 2 recovery scan could not be stored.',
    'mqtt-last-values-full':
      'The last-value index has no room for some new MQTT topics. Their messages are still stored.',
    'mqtt-last-values-failed':
      'The last-value index could not read a partition, load or store its checkpoint, or mark a superseded retained message.',
    'mqtt-last-values-not-sent':
      'A `$last/` subscription did not receive the values of a partition that was unreadable for 15 s.',
    'mqtt-backlog-not-indexed':
      'The topic index could not be read or written. Readers scan the log until it has been rebuilt.',
    'mqtt-devices-not-stored': 'The last states of devices could not be written. They are retried every 5 s.',
    'mqtt-client-events-delayed': 'Client events could not be written. They are retried every second.',
    'mqtt-client-overtaken':
      'Retention overtook a client in a topic that it subscribes to. `lost` is the number of its messages, or `unknown`.',
    'mqtt-delivery-held':
      'A persistent session may read none of its subscriptions. Its messages wait for an access rule.',
    'mqtt-prefix-disabled':
      'A client used `$delayed/`, `$queue/` or `$last/`, which is an ordinary name until `key` is true.',
    'mqtt-connect-refused': 'A CONNECT was rejected.',
    'mqtt-connect-timeout':
      'A client did not send CONNECT, or complete its login, within mqtt.connect_timeout.',
    'mqtt-connected': 'A client connected.',
    'mqtt-connection-failed': 'A connection was closed after an internal error.',
    'mapping-history-full': 'The hub forgot replaced mapping rules whose records are still stored.',
    'mapping-history-incomplete':
      'A partition was offline when its mapping rule was replaced, so its records follow only the new rules.',
    'mapping-redirect-cache-damaged':
      'redirects.cache failed its checksum and was discarded. Readers can miss records that were redirected while the metadata store was unavailable.',
    'mapping-redirect-not-stored':
      'The metadata store did not confirm that a topic holds redirected records. The node retries.',
    'mapping-redirects-not-indexed':
      'A topic without an index of redirects could not be searched for redirected records. Series are partial, and the next query retries.',
    'mapping-redirects-outdated':
      'An earlier release has used the data directory. Series search for its redirected records again, but queues can miss them.',
    'series-cache-failed': 'The history cache could not be read or written. Queries read the log instead.',
    'sparkplug-births-full':
      'A topic has more Sparkplug births than the index holds, so some metrics cannot be named. Logged once per topic.',
    'sparkplug-births-lost':
      'Records were removed before their Sparkplug births could be stored. Request a rebirth.',
    'sparkplug-births-not-stored':
      'Sparkplug births could not be copied to `__mqtt_births`. Their topic keeps its records for up to an hour while the node retries.',
    'mapping-value-escaped':
      'A rule escaped a character that is legal in a Kafka topic name. Logged once per rule.',
    'mqtt-copied-headers-followed':
      'A record copied to another Kafka topic was routed to its original MQTT topic. Logged once.',
    'mqtt-delivery-failed': 'A record was not delivered because of an internal error. Delivery continues.',
    'mqtt-disconnecting': 'A client is being disconnected for violating the protocol or a limit.',
    'mqtt-dispatcher-cannot-read': 'A partition could not be read for delivery to subscribers.',
    'mqtt-dispatcher-overtaken': 'Retention deleted records before they were delivered.',
    'mqtt-exchange-lost': 'An in-flight message is no longer in the log and cannot be resent.',
    'mqtt-hook-failed':
      'An MQTT hook threw or returned an invalid result; an operation it was to authorize is denied.',
    'mqtt-listener-failed': 'A listening socket reported an error.',
    'mqtt-message-acknowledged': 'A client acknowledged the message with this packet ID.',
    'mqtt-message-dropped': 'A message was dropped instead of being delivered to a client.',
    'mqtt-message-not-delivered': 'A message was dropped for a client, or refused by it.',
    'mqtt-message-sent': 'A message was sent to a client.',
    'mqtt-not-retained': 'A message was not retained because a limit was reached.',
    'mqtt-proxy-header': 'A connection was closed because its PROXY header was invalid.',
    'mqtt-proxy-not-trusted': 'A connection was closed because it did not come from a trusted proxy.',
    'mqtt-receipt-id-invalid': 'A message gets no receipt, because its `polylog.receipt` header is invalid.',
    'mqtt-receipts-delayed': 'Receipts could not be written. They are retried.',
    'mqtt-receipts-lost': 'A session gave up its queue during a fault, so receipts may be missing.',
    'mqtt-publish-failed': 'A publish through the admin API failed with an internal error.',
    'mqtt-publishes-lost': "A connection ended before the hub had handled the client's QoS 0 publishes.",
    'mqtt-publish-refused': 'A publish was rejected.',
    'mqtt-publish-waiting':
      'A publish met a temporary fault. The hub retries it, and later publishes of the client wait.',
    'mqtt-queue-limit': 'Queued messages were skipped because a queue limit was exceeded.',
    'mqtt-queue-not-read': "A client's queued messages could not be read.",
    'mqtt-queue-refused': 'A client could not join a queue. `reason` says why.',
    'mqtt-replay-failed': 'The replay start position could not be found. Only new messages are delivered.',
    'mqtt-resumption-failed': 'The in-flight messages of a resumed session could not be resent.',
    'mqtt-retained-not-sent': 'Retained messages could not be read for a subscription.',
    'mqtt-retained-not-written': 'Retained messages could not be stored. The write will be retried.',
    'mqtt-retained-withheld':
      'Partitions of the retained table have no available leader, so new subscriptions do not get their messages.',
    'mqtt-search-failed': 'The QoS 2 recovery scan of a log failed.',
    'mqtt-session-expired': 'The session of an offline client expired, or its user was deleted.',
    'mqtt-session-incomplete':
      "A session's recovered QoS 2 state could not be stored. The client cannot connect until it is.",
    'mqtt-session-not-ended': 'The deletion of a session could not be stored.',
    'mqtt-session-not-stored': 'A session could not be stored.',
    'mqtt-session-record-unknown': 'A session record has an unknown format and was ignored.',
    'mqtt-session-checkpoint-lost':
      "A session's shared checkpoint is damaged. The session loses nothing, but may receive old messages.",
    'mqtt-silence-check-failed': 'The check for silent devices failed, and is repeated.',
    'mqtt-session-unreadable': 'A session record is corrupt and was skipped.',
    'mqtt-shared-not-read': 'The pending messages of a shared subscription could not be read.',
    'mqtt-shared-not-stored': 'The position of a shared subscription could not be stored.',
    'mqtt-shared-unreadable': 'A shared subscription record is corrupt. Only new messages are delivered.',
    'mqtt-socket-error': 'A socket error ended a connection.',
    'mqtt-too-many-connections': "A connection was refused because the listener's limit was reached.",
    'mqtt-too-many-of-address': 'A connection was refused because the per-address limit was reached.',
    'mqtt-websocket-refused': 'A WebSocket handshake was invalid or too large, or its origin is not allowed.',
    'mqtt-topic-overflow': 'A message was stored in the overflow topic. Logged once per cause.',
    'mqtt-will-refused': 'A will could not be published.',
  },
  admin: {
    'admin-connection-closed': 'The memory budget closed an HTTP connection.',
    'admin-listener-failed': 'A listening socket reported an error.',
    'admin-read-failed': 'A read failed while a response was streaming. The response ends early.',
    'admin-request-failed': 'An admin API request failed with an internal error.',
    'log-level-changed': 'A log level was changed, or a temporary level expired.',
  },
  hub: {
    'queue-dead-letter-failed':
      'Dead letters could not be written. Their records wait, and the write is retried.',
    'queue-dead-letters-unchecked':
      "A queue's dead-letter setting has no user, so the access rules do not apply to it. Review the setting, and set it again.",
    'queue-failed': 'A queue operation failed with an internal error. Its records stay pending.',
    'queue-matches-all-topics':
      'A queue has the filter `#`, so it takes the messages of all topics. The level after `$queue/` is its name.',
    'queue-records-discarded':
      'A queue without a dead-letter topic gave up rejected or exhausted records. `polylog queues redrive` sends them back.',
    'queue-records-forgotten':
      'A queue can no longer send back records that it gave up, because of a limit or retention.',
    'backup-at-risk':
      'Restore points lack records, share a disk with the hub, or had to start a new generation.',
    'backup-completed': 'A backup was sent completely.',
    'backup-coordinator-elected': "This node now takes the cluster's restore points.",
    'backup-failed': 'A backup was refused or ended early.',
    'backup-generation-started': 'Continuous backup began a new generation, which uploads everything.',
    'backup-point-failed':
      'A restore point could not be written, or old ones could not be pruned. The hub retries.',
    'backup-point-written': 'A restore point is complete.',
    'backup-resumed': 'Continuous backup works again.',
    'backup-started': 'A snapshot was taken and is being sent to the named user.',
    'trial-hub': 'The data directory was restored as a trial, so no bridge, sink or backup runs.',
    'cluster-settings-differ':
      "The node's file differs from the cluster-wide settings, which take precedence.",
    'cluster-settings-kept':
      "A reload left out the file's cluster-wide settings, because the cluster has newer ones.",
    'cluster-settings-not-applied':
      'Changed cluster-wide settings could not be applied. The node is not ready.',
    'cluster-settings-stored': 'A reload changed the cluster-wide settings.',
    'cluster-task-failed': 'A background task of a cluster member failed.',
    'controller-elected': 'This node became the controller.',
    'declared-topic-pending':
      'A topic declaration cannot be applied yet, usually because too few nodes have joined.',
    'feature-level-raised':
      "The start raised the cluster's feature level to the minimum of this release. This prevents a downgrade to a release with a lower level.",
    'handover-incomplete': 'The node is stopping before all its leaderships have moved.',
    'leader-resigned': 'The node gave up a partition because it could not use the shared volume.',
    'leaders-elected': 'The controller elected partition leaders.',
    'node-changed': 'An operator drained, undrained or removed a node.',
    'reassignment-started': 'An operator started or cancelled reassignments.',
    'schema-reject-not-kept':
      'An invalid message could not be written to its rejects topic. Logged at most once a minute.',
    'delayed-delivery-failed': 'Delayed messages could not be read or appended. The attempt is repeated.',
    'delayed-message-dropped':
      'A delayed message was refused when it was due, as after a change of access rules. Logged at most once a second.',
    'schema-config-ignored':
      "A change of the schema registry's configuration had keys that are not supported. The others were applied.",
    'schema-job-stopped':
      'Parsing, comparing or decoding exceeded the time or memory limit of the schema worker.',
    'schema-request-failed': 'The schema registry could not store a change or reach its leader.',
    'sink-cursor-beyond-end':
      "A sink's cursor was beyond the end of its partition, as after a power loss, and was moved back.",
    'sink-failed': 'A sink could not start, read, write or store its cursors. It retries with backoff.',
    'sink-paused': 'A sink is paused. It sends nothing until `polylog sinks resume`.',
    'sink-record-rejected':
      "A sink's target rejected a record permanently. It was written to the dead-letter topic, or remembered for `polylog sinks redrive`.",
    'restored-device-unassigned':
      "A restore brought back history that a device's customer must not see. Assign it again with `--erase` or `--keep-history`.",
    'restored-move-waits':
      'The moves that followed a restored point cannot be repeated yet. The hub tries again.',
    'erasure-done': 'The messages of erased devices are gone from every replica.',
    'backlog-given-up':
      'Space was short, so records past their retention were deleted before a bridge or sink had forwarded them.',
    'sink-records-lost': 'Records were deleted from the log before a sink had read them.',
    'sink-recovered': 'A sink that was retrying works again.',
    'sink-rejections-unknown':
      'Between these offsets, a sink gave up records after the backup from which the hub was restored. They are no longer listed. Check the target for them.',
    'sink-started': 'A sink started on this node.',
    'sink-stopped': 'A sink stopped on this node, for a shutdown, reload, reset or change of owner.',
    'unclean-leader-elected': 'An operator elected a replica that may lack committed records.',
    'node-evicted': 'This node ended the registration of a node that no other node can reach.',
    'node-halted':
      'The node stopped serving, because its data directory or etcd was replaced, another node took its ID, or it lacks `auth` in a secured cluster.',
    'node-healthy': 'The node no longer has a disk or link fault to report.',
    'mqtt-ports-closed':
      'The node refuses TCP connections on its MQTT listeners, so that devices try another node.',
    'mqtt-ports-opened': 'The node accepts connections on its MQTT listeners again.',
    'node-impaired':
      'The node reported a full or stalled disk or cut links, so that healthier nodes take its leaderships.',
    'node-registered': 'The node registered in etcd with a new broker epoch.',
    'registration-lost': 'The node lost its registration and its leaderships, and will register again.',
    'aedes-log-unreadable': 'A partition could not be read for an aedes broker.',
    'aedes-message-failed': 'An aedes broker failed to process a message from the log.',
    'aedes-offsets-unsaved':
      'An aedes broker could not store its position in the log. A restart may repeat messages.',
    'aedes-session-unsaved':
      'An aedes broker could not store an expiry, or delete an ended session, a will or an expired message. A restart may bring it back.',
    'config-refused': 'A reload failed. Nothing changed except any keys listed as applied.',
    'config-reloaded':
      'The configuration was reloaded. Lists the applied keys and those that need a restart.',
    'config-warning': 'The configuration has a problem that does not prevent startup.',
    crashed: 'The process is exiting after an internal error.',
    'declared-topic-differs': 'A topic has more partitions than declared. None are removed.',
    'disk-epoch-unknown': 'The leader epoch of a partition could not be read from disk.',
    'etcd-available': 'etcd responds again.',
    'etcd-change-not-applied': 'Applying a metadata change failed with an internal error.',
    'etcd-out-of-space': 'etcd has raised its NOSPACE alarm and refuses writes.',
    'etcd-revision-regressed':
      'etcd was restored or replaced while this node ran. The node no longer uses it.',
    'etcd-space-available': 'etcd accepts writes again after its NOSPACE alarm.',
    'etcd-unavailable': 'etcd cannot be read. The node continues with cached metadata.',
    'etcd-value-malformed': "A key under the cluster's etcd prefix does not contain JSON.",
    'etcd-write-delayed': 'A metadata change has failed repeatedly and is still being retried.',
    'failed-log-not-closed': 'A failed log could not be closed before reopening.',
    'follower-beyond-end':
      "A log was truncated below a tailer's position. The tailer resumes at the new end.",
    'follower-failed': "A log tailer's callback threw an error. The tailer continues with later records.",
    'follower-read-failed': "A log tailer's read failed with an internal error.",
    'io-thread-failed': 'An I/O thread exited unexpectedly. Its connections are closed, and it is replaced.',
    'listener-failed': 'A change callback threw an unexpected error.',
    'listener-not-closed': 'A listener removed by a reload did not close in time.',
    'node-internal-missing':
      'This version of Node lacks a private field that the hub uses. The hub works without it, and the line names the effect.',
    'listener-security-changed':
      "A reload made a listener's security stricter, so its connections are closed.",
    'meta-not-restricted':
      '`meta/` could not be restricted to its owner, so other users may be able to read password hashes.',
    'partition-not-opened': 'A partition could not be opened. Other partitions remain available.',
    'partition-reopened': 'A failed partition was reopened and accepts appends again.',
    'partitions-not-reopened': 'Failed partitions could not be reopened and will be retried.',
    'notify-failed': 'A systemd notification could not be sent.',
    'peer-connection-failed':
      'A connection to another node was closed after a malformed message or an internal error.',
    'peer-rejected':
      'A connection between nodes was rejected, for example for a wrong secret, certificate or cluster ID.',
    'peer-request-failed': 'A request from another node failed with an internal error.',
    'demo-client-failed': 'A simulated client of `--demo` failed, and will be restarted.',
    ready: 'The hub is ready. Replaces the startup banner when the log format is JSON.',
    'log-lines-dropped': 'Standard error was blocked or failed. Gives the number of lines that were lost.',
    'repeats-left-out': 'Repeats of an event were suppressed. Gives their count and the last occurrence.',
    'isr-changed': 'The leader changed the in-sync replicas of a partition.',
    'replica-ahead-of-leader': 'A replica has a longer log than a leader that has restarted, and takes over.',
    'replica-checkpoint-failed': 'The high watermarks could not be stored. The next checkpoint retries.',
    'replica-deleted': 'A replica was deleted because it was assigned to other nodes.',
    'replica-failed': 'A replica could not be opened, truncated or deleted, and will be retried.',
    'replica-incomplete': 'A replica may have lost records. It cannot be elected until it has caught up.',
    'replica-repair-failed':
      'A damaged segment could not be repaired from other replicas. The repair is retried.',
    'replica-repaired': 'The corrupt records of a segment were replaced from other replicas.',
    'replica-reset': 'A replica is corrupt or too far behind, and is copied from the leader again.',
    'replica-truncated': 'Records that the leader does not have were moved from a replica to `.cut` files.',
    'replica-truncation-refused':
      'A leader lacks committed records. This replica keeps them and does not follow it.',
    'replica-withdrawn':
      'A replica gave up its leadership or left the in-sync replicas after a storage failure.',
    'replication-failed': 'A partition could not be copied to a follower, which will retry.',
    'start-failed': 'Startup failed with an internal error.',
    started: 'The hub started. Includes recovery statistics.',
    'schema-worker-failed':
      'The worker process that parses schemas and decodes large values failed. The next job starts another.',
    'schema-not-parsed': 'A stored schema could not be parsed, so its values cannot be validated or decoded.',
    'state-not-loaded': 'An internal topic could not be loaded. Features that depend on it are unavailable.',
    'stop-incomplete': 'A component failed to stop, or did not stop in time.',
    'stop-took-too-long': 'Shutdown timed out and the process is exiting.',
    stopped: 'The hub stopped.',
    'stopped-at-once': 'A second signal forced an immediate exit.',
    stopping: 'The hub received a signal and is shutting down.',
    'tls-certificate-expired': 'A listener loaded a certificate that has expired.',
    'tls-certificate-refused':
      "A listener's certificate files are invalid. Any previous certificate stays in use.",
    'tls-certificate-reloaded': 'A listener uses changed certificate files for new connections.',
    'tls-key-changed':
      'A reloaded certificate has a different key. Devices that have pinned the old key, such as Tasmota, cannot connect.',
    'tls-client-certificate-invalid':
      'A connection was closed because its client certificate expired, was revoked or lost its authority.',
    'tls-client-certificate-rejected':
      'A client certificate failed verification or gives no user name. The client can still use another mechanism.',
    'tls-crl-expired':
      'A list in `tls.crl` is past its next update, so the certificates of its CA are rejected.',
    'tls-handshake-failed': 'A TLS handshake failed or timed out.',
    'rejects-topic-validated': 'A rejects topic is validated itself, so it keeps no invalid messages.',
    'topic-config-without-effect':
      'A topic config was stored but has no effect. Logged once per config name.',
    'topic-configured': "A topic's configuration changed.",
    'topic-created': 'A topic was created.',
    'topic-deleted': 'A topic was deleted.',
    'topic-limit-near': 'Half of `topics.auto_create_limit` is used. Logged once.',
    'long-turn':
      'One turn of the event loop delayed all clients by 250 ms or more. Names the kind of work that took the most time.',
    'topic-extended': 'Partitions were added to a topic.',
    'topic-files-not-deleted': "A deleted topic's files could not be removed. The next startup retries.",
    'memory-back': 'Memory is no longer short. New work is accepted.',
    'stalled-connection-closed':
      'A connection was reset, because socket buffers had nearly filled the memory of the cgroup.',
    'memory-short': 'The process is near its memory limit even without its caches. New work is refused.',
    'memory-tight': 'The process is near its memory limit. Caches shrink and optional threads stop.',
    'topic-unknown': 'A topic exists on disk but not in the metadata.',
  },
  storage: {
    'compaction.damaged': 'Compaction met a corrupt segment, and leaves it unchanged.',
    'compaction.done': 'A log was compacted.',
    'compaction.failed': 'Compaction failed and will be retried.',
    'compaction.file-not-removed': 'A file made obsolete by compaction could not be removed.',
    'compaction.pass': 'A compaction pass finished.',
    'merge.done': 'Small segments were merged into one.',
    'merge.failed':
      'Small segments could not be merged. Their records are unchanged, and the merge is retried.',
    'compression.done': 'A segment was compressed, or skipped for the reason in `outcome`.',
    'compression.failed': 'A segment could not be compressed. It is unchanged, and is retried.',
    'disk-reserve-released':
      'The disk was full at a start or stop, so the hub freed space from `reserve.bin`.',
    'disk-space-back': 'Free disk space is above the reserve again. Appends are accepted.',
    'disk-space-short': 'Free disk space is below the reserve. Appends are rejected; reads continue.',
    'retention-shortened': 'A setting keeps less data than in the previous configuration.',
    'retention-size-exceeded': 'The logs exceed `retention_size`, and this node cannot delete the excess.',
    'disk-space-unknown': 'Free disk space could not be determined.',
    'index.damaged': 'The index database is corrupt and will be rebuilt from the logs.',
    'data-directory.changed':
      'The data directory was removed, replaced or mounted over. The hub writes nothing more, and `polylog start` exits.',
    'journal.damaged':
      'A journal block is corrupt. Partitions that needed it are truncated at the missing records.',
    'journal.failed':
      'A journal write or checkpoint failed. Partitions flush separately until a retry succeeds.',
    'journal.replayed': 'The journal was copied into the segments after an unclean stop.',
    'journal.set-aside':
      'Journal entries fit no segment. They are kept in set-aside/journal/, and tried again at each start.',
    'log.segment-superseded': 'A merged or compacted segment covers this file, which is kept as a .cut file.',
    'log.background-failed': "A log's background task failed.",
    'clock.file-unreadable': 'clock.json is damaged and will be rewritten.',
    'clock.not-saved': 'clock.json could not be written. The write is retried.',
    'clock.not-trusted':
      'The system clock contradicts the stored time, has jumped or disagrees with other nodes.',
    'clock.trusted': 'The system clock is trusted again.',
    'log.commit-listener-failed': 'A flush callback threw an unexpected error.',
    'log.compacting-not-removed': 'A file of an interrupted compaction could not be removed.',
    'log.cut-not-kept': 'A torn tail could not be backed up before truncation.',
    'log.cut-not-removed': 'The backup of a truncated tail could not be removed.',
    'log.damaged':
      'A log has corrupt records. A cluster repairs them from other replicas. Without a replica, readers skip them.',
    'log.ends-not-written': 'log-ends.json could not be written. The write is retried every minute.',
    'log.expired-for-space':
      'The disk was nearly full, so records were deleted that had expired by time that the clock has skipped.',
    'log.failed': 'A write or flush failed. The log rejects appends; reads continue.',
    'log.failure-listener-failed': 'A log failure callback threw an unexpected error.',
    'log.index-not-read': 'An index could not be read. The log is scanned instead.',
    'log.index-wrong': "A segment's index was incorrect and will be rebuilt.",
    'log.manifest-damaged': "A log's manifest is corrupt and will be rebuilt.",
    'log.no-room-ahead': 'Segment preallocation failed. Flushes may be slower.',
    'log.not-compacted': 'Scheduled compaction of a log failed.',
    'log.not-maintained': 'Scheduled maintenance of a log failed.',
    'log.not-taken-back': 'A failed write could not be rolled back.',
    'log.not-written-again': 'The recovered tail of a log could not be rewritten.',
    'log.offsets-skipped':
      'A log may have lost unflushed records in a crash, and skips their offsets so that no reader misses a new record.',
    'log.records-lost':
      'A range of offsets was recorded as a gap. Readers skip it, and no new record uses it.',
    'log.records-missing': 'Flushed records are missing from the end of a log.',
    'log.segment-not-removed': 'Retention could not remove a segment file.',
    'log.tail-cut': 'A torn tail left by a crash was backed up and truncated.',
    'log.transaction-hidden':
      "A transaction's marker is lost and its outcome unknown, so it counts as aborted.",
    'maintenance.failed': 'A maintenance cycle failed with an internal error.',
    'volume.copy-not-removed': 'Files that a partition left on a pool volume could not be deleted yet.',
    'volume.file-rebuilt':
      'A missing or corrupt `volumes.json` or `pool-volume.json` was rebuilt from the directories.',
    'volume.move-failed': 'A move to another volume failed and will be retried.',
    'volume.move-requested': 'A move to another volume was started or cancelled.',
    'volume.moved': 'A partition now uses another volume.',
    'volume.offline': 'A pool volume is missing, foreign or unresponsive. Its partitions are offline.',
    'volume.online': 'A pool volume is in use.',
    'state-not-applied': 'A state record could not be applied because of an internal error.',
    'state-record-refused': 'A state record could not be read.',
    'state-record-without-key': 'A state record has no key and was skipped.',
    'scrub.done': 'All logs have been verified.',
    'scrub.failed': 'A segment could not be verified, or the progress could not be saved.',
    'topic.id-made-anew': "A topic's ID file is corrupt and will be rewritten.",
    'topic.not-removed': 'The files of a deleted topic could not be removed.',
    'topic.set-aside': "Existing files in a new topic's directory were quarantined.",
  },
  audit: {
    'audit-changed': 'A request or a reload changed something other than messages.',
    'denied-history-readable':
      'After a mapping change, an `mqtt` deny rule no longer closes a topic that may hold the messages it denies.',
    'audit-denied': 'An access rule or role denied a request.',
    'audit-login': 'A client logged in. Identical logins are logged once a minute.',
    'audit-login-failed': 'A login was rejected.',
    'customers-in-use':
      'The hub has started to use customers, so the slash in the names of these users now gives them their own client IDs and shared subscriptions.',
    'jwks-refresh-failed': 'The JSON Web Key Set could not be read. The previous keys stay in use.',
    'login-rule-ignored':
      'An allow rule from the service of `[security.http]` cannot be represented, and grants nothing. The login was accepted.',
    'login-service-failed':
      'The service of `[security.http]` gave no valid decision, or a deny rule that cannot be represented. The client was refused.',
    'old-passwords-kept':
      'The old passwords of some devices could not be deleted, and the hub tries again. This node already refuses them.',
    'scram-credential-removed':
      "A Kafka client set one of a user's SCRAM credentials, so the hub removed the other, which had the old password. Set it too if clients use that mechanism.",
    'security-not-enforced': 'Stored users or access rules are not enforced, because no listener has `auth`.',
    'user-deletion-not-stored':
      'A change to the set of `[[user]]`s could not be stored, and is retried. A removed name cannot log in until then.',
    'user-deletions-kept':
      'The names of deleted users could not be forgotten, because a node or a state topic is unavailable. The hub tries again the next day.',
    'tokens-not-removed':
      'The API tokens of a removed `[[user]]` could not be deleted. The next reload retries.',
  },
};

const LOGGER_BY_EVENT: ReadonlyMap<string, LoggerName> = new Map(
  LOGGERS.flatMap((logger) => Object.keys(EVENTS[logger]).map((event) => [event, logger] as const)),
);

export function loggerForEvent(event: string): LoggerName {
  return LOGGER_BY_EVENT.get(event) ?? 'hub';
}
