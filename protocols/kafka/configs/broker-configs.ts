// The broker's settings under Kafka's config names. They come from the configuration file and are read-only over the
// protocol. Kafka configs with no equivalent are omitted.

import type { ListenerView, TopicConfigEntry } from '../../port/index.ts';
import type { Call } from '../api.ts';
import { OFFSETS_TOPIC, TRANSACTIONS_TOPIC } from '../coordinator-state.ts';
import { ASSIGNORS } from '../groups/consumer/assignors.ts';

export interface BrokerConfig {
  readonly name: string;
  readonly value: string | null;
  readonly type: TopicConfigEntry['type'];
  readonly documentation: string;
  readonly defaultValue: string | null;
}

/** Maps a topic config to the broker config that supplies its default. */
export const BROKER_CONFIG_BY_TOPIC_CONFIG: ReadonlyMap<string, string> = new Map([
  ['cleanup.policy', 'log.cleanup.policy'],
  ['compression.gzip.level', 'compression.gzip.level'],
  ['compression.lz4.level', 'compression.lz4.level'],
  ['compression.type', 'compression.type'],
  ['compression.zstd.level', 'compression.zstd.level'],
  ['delete.retention.ms', 'log.cleaner.delete.retention.ms'],
  ['file.delete.delay.ms', 'log.segment.delete.delay.ms'],
  ['flush.messages', 'log.flush.interval.messages'],
  ['flush.ms', 'log.flush.interval.ms'],
  ['index.interval.bytes', 'log.index.interval.bytes'],
  ['local.retention.bytes', 'log.local.retention.bytes'],
  ['local.retention.ms', 'log.local.retention.ms'],
  ['max.compaction.lag.ms', 'log.cleaner.max.compaction.lag.ms'],
  ['max.decompressed.message.bytes', 'max.decompressed.message.bytes'],
  ['max.message.bytes', 'message.max.bytes'],
  ['message.timestamp.after.max.ms', 'log.message.timestamp.after.max.ms'],
  ['message.timestamp.before.max.ms', 'log.message.timestamp.before.max.ms'],
  ['message.timestamp.type', 'log.message.timestamp.type'],
  ['min.cleanable.dirty.ratio', 'log.cleaner.min.cleanable.ratio'],
  ['min.compaction.lag.ms', 'log.cleaner.min.compaction.lag.ms'],
  ['min.insync.replicas', 'min.insync.replicas'],
  ['preallocate', 'log.preallocate'],
  ['remote.copy.lag.bytes', 'log.remote.copy.lag.bytes'],
  ['remote.copy.lag.ms', 'log.remote.copy.lag.ms'],
  ['retention.bytes', 'log.retention.bytes'],
  ['retention.ms', 'log.retention.ms'],
  ['segment.bytes', 'log.segment.bytes'],
  ['segment.index.bytes', 'log.index.size.max.bytes'],
  ['segment.jitter.ms', 'log.roll.jitter.ms'],
  ['segment.ms', 'log.roll.ms'],
  ['unclean.leader.election.enable', 'unclean.leader.election.enable'],
]);

/**
 * Topic configs whose default has no synonym, because Kafka defines it under another name and unit, such as
 * `log.retention.hours`.
 */
export const CONFIGS_WITHOUT_DEFAULT_SYNONYM: ReadonlySet<string> = new Set([
  'flush.ms',
  'retention.ms',
  'segment.jitter.ms',
  'segment.ms',
]);

const MINUTE_MS = 60_000;
const INT32_MAX = 0x7fff_ffff;
/** Kafka's default listener name. */
const PLAINTEXT = 'PLAINTEXT';

/** Sorted by name. */
export function brokerConfigs(call: Call): readonly BrokerConfig[] {
  return [
    ...topicDefaults(call),
    ...nodeConfigs(call),
    ...groupCoordinatorConfigs(call),
    ...transactionConfigs(call),
  ].sort((left, right) => (left.name < right.name ? -1 : 1));
}

/** Configs of a group resource (KIP-848). */
export function groupConfigs(call: Call): readonly BrokerConfig[] {
  const { consumer } = call.kafka.settings.groups;
  return [
    int('consumer.heartbeat.interval.ms', consumer.heartbeatIntervalMs, 5_000, [
      'The heartbeat interval given to members that use the consumer protocol.',
    ]),
    int('consumer.session.timeout.ms', consumer.sessionTimeoutMs, 45_000, [
      'The timeout used to detect failed members that use the consumer protocol.',
    ]),
  ];
}

