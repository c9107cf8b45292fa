// The rows of the manual's table of problems. The kinds and their severities are read from the checks' source.
import { readdirSync, readFileSync } from 'node:fs';

const FOLDER = 'src/admin/monitoring/checks';

const CONDITIONS: Record<string, string> = {
  'backlog-given-up':
    'A node deleted [spared records](storage.md#backlogs-of-bridges-and-sinks) because space was short. Dismiss them',
  'readings-withheld':
    "In the last day, a moved device uploaded a reading from its [former customer's time](../operations/customers.md#moving-a-device)",
  'erasure-stalled':
    'An [erasure](../operations/customers.md#erasing-a-device) waits, for example for a stopped node, an open transaction, a repair or disk space',
  'backlog-spared':
    'Records outlast the built-in retention, because a bridge or sink [has not forwarded them](storage.md#backlogs-of-bridges-and-sinks)',
  'backup-at-risk':
    'The target lacks a [change of access](../operations/backup.md#logins-after-a-restore), or restore points lack records, share a disk with the hub, were damaged, cannot be pruned, or had to start a new [generation](../operations/backup.md#generations)',
  'backup-failing':
    'The target has gone, or the last attempt to write a [restore point](../operations/backup.md#monitoring) failed',
  'backup-incomplete':
    'The newest restore point [lacks an unavailable partition](../operations/backup.md#incomplete-points)',
  'trial-hub':
    'The hub was restored as a [trial](../operations/backup.md#trial-restores), and runs no bridge, sink or backup',
  'backup-overdue': 'The newest restore point is more than three intervals plus five minutes behind the hub',
  'bridge-down': 'A bridge has lost its connection or cannot connect',
  'bridge-filter-refused': 'The remote broker refuses a subscription',
  'bridge-held':
    'The remote broker refuses every message, for example because a write rule is missing, or the link keeps cutting an upload',
  'bridge-dropping': 'A bridge has [lost messages](../guides/bridges.md#losses). Dismiss them',
  'bridge-overtaken': 'Deleted records may have held messages for a bridge that is still disconnected',
  'bridge-retrying': 'The remote broker refuses a message for now, or does not acknowledge it',
  'bridge-taken-over': "Another client has connected with a bridge's client ID three times in ten minutes",
  'certificate-expired': "A listener's certificate has expired",
  'certificate-expiring':
    "A listener's certificate expires within 14 days, and within a quarter of its lifetime. [Renew it](../operations/security.md#renewal-and-reload)",
  'ca-expiring':
    'A [certificate authority](../operations/security.md#renewal-and-reload) expires within 14 days and a quarter of its lifetime, or has expired',
  'ca-mismatch':
    "A listener's certificate does not lead to a CA in the `ca.pem` beside it, so [clients with that file reject it](../operations/security.md#renewal-and-reload)",
  'tls-handshakes-failing':
    "In the last 15 minutes, a Kafka or MQTT client or the hub [rejected a certificate](../operations/security.md#failed-handshakes), or they had no cipher in common. The message has the cause and the clients' addresses",
  'connects-timing-out':
    "An MQTT client was [too slow for `mqtt.connect_timeout`](../operations/security.md#slow-devices). The message has the clients' addresses",
  'port-unavailable':
    'After a drain or a loss of contact with the cluster, an MQTT listener cannot open its port again, usually because another program has taken it. The hub keeps trying',
  'certificate-refused':
    "A listener's TLS files are unreadable or invalid. Any previous certificate stays in use",
  'crl-expired': "A listener's revocation list has expired, so its authority's clients are rejected",
  'jwks-failing': 'The last attempt to load the JWT keys failed. The previous keys stay in use',
  'kafka-client-too-old':
    'In the last 15 minutes, a Kafka client sent a request in a [version](../guides/kafka.md#apis-and-versions) that is too old. The client may report only `EOF`',
  'mapping-key-unmatched':
    'In the last hour, the key of a record did not fit the `out` rule of its topic, so the record missed its device',
  'assignments-unconfirmed':
    'A restore could not read the later assignments, so `{device}` matches nothing. [Confirm them](../operations/backup.md#after-a-restore).',
  'old-passwords-ending':
    'Devices have not used their new password, and the [old one ends](../operations/devices.md#changing-a-password) within three days',
  'publishes-waiting': 'MQTT publishes wait to be stored. The log event `mqtt-publish-waiting` has the cause',
  'receipts-delayed': '[Receipts](../guides/commands.md#limits-and-failures) cannot be written now',
  'device-changes-delayed':
    'The sessions of [added or removed devices](devices.md#added-devices) cannot be updated now. The hub retries',
  'device-name-reserved':
    "An added device's name is a [fixed level of the devices' topics](../guides/device-topics.md#reserved-names)",
  'receipts-off': 'In the last hour, a record asked for a receipt that the configuration does not allow',
  'header-invalid': 'In the last hour, a record had an invalid [MQTT header](../guides/mapping.md#headers)',
  'reload-refused': 'The last reload failed. Correct the file and reload again',
  'client-events-delayed': '[Client events](../operations/devices.md#client-events) cannot be written now',
  'clock-not-trusted':
    'The [system clock](../operations/storage.md#wrong-clocks) is behind the stored time, has jumped ahead or disagrees with other nodes',
  'compaction-failing':
    'A partition cannot be compacted, for example for lack of [space](../operations/storage.md#full-disk)',
  'commands-expired':
    'An added device lost a command to the default [lifetime](../guides/commands.md#how-long-a-command-waits), in the last hour. Set `mqtt.keep_commands` to a duration',
  'commands-misaddressed':
    'In the last hour, a command had a [wrong key](../guides/commands.md#wrong-addresses), or asked for a receipt from a removed or unknown device',
  'commands-missed':
    'An added device without a session was offline when it was sent a command, in the last hour; see `mqtt.keep_commands`',
  'commands-too-large':
    'An added device left a command in a packet above 256 bytes unacknowledged in five clean connections, in the last hour. Enlarge its buffer, or drop its waiting commands with `polylog devices cancel`',
  'delayed-dropped': 'A delayed message was refused when it was due, in the last 15 minutes',
  'delayed-overdue': 'Due messages cannot be appended to their topic',
  'device-clock-wrong':
    "A sender's `polylog.timestamp` [keeps differing](../operations/storage.md#device-clocks) from the hub's time by more than five minutes",
  'disk-low':
    'Less than 10% of the disk is free above the reserve, or it will be [full](../operations/storage.md#full-disk) within a day. It is not reported while `retention_size` keeps enough room',
  'retention-size-too-large': 'The disk would be full before the logs reach `retention_size`',
  'retention-size-exceeded': 'The logs stay above `retention_size`, because the node cannot delete from them',
  'group-idle':
    'A group has lag, no members and no commit in the last 15 s. Delete a group that is no longer used',
  'devices-silent': 'Devices are [silent](../operations/devices.md#silent-devices)',
  'silence-pattern-unused': 'A pattern of `mqtt.silent_after` matches no added device',
  'silence-check-suspended': 'No device becomes silent now. The message has the cause',
  'last-values-full':
    'The index of [last values](../guides/history.md#the-index) has no room for some topics',
  'last-values-indexing':
    'Over a million records have yet to be indexed for [last values](../guides/history.md#the-index)',
  'login-service-failing':
    'A request to the [login service](../operations/security.md#login-service) failed in the last minute',
  'fleet-needs-memory':
    'A node has 80% of the TLS connections that fit in its memory. The message says [how much the fleet needs](../reference/limits.md#a-secured-fleet)',
  'memory-short':
    'A node is [near its memory limit](../reference/limits.md#near-the-memory-limit) and refuses new work',
  'memory-tight':
    'A node is [near its memory limit](../reference/limits.md#near-the-memory-limit), and optional work gives way',
  'connections-refused':
    'A listener turned a client away in the last five minutes. The message names the [limit](../reference/limits.md#connection-limit)',
  'mqtt-access-denied':
    "A device's request or client ID was [denied](../operations/devices.md#denied-requests) in the last hour, and the rules still deny it",
  'logins-failing':
    'A node rejected three or more logins in the last minute. The message names the last source',
  'client-not-reading':
    'An MQTT client was disconnected in the last 15 minutes because it [read nothing](../reference/limits.md#slow-readers)',
  'messages-dropped':
    'MQTT messages were dropped in the last minute, other than expired or cancelled ones and QoS 0 messages for offline clients',
  'sessions-overtaken':
    'Deleted records may have held messages for an offline MQTT session, or for one that reached them in the last minute',
  'kafka-address-shared': 'Two cluster nodes advertise the same Kafka address',
  'etcd-member-down':
    'A node has had no lease renewal from an [etcd member](../cluster/etcd.md#failures-of-etcd) for 10 s',
  'etcd-certificate-expired': "A node's certificate for etcd has expired",
  'etcd-certificate-expiring':
    "A node's certificate for etcd expires within 14 days, and within a quarter of its lifetime. [Renew it](../cluster/three-machines.md#renew-the-certificates)",
  'node-down': 'A cluster node is down',
  'not-ready': 'A readiness check fails',
  'partitions-offline': 'Partitions have no leader',
  'partitions-under-replicated': 'Replicas are out of sync',
  'queue-dead-letters':
    'A queue has [dead letters](../guides/queues.md#dead-letters). Send them back or dismiss them',
  'queue-failing':
    'A queue cannot read its records, store its state or write dead letters, fills with records that fail or that no member can receive, or has a stalled MQTT member',
  'queue-records-given-up':
    'A queue remembers [given-up records](../guides/queues.md#given-up-records). Send them back or dismiss them',
  'queue-records-lost':
    'A queue has [lost records](../guides/queues.md#how-a-queue-works) that no worker had finished. Dismiss them',
  'records-unreadable':
    'Readers [skip damaged offsets](../operations/repair.md#damaged-records) of a partition that has no other replica',
  'rejects-topic-validated': 'A rejects topic is validated, so it keeps nothing',
  'schema-mismatch':
    'A topic refused a value that does not match its [schema](../guides/schemas.md#validation), in the last 15 minutes',
  'schema-registry-failing':
    'A node could not read or change the [registry](../guides/schemas.md) in the last minute',
  'schema-registry-full':
    'The registry refused a change at a shared [limit](../reference/limits.md) in the last minute',
  'records-lost':
    'A partition has [lost records](../operations/repair.md#damaged-records) for good in the last seven days',
  'merge-failing':
    "A partition's small segments cannot be [merged](../internals/storage-format.md#merged-segments)",
  'segments-damaged': 'Segments have missing or corrupt records',
  'sink-down': 'A sink is retrying, or no node runs it',
  'sink-dropping':
    'A sink has [given up](../guides/sinks.md#given-up-records), lost or dead-lettered records. Dismiss them',
  'sink-paused': 'A sink is [paused](../guides/sinks.md#operating-sinks)',
  'sink-old-versions': 'A Parquet sink may not delete the hidden copies in its versioned bucket',
  'sink-topic-missing': "A name or prefix in a sink's `topics` selects no topic",
  'sparkplug-births-failing':
    '[Sparkplug births](../guides/schemas.md#sparkplug-b) could not be stored in the last minute',
  'sparkplug-births-lost': 'Sparkplug births were dropped in the last day, so some metrics may have no name',
  'topic-creation-denied':
    'In the last hour, a Kafka or HTTP client lacked the `create` right for a topic that is still missing',
  'transactions-stalled': 'Transactions have been open for over a minute',
  'publishes-lost':
    'The hub has [not stored](../reference/limits.md#discarded-input) messages that a client published in the last hour, and could not tell the client',
  'writer-throttled':
    'A producer [quota](../operations/access-control.md#devices) has been delaying a client for a minute or more',
  'volume-low': 'Like `disk-low`, for a [volume](../operations/volumes.md)',
  'volume-move-failing': 'A partition cannot move to another [volume](../operations/volumes.md)',
  'volume-offline': 'A [volume](../operations/volumes.md) without partitions is offline',
};

/** Errors come first, and then the kinds in alphabetical order. */
export function problemRows(): string[][] {
  const source = readdirSync(FOLDER)
    .map((file) => readFileSync(`${FOLDER}/${file}`, 'utf8'))
    .join('\n');
  const found = [...source.matchAll(/\b(error|warning)\(\s*'([a-z-]+)'/g)];
  const rows = [...new Set(found.map(([, severity, kind]) => `${severity} ${kind}`))].sort().map((entry) => {
    const [severity, kind] = entry.split(' ');
    if (CONDITIONS[kind] === undefined)
      throw new Error(`Describe the problem ${kind} in test/docs/problems.ts`);
    return [severity === 'error' ? 'Error' : 'Warning', `\`${kind}\``, CONDITIONS[kind]];
  });
  const unused = Object.keys(CONDITIONS).filter((kind) => !found.some((match) => match[2] === kind));
  if (unused.length > 0) throw new Error(`No check in ${FOLDER} reports ${unused.join(', ')}`);
  return rows;
}
