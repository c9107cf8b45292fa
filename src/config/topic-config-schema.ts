// The schema of `[topics.config]` and `[[topic]].config`.
import * as z from 'zod';
import { COMPRESSIONS, DEFINITION_BY_NAME } from './definitions/topic-configs.ts';
import { DURATION_EXAMPLES, parseDuration, parseSize, SIZE_EXAMPLES } from './units.ts';

const INT32_MAX = 2 ** 31 - 1;
const INT64_MAX = 2n ** 63n - 1n;

interface KafkaUnit {
  readonly form: string;
  readonly name: string;
  readonly example: string;
  readonly parse: (text: string) => number | undefined;
}

const BYTES: KafkaUnit = {
  form: 'bytes or size',
  name: 'bytes',
  example: `a size such as ${SIZE_EXAMPLES}`,
  parse: parseSize,
};
const MILLISECONDS: KafkaUnit = {
  form: 'ms or duration',
  name: 'milliseconds',
  example: `a duration such as ${DURATION_EXAMPLES}`,
  parse: parseDuration,
};
const RECORDS: KafkaUnit = {
  form: 'integer',
  name: 'records',
  example: 'a quoted integer',
  parse: () => undefined,
};

/** A numeric Kafka topic config, written as a plain number or with a unit. */
const kafkaNumber = (unit: KafkaUnit, min: number, max: number | bigint = INT64_MAX) =>
  z
    .union([z.number(), z.string()])
    .transform((raw, context) => {
      const value = typeof raw === 'number' ? raw : (unit.parse(raw) ?? Number(raw.trim() || Number.NaN));
      if (Number.isSafeInteger(value) && value >= min && value <= max) return value;
      // Beyond 2^53 only a string is exact. Kafka uses the int64 maximum for "unlimited".
      if (typeof raw === 'string' && /^[1-9]\d{15,18}$/.test(raw) && BigInt(raw) <= max) return raw;
      const message = Number.isNaN(value)
        ? `must be ${unit.name} or ${unit.example}, not "${raw}"`
        : `must be from ${min} to ${max} ${unit.name}, not ${JSON.stringify(raw)}`;
      context.issues.push({ code: 'custom', message, input: raw });
      return z.NEVER;
    })
    .meta({ form: unit.form });

/**
 * Builds optional schema keys that take their description from the config definition. Each value must also pass
 * its `check`.
 */
function definedConfigs<Schema extends z.ZodType, Name extends string>(
  schema: Schema,
  names: readonly Name[],
) {
  const entries = names.map((name) => {
    const { check, documentation } = DEFINITION_BY_NAME.get(name)!; // a test compares the names with the definitions
    const refinedSchema = schema.superRefine((value, context) => {
      const expected = check(String(value));
      if (expected !== undefined) context.addIssue(`must be ${expected}, not ${JSON.stringify(value)}`);
    });
    return [name, refinedSchema.optional().meta({ description: documentation })];
  });
  return Object.fromEntries(entries) as Record<Name, z.ZodOptional<Schema>>;
}

