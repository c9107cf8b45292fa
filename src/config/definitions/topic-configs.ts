// The topic configs of Kafka 4.4. A config that has no effect here is still validated and stored, because applications
// set such configs at startup.

import type { TopicConfigEntry } from '../../../protocols/port/index.ts';
import { REJECTS_TOPIC_CONFIG } from '../../../protocols/writes/rejects-setting.ts';
import { illegalTopicName, isReservedTopicName } from './topic-names.ts';

export interface ConfigDefinition {
  readonly name: string;
  readonly type: TopicConfigEntry['type'];
  readonly default: string;
  /** Returns undefined for a valid value, otherwise a description of the expected values. */
  readonly check: (value: string) => string | undefined;
  /** False if the value is stored but does not change the hub's behaviour. */
  readonly honoured: boolean;
  /** Values other than the default that also match the hub's actual behaviour. */
  readonly equivalentValues: readonly string[];
  readonly documentation: string;
}

const INT_MAX = 2n ** 31n - 1n;
const LONG_MAX = 2n ** 63n - 1n;
/** Long.MAX_VALUE, which Kafka uses for "unlimited". */
export const LONG_MAX_NUMBER = Number(LONG_MAX);
/**
 * The `message.timestamp.after.max.ms` of a topic from a Kafka without that limit. It accepts every producer's timestamp,
 * but counts as unset for `polylog.timestamp`.
 */
export const UNSET_FUTURE_LIMIT = String(LONG_MAX - 1n);
/** The maximum array length on the JVM. */
const JVM_ARRAY_MAX = INT_MAX - 8n;

/** Small enough for tests, large enough for a segment to hold several batches. */
const SEGMENT_BYTES_MIN = 1024n;

export const COMPRESSIONS = ['uncompressed', 'zstd', 'lz4', 'snappy', 'gzip', 'producer'] as const;

export const VOLUME_NAME = /^[a-z0-9](?:[a-z0-9-]{0,62}[a-z0-9])?$/;
export const VOLUMES_CONFIG = 'polylog.volumes';
export const VALIDATION_CONFIG = 'polylog.schema.validation';
export const STRATEGY_CONFIG = 'polylog.schema.subject.strategy';
export const WRITERS_REGISTER_CONFIG = 'polylog.schema.writers.may.register';