function* topicDefaults(call: Call): Iterable<BrokerConfig> {
  for (const entry of call.kafka.hub.topics.describeNewConfig({})) {
    const name = BROKER_CONFIG_BY_TOPIC_CONFIG.get(entry.name);
    if (name === undefined) continue;
    const { value, type, documentation, defaultValue } = entry;
    yield { name, value, type, documentation, defaultValue };
  }
}

function replicaCount(call: Call, topic: string): number {
  return call.kafka.hub.cluster.replicasOf(topic, 0).length;
}

function nodeConfigs(call: Call): BrokerConfig[] {
  const { hub, settings } = call.kafka;
  const { dataDirectory, defaultPartitions, autoCreate, statePartitions } = hub.settings;
  const { nodeId } = hub.cluster;
  const rack = hub.cluster.nodes().find((node) => node.nodeId === nodeId)?.rack ?? null;
  return [
    list('advertised.listeners', formatListeners(call, advertisedAddress), null, [
      'Addresses advertised to clients. Defaults to the address that the client connected to.',
    ]),
    boolean('auto.create.topics.enable', autoCreate, true, ['Create topics on first use.']),
    int('broker.id', nodeId, null, ['The id of this node.']),
    {
      ...STRING_TYPE,
      name: 'broker.rack',
      value: rack,
      documentation: 'The rack of this node.',
      defaultValue: null,
    },
    long('connections.max.idle.ms', settings.idleTimeoutMs, 600_000, [
      'Idle connections are closed after this time.',
    ]),
    int('default.replication.factor', hub.settings.defaultReplicationFactor ?? 1, 1, [
      'The default replication factor of new topics.',
    ]),
    boolean('delete.topic.enable', true, true, ['Whether topics can be deleted.']),
    int('fetch.max.bytes', settings.fetchBytesMax, null, ['The maximum bytes returned by a fetch.']),
    list('listeners', formatListeners(call, boundAddress), null, ['The addresses to listen on.']),
    boolean('log.cleaner.enable', true, true, ['Whether log compaction is enabled.']),
    list('log.dirs', dataDirectory, null, ['The data directory.']),
    int('node.id', nodeId, null, ['The id of this node.']),
    int('num.partitions', defaultPartitions, 1, ['The default number of partitions per topic.']),
    int('max.connections.per.ip', settings.connectionsPerAddressMax || INT32_MAX, INT32_MAX, [
      'The maximum number of connections from each IP address.',
    ]),
    int('max.incremental.fetch.session.cache.slots', settings.fetchSessions.sessionsMax, 1_000, [
      'The maximum number of incremental fetch sessions.',
    ]),
    int('offsets.topic.num.partitions', statePartitions, 50, ['The partition count of the offsets topic.']),
    int('offsets.topic.replication.factor', replicaCount(call, OFFSETS_TOPIC), 3, [
      'The replication factor of the offsets topic.',
    ]),
    int('socket.request.max.bytes', settings.requestBytesMax, 104_857_600, ['The maximum request size.']),
  ];
}

