// Validates, alters and resolves topic configs. Unknown names and invalid values are rejected; configs without effect
// are accepted.

import type {
  TopicBindings,
  TopicConfig,
  TopicConfigChange,
  TopicConfigEntry,
} from '../../../protocols/port/index.ts';
import { REJECTS_TOPIC_CONFIG } from '../../../protocols/writes/rejects-setting.ts';
import type { LogConfig } from '../../../storage/index.ts';
import {
  type ConfigDefinition,
  DEFINITION_BY_NAME,
  DEFINITIONS,
  HIDDEN_DEFINITIONS,
  LONG_MAX_NUMBER,
  STRATEGY_CONFIG,
  splitConfigList,
  UNSET_FUTURE_LIMIT,
  VALIDATION_CONFIG,
  VOLUMES_CONFIG,
  WRITERS_REGISTER_CONFIG,
} from '../../config/definitions/topic-configs.ts';

export type ConfigValues = Readonly<Record<string, string>>;

/** Returns an error message for the first invalid entry, or undefined. */
export function checkTopicConfig(config: ConfigValues): string | undefined {
  for (const [name, value] of Object.entries(config)) {
    const problem = checkEntry(name, value);
    if (problem !== undefined) return problem;
  }
  return undefined;
}

function checkEntry(name: string, value: string): string | undefined {
  const definition = DEFINITION_BY_NAME.get(name);
  if (definition === undefined) return `unknown topic config "${name}"`;
  const expected = definition.check(value);
  return expected === undefined ? undefined : `topic config "${name}" must be ${expected}, not "${value}"`;
}

/** Whether a valid entry asks for behaviour that the hub does not provide. */
export function isWithoutEffect(name: string, value: string, replicas = 1): boolean {
  if (name === 'min.insync.replicas') return Number(value) > replicas;
  const definition = DEFINITION_BY_NAME.get(name);
  return definition !== undefined && !definition.honoured && !matchesDefault(definition, value);
}

function matchesDefault(
  { type, default: defaultValue, equivalentValues }: ConfigDefinition,
  value: string,
): boolean {
  const trimmed = value.trim();
  return (
    (type === 'boolean' ? trimmed.toLowerCase() : trimmed) === defaultValue ||
    equivalentValues.includes(trimmed)
  );
}

/** Returns an error message if effective values conflict. All entries must have passed {@link checkTopicConfig}. */
export function checkConfigConflicts(topic: ConfigValues, defaults: ConfigValues): string | undefined {
  // BigInt, because doubles cannot distinguish values near Long.MAX_VALUE.
  const lagMs = (name: string) => BigInt(valueInEffect(name, topic, defaults));
  const min = lagMs('min.compaction.lag.ms');
  const max = lagMs('max.compaction.lag.ms');
  if (min <= max) return undefined;
  return `topic config "min.compaction.lag.ms" (${min}) must not be above "max.compaction.lag.ms" (${max})`;
}

/**
 * Applies changes to a topic's overrides. Deleting an unset config is a no-op, even if its name is unknown. `append`
 * and `subtract` start from the effective value (KIP-339).
 */
export function applyConfigChanges(
  topic: ConfigValues,
  defaults: ConfigValues,
  changes: readonly TopicConfigChange[],
): { readonly config: ConfigValues } | { readonly problem: string } {
  // A Map, because unvalidated names such as `__proto__` are unsafe as object keys.
  const overrides = new Map(Object.entries(topic));
  for (const { name, operation, value } of changes) {
    if (operation === 'delete') {
      overrides.delete(name);
    } else if (operation === 'set') {
      overrides.set(name, value);
    } else {
      const definition = DEFINITION_BY_NAME.get(name);
      if (definition === undefined) return { problem: `unknown topic config "${name}"` };
      if (definition.type !== 'list')
        return { problem: `cannot append to or subtract from topic config "${name}": it is not a list` };
      const items = splitConfigList(overrides.get(name) ?? valueInEffect(name, {}, defaults));
      const combined = (operation === 'append' ? appendItems : subtractItems)(items, splitConfigList(value));
      overrides.set(name, combined.join(','));
    }
  }
  const config = Object.fromEntries(overrides);
  const problem = checkTopicConfig(config) ?? checkConfigConflicts(config, defaults);
  return problem === undefined ? { config } : { problem };
}

function appendItems(items: readonly string[], added: readonly string[]): readonly string[] {
  return [...new Set([...items, ...added])];
}

function subtractItems(items: readonly string[], removed: readonly string[]): readonly string[] {
  return items.filter((item) => !removed.includes(item));
}

/** Describes every config with its effective value. */
export function describeTopicConfig(topic: ConfigValues, defaults: ConfigValues): TopicConfigEntry[] {
  const hiddenDefinitions = HIDDEN_DEFINITIONS.filter(
    ({ name }) => Object.hasOwn(topic, name) || Object.hasOwn(defaults, name),
  );
  return [...DEFINITIONS, ...hiddenDefinitions].map(
    ({ name, type, default: defaultValue, documentation, honoured }) => {
      // A configured value that equals the built-in default is reported as the default.
      const configured = Object.hasOwn(defaults, name) ? defaults[name]?.trim() : undefined;
      const hubValue = configured === defaultValue ? undefined : configured;
      const isOverridden = Object.hasOwn(topic, name);
      return {
        name,
        type,
        documentation,
        defaultValue,
        hubValue,
        hasEffect: honoured,
        value: valueInEffect(name, topic, defaults),
        source: isOverridden ? 'topic' : hubValue === undefined ? 'default' : 'hub',
      };
    },
  );
}

