// Finds the settings with which a new configuration keeps less data than the previous one.
import type { Logger } from '../../protocols/port/index.ts';
import { formatDuration } from '../../storage/base/time-spec.ts';
import type { BrokerConfig } from '../config/broker-config.ts';
import { effectiveLogConfig } from '../hub/topics/configs.ts';

type Values = Readonly<Record<string, string>>;

/** Stored as JSON. */
export interface RetentionSettings {
  readonly defaults: Values;
  readonly declared: readonly (readonly [topic: string, config: Values])[];
  /** The `retention_size` keys that are set. */
  readonly sizes: Readonly<Record<string, number>>;
}

interface Shortening {
  readonly key: string;
  readonly from: number | 'unlimited';
  readonly to: number;
}

const TOPIC_CONFIGS = ['retention.ms', 'retention.bytes', 'cleanup.policy'];

export function retentionSettingsOf({
  topics,
  declaredTopics,
  storage,
  logDirs = [],
}: BrokerConfig): RetentionSettings {
  const select = (config: Values): Values =>
    Object.fromEntries(Object.entries(config).filter(([name]) => TOPIC_CONFIGS.includes(name)));
  const sizes: Record<string, number> = {};
  if (storage.retentionBytes) sizes['storage.retention_size'] = storage.retentionBytes;
  for (const { name, retentionBytes } of logDirs)
    if (retentionBytes) sizes[`volume.${name}.retention_size`] = retentionBytes;
  const declared = declaredTopics
    .map(({ name, config }) => [name, select(config)] as const)
    .filter(([, config]) => Object.keys(config).length > 0);
  return { defaults: select(topics.config), declared, sizes };
}

export function warnOfShortenedRetention(
  before: RetentionSettings,
  after: RetentionSettings,
  log: Logger,
): void {
  for (const change of findShortenedRetention(before, after)) log.warn('retention-shortened', { ...change });
}

export function findShortenedRetention(before: RetentionSettings, after: RetentionSettings): Shortening[] {
  const changes: Shortening[] = [];
  const compare = (key: string, from: number, to: number): void => {
    if (to < from) changes.push({ key, from: Number.isFinite(from) ? from : 'unlimited', to });
  };
  const compareTopic = (section: string, previous: Values, next: Values): void => {
    // A topic keeps an override that the file no longer declares.
    const [from, to] = [
      limitsOf(previous, before.defaults),
      limitsOf({ ...previous, ...next }, after.defaults),
    ];
    for (const unit of ['ms', 'bytes'] as const)
      compare(`${section}.config.retention.${unit}`, from[unit], to[unit]);
  };
  compareTopic('topics', {}, {});
  for (const [key, bytes] of Object.entries(after.sizes))
    compare(key, before.sizes[key] ?? Number.POSITIVE_INFINITY, bytes);
  const declaredBefore = new Map(before.declared);
  for (const [topic, config] of after.declared)
    compareTopic(`topic.${topic}`, declaredBefore.get(topic) ?? {}, config);
  return changes;
}

export function describeShortening({ key, from, to }: Shortening): string {
  const format = (value: number): string => (key.endsWith('.ms') ? formatDuration(value) : `${value} bytes`);
  return `${key} was ${from === 'unlimited' ? from : format(from)}, and would be ${format(to)}`;
}

function limitsOf(topic: Values, defaults: Values): { ms: number; bytes: number } {
  const { deletes, retentionMs, retentionBytes } = effectiveLogConfig(topic, defaults);
  return deletes
    ? { ms: retentionMs, bytes: retentionBytes }
    : { ms: Number.POSITIVE_INFINITY, bytes: Number.POSITIVE_INFINITY };
}
