// Translates the broker settings that clients notice to the hub's configuration file.
import { stringify } from 'smol-toml';
import { BROKER_CONFIG_BY_TOPIC_CONFIG } from '../../protocols/kafka/configs/broker-configs.ts';
import { splitConfigList } from '../config/definitions/topic-configs.ts';
import { configSchema } from '../config/schema.ts';
import { formatDuration, formatSize } from '../config/units.ts';
import type { ConfigValues } from '../hub/topics/configs.ts';
import { checkErrorCode, isFinal } from './errors.ts';
import { DESCRIBE_CONFIGS } from './requests.ts';
import type { KafkaSource } from './source.ts';
import { CONFIG_SOURCE, type ConfigEntry, TIMESTAMP_DIFFERENCE, toDefaults } from './topic-configs.ts';

const BROKER_RESOURCE = 4;
const INT_MAX = 2 ** 31 - 1;
const MS_PER_UNIT = { minutes: 60_000n, hours: 3_600_000n };

type TomlValue = string | number | boolean;
type Section = 'topics' | 'kafka';

const duration = (value: string): string => formatDuration(Number(value));
const minutes = (value: string): string => formatDuration(Number(value) * 60_000);
const size = (value: string): string => formatSize(Number(value));

const SETTINGS: readonly (readonly [
  name: string,
  kafkaDefault: TomlValue,
  section: Section,
  key: string,
  convert: (value: string) => TomlValue,
])[] = [
  ['num.partitions', 1, 'topics', 'partitions', Number],
  ['auto.create.topics.enable', true, 'topics', 'auto_create', (value) => value.toLowerCase() === 'true'],
  ['offsets.retention.minutes', 10_080, 'kafka', 'offsets_retention', minutes],
  ['offset.metadata.max.bytes', 4096, 'kafka', 'offset_metadata_size_max', size],
  ['group.min.session.timeout.ms', 6000, 'kafka', 'group_min_session_timeout', duration],
  ['group.max.session.timeout.ms', 1_800_000, 'kafka', 'group_max_session_timeout', duration],
  ['group.initial.rebalance.delay.ms', 3000, 'kafka', 'group_initial_rebalance_delay', duration],
  ['group.max.size', INT_MAX, 'kafka', 'group_members_max', Number],
  ['group.consumer.session.timeout.ms', 45_000, 'kafka', 'group_consumer_session_timeout', duration],
  ['group.consumer.heartbeat.interval.ms', 5000, 'kafka', 'group_consumer_heartbeat_interval', duration],
  ['transaction.max.timeout.ms', 900_000, 'kafka', 'transaction_max_timeout', duration],
  ['transactional.id.expiration.ms', 604_800_000, 'kafka', 'transactional_id_expiration', duration],
  ['socket.request.max.bytes', 104_857_600, 'kafka', 'request_size_max', size],
  ['connections.max.idle.ms', 600_000, 'kafka', 'idle_timeout', duration],
  ['max.connections.per.ip', INT_MAX, 'kafka', 'connections_per_address_max', Number],
];

const WITHOUT_EQUIVALENT = [
  ['default.replication.factor', '1', 'set topics.replication_factor once the hub is a cluster'],
  ['delete.topic.enable', 'true', 'only a declared [[topic]] is protected from deletion'],
] as const;

interface BrokerSettings {
  /** Empty if the hub's defaults match. */
  readonly toml: string;
  readonly omitted: readonly string[];
  readonly warnings: readonly string[];
}

/** Asks the broker with the lowest ID. Undefined if it refuses. */
export async function readBrokerConfigs(source: KafkaSource): Promise<readonly ConfigEntry[] | undefined> {
  try {
    return await source.retrying(async () => {
      const [broker] = source.brokers.toSorted((a, b) => a.nodeId - b.nodeId);
      if (broker === undefined) return undefined;
      const resourceName = String(broker.nodeId);
      const resources = [{ resourceType: BROKER_RESOURCE, resourceName, configurationKeys: null }];
      const { results } = await source.request(DESCRIBE_CONFIGS, { resources }, broker);
      checkErrorCode(results[0]!.errorCode, `the settings of broker ${resourceName}`);
      return results[0]!.configs;
    });
  } catch (error) {
    if (isFinal(error)) return undefined;
    throw error;
  }
}

/** @param inherited the defaults that the topics show, which need no right on the cluster */
export function toSettings(entries: readonly ConfigEntry[], inherited: ConfigValues): BrokerSettings {
  const values = new Map(entries.flatMap(({ name, value }) => (value === null ? [] : [[name, value]])));
  const document: Partial<Record<Section, Record<string, unknown>>> = {};
  const omitted: string[] = [];
  const add = (origin: string, section: Section, keys: Record<string, unknown>): boolean => {
    const issue = configSchema.shape[section].safeParse(keys).error?.issues[0];
    if (issue === undefined) document[section] = { ...document[section], ...keys };
    else
      omitted.push(
        `${origin} of the brokers: set ${section}.${issue.path.join('.')} yourself (${issue.message}).`,
      );
    return issue === undefined;
  };
  for (const [name, kafkaDefault, section, key, convert] of SETTINGS) {
    const value = values.get(name) ?? String(kafkaDefault);
    if (value !== String(kafkaDefault)) add(`${name}=${value}`, section, { [key]: convert(value) });
  }
  let config = {};
  for (const [name, value] of Object.entries({
    ...toDefaults(asTopicConfigs(values)),
    ...inherited,
  }).sort()) {
    const extended = { ...config, [name]: topicConfigValue(name, value) };
    if (add(`${name}=${value}`, 'topics', { config: extended })) config = extended;
  }
  for (const [name, kafkaDefault, advice] of WITHOUT_EQUIVALENT)
    if ((values.get(name) ?? kafkaDefault) !== kafkaDefault)
      omitted.push(`${name}=${values.get(name)} of the brokers: ${advice}.`);
  const warnings =
    document.topics?.['auto_create'] === false
      ? ['auto_create = false also applies to MQTT. Create the topics of your devices before they publish.']
      : [];
  return { toml: stringify(document).trim(), omitted, warnings };
}

/** The configs that a topic without overrides would have. */
function asTopicConfigs(values: ReadonlyMap<string, string>): ConfigEntry[] {
  const names = new Map(BROKER_CONFIG_BY_TOPIC_CONFIG).set(
    TIMESTAMP_DIFFERENCE,
    `log.${TIMESTAMP_DIFFERENCE}`,
  );
  return Array.from(names, ([name, brokerName]) => {
    let value = values.get(brokerName) ?? null;
    // The smallest unit takes precedence, as in `log.retention.ms`, `.minutes` and `.hours`.
    for (const [unit, unitMs] of Object.entries(MS_PER_UNIT)) {
      const count = values.get(brokerName.replace(/\.ms$/, `.${unit}`)) ?? '';
      if (/^-?\d+$/.test(count)) value ??= Number(count) < 0 ? '-1' : String(BigInt(count) * unitMs);
    }
    return { name, value, configSource: CONFIG_SOURCE.default };
  });
}

function topicConfigValue(name: string, value: string): TomlValue {
  if (name === 'cleanup.policy') return splitConfigList(value).sort().join(',');
  if (value === 'true' || value === 'false') return value === 'true';
  const number = Number.parseFloat(value);
  // Beyond 2^53 only a string is exact.
  if (!(Math.abs(number) <= Number.MAX_SAFE_INTEGER)) return value;
  return name.endsWith('.ms') && number > 0 ? formatDuration(number) : number;
}