/** Sorted by name. */
export const DEFINITIONS: readonly ConfigDefinition[] = [
  honoured('cleanup.policy', list('compact', 'delete'), 'delete', [
    'Retention policy: "delete" removes old segments by age and size, and "compact" keeps the latest record of',
    'each key. They can be combined. An empty list keeps all records.',
  ]),
  ignored('compression.gzip.level', gzipLevel(), '-1', ['Compression level for gzip.']),
  ignored('compression.lz4.level', int(1n, 17n), '9', ['Compression level for lz4.']),
  honoured('compression.type', oneOf(...COMPRESSIONS), 'producer', [
    '"uncompressed" turns off the compression of closed segments. Any other value leaves it to the hub, which uses',
    'zstd. Batches are always fetched uncompressed.',
  ]),
  ignored('compression.zstd.level', int(-131072n, 22n), '3', ['Compression level for zstd.']),
  honoured('delete.retention.ms', long(0n, LONG_MAX), '86400000', [
    'How long a compacted topic keeps tombstones.',
  ]),
  honoured('errors.deadletterqueue.group.enable', boolean(), 'false', [
    'Whether share groups may use the topic as a dead-letter queue.',
  ]),
  ignored(
    'file.delete.delay.ms',
    long(0n, LONG_MAX),
    '60000',
    ["Delay before a deleted segment's files are removed."],
    '0',
  ),
  // Kafka leaves flushing to the OS and relies on replicas. Here, acknowledged batches are on disk by default.
  honoured('flush.messages', long(1n, LONG_MAX), '1', [
    'Number of records between flushes. With 1, a record is on disk before it is acknowledged or visible.',
  ]),
  honoured('flush.ms', long(0n, LONG_MAX), '1000', [
    'Maximum time before a record is flushed when flush.messages is above 1.',
  ]),
  ignored('follower.replication.throttled.replicas', replicaList(), '', [
    'Replicas throttled on the follower side.',
  ]),
  ignored('index.interval.bytes', int(0n, INT_MAX), '4096', [
    'Log bytes between offset index entries. The hub uses one setting for all topics.',
  ]),
  ignored('leader.replication.throttled.replicas', replicaList(), '', [
    'Replicas throttled on the leader side.',
  ]),
  ignored('local.retention.bytes', long(-2n, LONG_MAX), '-2', ['Local size limit with tiered storage.']),
  ignored('local.retention.ms', long(-2n, LONG_MAX), '-2', ['Local retention time with tiered storage.']),
  honoured('max.compaction.lag.ms', long(1n, LONG_MAX), String(LONG_MAX), [
    'Maximum time before a record becomes eligible for compaction.',
  ]),
  ignored('max.decompressed.message.bytes', int(1n, JVM_ARRAY_MAX), String(JVM_ARRAY_MAX), [
    'Size limit after decompression. The hub applies kafka.decompressed_size_max to all topics instead.',
  ]),
  honoured('max.message.bytes', int(0n, INT_MAX), '1048588', [
    'Maximum size of a record batch as sent by the producer.',
  ]),
  honoured('message.timestamp.after.max.ms', long(0n, LONG_MAX), '3600000', [
    "How far a record's timestamp may be ahead of the broker's clock.",
  ]),
  honoured('message.timestamp.before.max.ms', long(0n, LONG_MAX), String(LONG_MAX), [
    "How far a record's timestamp may be behind the broker's clock.",
  ]),
  honoured('message.timestamp.type', oneOf('CreateTime', 'LogAppendTime'), 'CreateTime', [
    "Whether records carry the producer's timestamp or the log append time.",
  ]),
  honoured('min.cleanable.dirty.ratio', ratio(), '0.5', [
    'Fraction of the log that must be uncompacted before compaction runs.',
  ]),
  honoured('min.compaction.lag.ms', long(0n, LONG_MAX), '0', [
    'Minimum time that a record stays uncompacted.',
  ]),
  honoured('min.insync.replicas', int(1n, INT_MAX), '1', [
    'Replicas that must have a record before a write with acks=all is acknowledged. Capped at the replica count.',
  ]),
  ignored('preallocate', boolean(), 'false', ['Whether to preallocate a whole segment file.']),
  ignored('remote.copy.lag.bytes', long(-1n, LONG_MAX), '-1', ['Tiered storage upload lag in bytes.']),
  ignored('remote.copy.lag.ms', long(-1n, LONG_MAX), '0', ['Tiered storage upload delay.']),
  ignored('remote.log.copy.disable', boolean(), 'false', ['Stops uploads to tiered storage.']),
  ignored('remote.log.delete.on.disable', boolean(), 'false', [
    'Deletes remote data when tiered storage is disabled.',
  ]),
  ignored('remote.storage.enable', alwaysFalse('tiered storage is not supported'), 'false', [
    'Enables tiered storage, which is not supported.',
  ]),
  honoured('retention.bytes', long(-LONG_MAX - 1n, LONG_MAX), '-1', [
    'Size of a partition above which its oldest segments are deleted. A negative value means no limit.',
  ]),
  honoured('retention.ms', long(-1n, LONG_MAX), '604800000', [
    'How long records are kept before their segment is deleted. -1 means no limit.',
  ]),
  honoured('segment.bytes', int(SEGMENT_BYTES_MIN, INT_MAX), '1073741824', [
    'Segment size at which the log rolls.',
  ]),
  honoured('segment.index.bytes', int(4n, INT_MAX), '10485760', ['Index size at which the log rolls.']),
  ignored('segment.jitter.ms', long(0n, LONG_MAX), '0', [
    'Maximum random jitter subtracted from segment.ms.',
  ]),
  honoured('segment.ms', long(1n, LONG_MAX), '604800000', ['Segment age at which the log rolls.']),
  ignored('unclean.leader.election.enable', boolean(), 'false', [
    'Whether an out-of-sync replica may become the leader.',
  ]),
];

/** Configs that are described only where they are set: one that Kafka hides too, and Polylog's own. */
export const HIDDEN_DEFINITIONS: readonly ConfigDefinition[] = [
  ignored('internal.segment.bytes', int(-INT_MAX - 1n, INT_MAX), '', [
    "Kafka's override for small segments in tests. Use segment.bytes, which accepts values from 1024.",
  ]),
  honoured(REJECTS_TOPIC_CONFIG, topicName(), '', [
    'An existing topic that keeps the messages which validation refuses, with the reason. Setting it needs write',
    'access to that topic, and read access to this one.',
  ]),
  honoured(STRATEGY_CONFIG, oneOf('topic-name', 'topic-record-name'), 'topic-name', [
    'With "topic-record-name", validation also accepts the schemas of the subjects "<topic>-<record name>".',
  ]),
  honoured(VALIDATION_CONFIG, boolean(), 'false', [
    'Whether values must match a schema of the subject "<topic>-value".',
  ]),
  honoured(WRITERS_REGISTER_CONFIG, boolean(), 'false', [
    'Whether users who may write to a validated topic may also change its schemas. Otherwise that needs alter-configs.',
  ]),
  honoured(VOLUMES_CONFIG, volumeList(), '', [
    'Pool volumes among which new partitions are placed, round-robin. Existing partitions do not move.',
  ]),
];