/** Whether a user has chosen Kafka's rule for the future times of devices. */
export function hasChosenFutureLimit(topic: ConfigValues, defaults: ConfigValues = {}): boolean {
  const name = 'message.timestamp.after.max.ms';
  return (topic[name] ?? defaults[name] ?? UNSET_FUTURE_LIMIT).trim() !== UNSET_FUTURE_LIMIT;
}

/** Resolves validated configs. Precedence: topic override, hub default, built-in default. */
export function effectiveTopicConfig(
  topic: ConfigValues,
  defaults: ConfigValues,
  replicas = 1,
  bindings?: TopicBindings,
): TopicConfig {
  const effectiveValue = (name: string) => valueInEffect(name, topic, defaults);
  const isSet = (name: string) => effectiveValue(name).toLowerCase() === 'true';
  return {
    cleanupPolicy: parseCleanupPolicy(effectiveValue('cleanup.policy')),
    maxMessageBytes: Number(effectiveValue('max.message.bytes')),
    messageTimestampType:
      effectiveValue('message.timestamp.type') === 'LogAppendTime' ? 'LogAppendTime' : 'CreateTime',
    messageTimestampBeforeMaxMs: parseLimit(effectiveValue('message.timestamp.before.max.ms')),
    messageTimestampAfterMaxMs: parseLimit(effectiveValue('message.timestamp.after.max.ms')),
    ...(hasChosenFutureLimit(topic, defaults) && { hasChosenFutureLimit: true }),
    minInsyncReplicas: Math.min(Number(effectiveValue('min.insync.replicas')), replicas),
    validation:
      bindings !== undefined || isSet(VALIDATION_CONFIG)
        ? {
            rejectsTopic: effectiveValue(REJECTS_TOPIC_CONFIG) || undefined,
            ...(effectiveValue(STRATEGY_CONFIG) === 'topic-record-name' && { hasRecordSubjects: true }),
            ...(isSet(WRITERS_REGISTER_CONFIG) && { writersMayRegister: true }),
            ...(bindings && { bindings, checksUnbound: isSet(VALIDATION_CONFIG) }),
          }
        : undefined,
  };
}

/** Like {@link effectiveTopicConfig}, for the storage layer's settings. */
export function effectiveLogConfig(topic: ConfigValues, defaults: ConfigValues): LogConfig {
  const effectiveValue = (name: string) => valueInEffect(name, topic, defaults);
  const policy = parseCleanupPolicy(effectiveValue('cleanup.policy'));
  const volumes = volumesOf(topic, defaults);
  return {
    segmentBytes: Number(effectiveValue('segment.bytes')),
    segmentMs: parseLimit(effectiveValue('segment.ms')),
    indexBytesMax: Number(effectiveValue('segment.index.bytes')),
    flushMessages: parseLimit(effectiveValue('flush.messages')),
    flushMs: parseLimit(effectiveValue('flush.ms')),
    deletes: policy === 'delete' || policy === 'compact,delete',
    retentionMs: parseLimit(effectiveValue('retention.ms')),
    retentionBytes: parseLimit(effectiveValue('retention.bytes')),
    // An owner's retention may be a promise to erase, so only the built-in one waits.
    ...((topic['retention.ms'] ?? defaults['retention.ms']) === undefined && { sparesBacklogs: true }),
    compresses: effectiveValue('compression.type') !== 'uncompressed',
    compacts: policy === 'compact' || policy === 'compact,delete',
    minCleanableDirtyRatio: Number(effectiveValue('min.cleanable.dirty.ratio')),
    minCompactionLagMs: parseLimit(effectiveValue('min.compaction.lag.ms')),
    maxCompactionLagMs: parseLimit(effectiveValue('max.compaction.lag.ms')),
    deleteRetentionMs: parseLimit(effectiveValue('delete.retention.ms')),
    ...(volumes.length > 0 && { volumes }),
  };
}

export function volumesOf(topic: ConfigValues, defaults: ConfigValues): string[] {
  return splitConfigList(valueInEffect(VOLUMES_CONFIG, topic, defaults));
}

/** Long.MAX_VALUE and negative values mean "unlimited". */
function parseLimit(value: string): number {
  const number = Number(value);
  return number < 0 || number >= LONG_MAX_NUMBER ? Number.POSITIVE_INFINITY : number;
}

function parseCleanupPolicy(value: string): TopicConfig['cleanupPolicy'] {
  const policies = new Set(splitConfigList(value));
  if (!policies.has('compact')) return policies.has('delete') ? 'delete' : 'none';
  return policies.has('delete') ? 'compact,delete' : 'compact';
}

export function valueInEffect(name: string, topic: ConfigValues, defaults: ConfigValues): string {
  return (topic[name] ?? defaults[name] ?? DEFINITION_BY_NAME.get(name)?.default ?? '').trim();
}