/** The supported Kafka topic configs; see src/hub/topics/configs.ts. */
export const topicConfigSchema = z.strictObject({
  'retention.ms': kafkaNumber(MILLISECONDS, -1).optional().meta({
    description: 'Deletes closed segments whose records all arrived longer ago than this. -1: no time limit.',
  }),
  'retention.bytes': kafkaNumber(BYTES, -1).optional().meta({
    description:
      'Deletes the oldest closed segments when a partition exceeds this size on disk. -1: no size limit.',
  }),
  'segment.bytes': kafkaNumber(BYTES, 1024, INT32_MAX).optional().meta({
    description: 'Size at which a new segment is rolled. At most 64 MiB while the topic is compressed.',
  }),
  'segment.ms': kafkaNumber(MILLISECONDS, 1).optional().meta({
    description:
      'Age at which a new segment is rolled, even if the active one is not full. At most a day while the topic is compressed.',
  }),
  'segment.index.bytes': kafkaNumber(BYTES, 4, INT32_MAX).optional().meta({
    description: 'Index size at which a new segment is rolled.',
  }),
  'cleanup.policy': z.enum(['delete', 'compact', 'compact,delete']).optional().meta({
    description:
      '`delete` removes old segments by age and size. `compact` keeps the latest record for each key.',
  }),
  'min.cleanable.dirty.ratio': z.number().min(0).max(1).optional().meta({
    description: 'Fraction of uncompacted bytes, from 0 to 1, that triggers compaction.',
    form: 'number',
  }),
  'min.compaction.lag.ms': kafkaNumber(MILLISECONDS, 0).optional().meta({
    description: 'Minimum time that a record remains uncompacted.',
  }),
  'max.compaction.lag.ms': kafkaNumber(MILLISECONDS, 1).optional().meta({
    description:
      'Maximum time before a record becomes eligible for compaction, regardless of the dirty ratio.',
  }),
  'delete.retention.ms': kafkaNumber(MILLISECONDS, 0).optional().meta({
    description: 'How long compaction retains tombstones.',
  }),
  'flush.messages': kafkaNumber(RECORDS, 1).optional().meta({
    description: 'Records between flushes to disk. Unset: `storage.flush_messages`.',
  }),
  'flush.ms': kafkaNumber(MILLISECONDS, 0).optional().meta({
    description: 'Maximum time that records remain unflushed. Unset: `storage.flush_interval`.',
  }),
  'max.message.bytes': kafkaNumber(BYTES, 1, INT32_MAX).optional().meta({
    description: 'Maximum size of a record batch or an MQTT message.',
  }),
  'message.timestamp.type': z.enum(['CreateTime', 'LogAppendTime']).optional().meta({
    description: 'Whether records from Kafka clients carry the producer timestamp or the append time.',
  }),
  'message.timestamp.before.max.ms': kafkaNumber(MILLISECONDS, 0).optional().meta({
    description: 'Rejects records with a timestamp more than this far in the past. Unset: no limit.',
  }),
  'message.timestamp.after.max.ms': kafkaNumber(MILLISECONDS, 0).optional().meta({
    description:
      'Rejects records with a timestamp more than this far in the future. Unless it is set, a `polylog.timestamp` in the future is stored as the time of arrival.',
  }),
  'min.insync.replicas': z.int().min(1).max(INT32_MAX).optional().meta({
    description:
      'Replicas that must have a record before acks=all succeeds. Capped at the replica count. Unset: 2 with three or more replicas, otherwise 1.',
  }),
  'compression.type': z.enum(COMPRESSIONS).optional().meta({
    description:
      '`uncompressed` turns off the compression of closed segments. Any other value follows `storage.compression`.',
  }),
  ...definedConfigs(z.string(), [
    'polylog.volumes',
    'polylog.schema.rejects.topic',
    'polylog.schema.subject.strategy',
  ]),
  ...definedConfigs(z.boolean(), ['polylog.schema.validation', 'polylog.schema.writers.may.register']),
  ...definedConfigs(z.int(), ['compression.gzip.level', 'compression.lz4.level', 'compression.zstd.level']),
  ...definedConfigs(kafkaNumber(MILLISECONDS, 0), ['file.delete.delay.ms', 'segment.jitter.ms']),
  ...definedConfigs(kafkaNumber(MILLISECONDS, -1), ['remote.copy.lag.ms']),
  ...definedConfigs(kafkaNumber(MILLISECONDS, -2), ['local.retention.ms']),
  ...definedConfigs(kafkaNumber(BYTES, 0, INT32_MAX), [
    'index.interval.bytes',
    'max.decompressed.message.bytes',
  ]),
  ...definedConfigs(kafkaNumber(BYTES, -1), ['remote.copy.lag.bytes']),
  ...definedConfigs(kafkaNumber(BYTES, -2), ['local.retention.bytes']),
  ...definedConfigs(z.string(), [
    'follower.replication.throttled.replicas',
    'leader.replication.throttled.replicas',
  ]),
  ...definedConfigs(z.boolean(), [
    'errors.deadletterqueue.group.enable',
    'preallocate',
    'remote.log.copy.disable',
    'remote.log.delete.on.disable',
    'remote.storage.enable',
    'unclean.leader.election.enable',
  ]),
});