export const DEFINITION_BY_NAME: ReadonlyMap<string, ConfigDefinition> = new Map(
  [...DEFINITIONS, ...HIDDEN_DEFINITIONS].map((definition) => [definition.name, definition]),
);

type ConfigType = Pick<ConfigDefinition, 'type' | 'check'>;

function honoured(
  name: string,
  type: ConfigType,
  defaultValue: string,
  documentation: string[],
): ConfigDefinition {
  const text = documentation.join(' ');
  return { name, ...type, default: defaultValue, honoured: true, equivalentValues: [], documentation: text };
}

function ignored(
  name: string,
  type: ConfigType,
  defaultValue: string,
  documentation: string[],
  ...equivalentValues: string[]
): ConfigDefinition {
  const text = `${documentation.join(' ')} This config has no effect in Polylog.`;
  return { name, ...type, default: defaultValue, honoured: false, equivalentValues, documentation: text };
}

function int(min: bigint, max: bigint): ConfigType {
  return { type: 'int', check: integer(min, max) };
}

function long(min: bigint, max: bigint): ConfigType {
  return { type: 'long', check: integer(min, max) };
}

function integer(min: bigint, max: bigint): ConfigDefinition['check'] {
  return (value) => {
    const trimmed = value.trim();
    if (/^[+-]?\d{1,19}$/.test(trimmed)) {
      const number = BigInt(trimmed.replace('+', ''));
      if (number >= min && number <= max) return undefined;
    }
    return `an integer from ${min} to ${max}`;
  };
}

function oneOf(...values: string[]): ConfigType {
  return {
    type: 'string',
    check: (value) => (values.includes(value.trim()) ? undefined : `one of ${values.join(', ')}`),
  };
}

/** Accepts any subset of the values, in any order. */
function list(...values: string[]): ConfigType {
  return {
    type: 'list',
    check: (value) =>
      splitConfigList(value).every((item) => values.includes(item))
        ? undefined
        : `a list of ${values.join(', ')}`,
  };
}

function volumeList(): ConfigType {
  return {
    type: 'list',
    check: (value) => {
      const names = splitConfigList(value);
      const isValid = names.every((name) => VOLUME_NAME.test(name)) && new Set(names).size === names.length;
      return isValid ? undefined : 'a list of distinct volume names';
    },
  };
}

/** An empty value means no topic. */
function topicName(): ConfigType {
  return {
    type: 'string',
    check: (value) => {
      const name = value.trim();
      const isValid = name === '' || (illegalTopicName(name) === undefined && !isReservedTopicName(name));
      return isValid ? undefined : 'the name of a topic that is not internal';
    },
  };
}

function replicaList(): ConfigType {
  return {
    type: 'list',
    check: (value) =>
      value.trim() === '*' || splitConfigList(value).every((item) => /^(\d+:\d+)?$/.test(item))
        ? undefined
        : '"*" or a list of partition:broker pairs',
  };
}

function gzipLevel(): ConfigType {
  const check = integer(-1n, 9n);
  return {
    type: 'int',
    check: (value) =>
      check(value) === undefined && Number(value) !== 0 ? undefined : '-1 or an integer from 1 to 9',
  };
}

/** A boolean config that accepts only `false`. Kafka also rejects `true` if the broker lacks the feature. */
function alwaysFalse(reason: string): ConfigType {
  return {
    type: 'boolean',
    check: (value) => (/^false$/i.test(value.trim()) ? undefined : `false (${reason})`),
  };
}

/** Splits a comma-separated list. An empty string is an empty list. */
export function splitConfigList(value: string): string[] {
  return value.trim() === '' ? [] : value.split(',').map((item) => item.trim());
}

function boolean(): ConfigType {
  return {
    type: 'boolean',
    check: (value) => (/^(true|false)$/i.test(value.trim()) ? undefined : 'true or false'),
  };
}

function ratio(): ConfigType {
  return {
    type: 'double',
    check: (value) => {
      const number = value.trim() === '' ? Number.NaN : Number(value);
      return number >= 0 && number <= 1 ? undefined : 'a number from 0 to 1';
    },
  };
}
