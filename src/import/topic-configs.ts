// Turns the effective configs of a source topic into overrides, because the hub does not have the broker's defaults.
import { DEFINITION_BY_NAME, UNSET_FUTURE_LIMIT } from '../config/definitions/topic-configs.ts';
import { type ConfigValues, checkTopicConfig, isWithoutEffect } from '../hub/topics/configs.ts';
import { checkErrorCode } from './errors.ts';
import { DESCRIBE_CONFIGS } from './requests.ts';
import type { KafkaSource } from './source.ts';

const TOPIC_RESOURCE = 2;
export const CONFIG_SOURCE = { topic: 1, default: 5 };
/** Set even if they equal the built-in defaults, so that the hub's `[topics.config]` cannot delete imported records. */
const ALWAYS_SET = ['cleanup.policy', 'retention.bytes', 'retention.ms'];
/** Replaced by the two limits below in Kafka 3.6 (KIP-937), and removed in 4.0. */
export const TIMESTAMP_DIFFERENCE = 'message.timestamp.difference.max.ms';
export const TIMESTAMP_AFTER = 'message.timestamp.after.max.ms';
const TIMESTAMP_LIMITS = [TIMESTAMP_AFTER, 'message.timestamp.before.max.ms'];
const UNLIMITED = String(2n ** 63n - 1n);

/** For a topic whose configs are unknown. Any other retention could delete records that Kafka would keep. */
export const KEEP_ALL: ConfigValues = {
  'cleanup.policy': 'delete',
  'retention.bytes': '-1',
  'retention.ms': '-1',
};

export interface ConfigEntry {
  readonly name: string;
  readonly value: string | null;
  readonly configSource: number;
}

export function readConfigs(source: KafkaSource, topic: string): Promise<readonly ConfigEntry[]> {
  const resources = [{ resourceType: TOPIC_RESOURCE, resourceName: topic, configurationKeys: null }];
  return source.retrying(async () => {
    const { results } = await source.request(DESCRIBE_CONFIGS, { resources }, source.leaderOf(topic, 0));
    checkErrorCode(results[0]!.errorCode, `the configs of topic "${topic}"`);
    return results[0]!.configs;
  });
}

export function toOverrides(
  topic: string,
  entries: readonly ConfigEntry[],
): { readonly config: ConfigValues; readonly omitted: readonly string[] } {
  const config: Record<string, string> = {};
  const omitted: string[] = [];
  for (const { name, value, configSource } of withTimestampLimits(entries)) {
    const isOverride = configSource === CONFIG_SOURCE.topic;
    const isBuiltIn = !isOverride && value === DEFINITION_BY_NAME.get(name)?.default;
    if (value === null || (isBuiltIn && !ALWAYS_SET.includes(name))) continue;
    const reason = reasonToOmit(name, value);
    if (reason === undefined) config[name] = value;
    if (reason !== undefined && configSource !== CONFIG_SOURCE.default)
      omitted.push(`${name}=${value} of ${isOverride ? `topic "${topic}"` : 'the brokers'}: ${reason}.`);
    if (reason === undefined && !isOverride && !isBuiltIn)
      omitted.push(`${name}=${value} as the default of new topics: set it in [topics.config].`);
  }
  return { config, omitted };
}

/** The inherited configs that differ from the hub's. Only the value shows that: `log.retention.hours` counts as a default. */
export function toDefaults(entries: readonly ConfigEntry[]): ConfigValues {
  const defaults: Record<string, string> = {};
  for (const { name, value, configSource } of withTimestampLimits(entries)) {
    if (value === null || configSource === CONFIG_SOURCE.topic) continue;
    if (value !== DEFINITION_BY_NAME.get(name)?.default && reasonToOmit(name, value) === undefined)
      defaults[name] = value;
  }
  return defaults;
}

/** As in Kafka 3.6 to 3.9, the old config applies in each direction that has no limit of its own. */
function withTimestampLimits(entries: readonly ConfigEntry[]): readonly ConfigEntry[] {
  const byName = new Map(entries.map((entry) => [entry.name, entry]));
  const difference = byName.get(TIMESTAMP_DIFFERENCE);
  if (!difference?.value) return entries;
  byName.delete(TIMESTAMP_DIFFERENCE);
  for (const name of TIMESTAMP_LIMITS) {
    const { value, configSource } = byName.get(name) ?? {};
    if ((value ?? UNLIMITED) !== UNLIMITED) continue;
    byName.set(name, { ...difference, name, ...(configSource === CONFIG_SOURCE.topic && { configSource }) });
  }
  const after = byName.get(TIMESTAMP_AFTER)!;
  if (after.value === UNLIMITED) byName.set(TIMESTAMP_AFTER, { ...after, value: UNSET_FUTURE_LIMIT });
  return [...byName.values()];
}

function reasonToOmit(name: string, value: string): string | undefined {
  // Kafka's values rely on replicas, which an imported topic does not have.
  if (name.startsWith('flush.')) return "the hub's own flush settings apply";
  if (name.startsWith('polylog.')) return 'schemas and volumes are not imported';
  const hasNoEffect = isWithoutEffect(name, value, Number.POSITIVE_INFINITY);
  return checkTopicConfig({ [name]: value }) ?? (hasNoEffect ? 'it has no effect in Polylog' : undefined);
}