function groupCoordinatorConfigs(call: Call): BrokerConfig[] {
  const { groups, offsets } = call.kafka.settings;
  const { consumer } = groups;
  return [
    list('group.consumer.assignors', [...ASSIGNORS.keys()].join(','), 'uniform,range', [
      'The server-side assignors. The first is the default.',
    ]),
    int('group.consumer.heartbeat.interval.ms', consumer.heartbeatIntervalMs, 5_000, [
      'The heartbeat interval given to members that use the consumer protocol.',
    ]),
    int('group.consumer.max.size', consumer.membersMax, null, ['The maximum size of a consumer group.']),
    int('group.consumer.session.timeout.ms', consumer.sessionTimeoutMs, 45_000, [
      'The timeout used to detect failed members that use the consumer protocol.',
    ]),
    {
      ...STRING_TYPE,
      name: 'group.consumer.migration.policy',
      value: 'bidirectional',
      documentation: 'Whether groups can migrate online between the classic and consumer protocols.',
      defaultValue: 'bidirectional',
    },
    list('group.coordinator.rebalance.protocols', 'classic,consumer', null, ['The enabled group protocols.']),
    int('group.initial.rebalance.delay.ms', groups.initialRebalanceDelayMs, 3_000, [
      'How long a new group waits for more members.',
    ]),
    int('group.max.session.timeout.ms', groups.maxSessionTimeoutMs, 1_800_000, [
      'The maximum session timeout of a member.',
    ]),
    int('group.max.size', groups.membersMax, null, ['The maximum size of a classic group.']),
    int('group.min.session.timeout.ms', groups.minSessionTimeoutMs, 6_000, [
      'The minimum session timeout of a member.',
    ]),
    int('offset.metadata.max.bytes', offsets.metadataBytesMax, 4_096, [
      'The maximum size of offset metadata.',
    ]),
    long('offsets.retention.check.interval.ms', offsets.retentionCheckMs, 600_000, [
      'How often to check for expired offsets.',
    ]),
    int('offsets.retention.minutes', Math.floor(offsets.retentionMs / MINUTE_MS), 10_080, [
      'How long offsets are retained after their group becomes empty.',
    ]),
  ];
}

function transactionConfigs(call: Call): BrokerConfig[] {
  const { timeoutMaxMs, idExpirationMs, abortCheckMs, expirationCheckMs } = call.kafka.settings.transactions;
  return [
    int('transaction.abort.timed.out.transaction.cleanup.interval.ms', abortCheckMs, 10_000, [
      'How often to abort transactions that have timed out.',
    ]),
    int('transaction.max.timeout.ms', timeoutMaxMs, 900_000, ['The maximum transaction timeout.']),
    int('transaction.remove.expired.transaction.cleanup.interval.ms', expirationCheckMs, 3_600_000, [
      'How often to remove expired transactional ids.',
    ]),
    int('transaction.state.log.num.partitions', call.kafka.hub.settings.statePartitions, 50, [
      'The partition count of the transaction topic.',
    ]),
    int('transaction.state.log.replication.factor', replicaCount(call, TRANSACTIONS_TOPIC), 3, [
      'The replication factor of the transaction topic.',
    ]),
    int('transactional.id.expiration.ms', idExpirationMs, 604_800_000, [
      'How long an inactive transactional id is retained.',
    ]),
  ];
}

function formatListeners(call: Call, formatAddress: (call: Call, listener: ListenerView) => string): string {
  return call.kafka
    .listeners()
    .map((listener) => `${listener.name || PLAINTEXT}://${formatAddress(call, listener)}`)
    .join(',');
}

function boundAddress(_call: Call, { host, port }: ListenerView): string {
  return `${bracketIpv6(host)}:${port}`;
}

function advertisedAddress(call: Call, listener: ListenerView): string {
  const { cluster } = call.kafka.hub;
  const isCurrentListener = listener.name === call.principal.listener;
  const address =
    cluster.endpoint(cluster.nodeId, listener.name) ??
    (isCurrentListener ? call.localEndpoint : { ...listener });
  return `${bracketIpv6(address.host)}:${address.port}`;
}

/** Encloses an IPv6 address in brackets. */
function bracketIpv6(host: string): string {
  return host.includes(':') ? `[${host}]` : host;
}

const STRING_TYPE = { type: 'string' } as const;

function int(
  name: string,
  value: number,
  defaultValue: number | null,
  documentation: string[],
): BrokerConfig {
  const defaultText = defaultValue === null ? null : String(defaultValue);
  return {
    name,
    value: String(value),
    type: 'int',
    documentation: documentation.join(' '),
    defaultValue: defaultText,
  };
}

function long(name: string, value: number, defaultValue: number, documentation: string[]): BrokerConfig {
  return { ...int(name, value, defaultValue, documentation), type: 'long' };
}

function boolean(name: string, value: boolean, defaultValue: boolean, documentation: string[]): BrokerConfig {
  const values = { value: String(value), defaultValue: String(defaultValue) };
  return { name, type: 'boolean', documentation: documentation.join(' '), ...values };
}

function list(
  name: string,
  value: string,
  defaultValue: string | null,
  documentation: string[],
): BrokerConfig {
  return { name, value, type: 'list', documentation: documentation.join(' '), defaultValue };
}
