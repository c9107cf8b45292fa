// Turns the effective configs of a source topic into overrides, because the hub does not have the broker's defaults.
import { DEFINITION_BY_NAME } from '../config/definitions/topic-configs.ts';
import { type ConfigValues, checkTopicConfig, isWithoutEffect } from '../hub/topics/configs.ts';
import { checkErrorCode } from './errors.ts';
import { DESCRIBE_CONFIGS } from './requests.ts';
import type { KafkaSource } from './source.ts';

const TOPIC_RESOURCE = 2;
const CONFIG_SOURCE = { topic: 1, default: 5 };
/** Set even if they equal the built-in defaults, so that the hub's `[topics.config]` cannot delete imported records. */
const ALWAYS_SET = ['cleanup.policy', 'retention.bytes', 'retention.ms'];

interface ConfigEntry {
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
  for (const { name, value, configSource } of entries) {
    const isOverride = configSource === CONFIG_SOURCE.topic;
    const isBuiltIn = !isOverride && value === DEFINITION_BY_NAME.get(name)?.default;
    if (value === null || (isBuiltIn && !ALWAYS_SET.includes(name))) continue;
    const reason = reasonToOmit(name, value);
    if (reason === undefined) config[name] = value;
    if (reason !== undefined && configSource !== CONFIG_SOURCE.default)
      omitted.push(`${name}=${value} of ${isOverride ? `topic "${topic}"` : 'the brokers'}: ${reason}.`);
    // Only the value shows a broker's setting: Kafka reports `log.retention.hours` as a default.
    if (reason === undefined && !isOverride && !isBuiltIn)
      omitted.push(`${name}=${value} as the default of new topics: set it in [topics.config].`);
  }
  return { config, omitted };
}

function reasonToOmit(name: string, value: string): string | undefined {
  // Kafka's values rely on replicas, which an imported topic does not have.
  if (name.startsWith('flush.')) return "the hub's own flush settings apply";
  if (name.startsWith('polylog.')) return 'schemas and volumes are not imported';
  const hasNoEffect = isWithoutEffect(name, value, Number.POSITIVE_INFINITY);
  return checkTopicConfig({ [name]: value }) ?? (hasNoEffect ? 'it has no effect in Polylog' : undefined);
}
