// Remembers replaced rules for as long as the logs hold records that were written under them.
import type { Hub, Partition, TopicView } from '../port/index.ts';
import { filterPattern, rulesAffecting } from './reach.ts';
import type { Redirects } from './redirects.ts';
import { type CompiledRule, compileRules, layoutOf, type MappingRule } from './rule.ts';

/** The metadata key of the rules in effect, by which a single node detects a change at its next start. */
export const RULES_KEY = 'last-mappings';
/** The metadata key of the list of {@link EarlierRules}, newest first. */
export const HISTORY_KEY = 'mapping/history';

const CHANGES_MAX = 32;
/** Together with a cluster's settings, the history must fit into one etcd request. */
const HISTORY_BYTES_MAX = 256 * 1024;
/** Makes readers search a partition until its topic is deleted. */
export const UNKNOWN_END = Number.MAX_SAFE_INTEGER;

export interface EarlierRules {
  readonly rules: readonly MappingRule[];
  /** By topic ID, the ends of the partitions when the rules were replaced. It has only the topics that this affected. */
  readonly endOffsets: Readonly<Record<string, readonly number[]>>;
  /** The partitions' leader epochs at that time. A record that reuses an offset of a lost tail has a later one. */
  readonly leaderEpochs?: Readonly<Record<string, readonly number[]>>;
  /** Absent in entries whose writer applied the new rules to all earlier records too. */
  readonly hasStart?: true;
}

/** The topics whose records a change of the rules can affect. */
export function affectedTopics(
  topics: readonly TopicView[],
  before: readonly MappingRule[],
  after: readonly MappingRule[],
): TopicView[] {
  const [oldRules, newRules] = [compileRules(before), compileRules(after)];
  const describe = (rules: readonly CompiledRule[]): string => JSON.stringify(rules.map(layoutOf));
  if (describe(oldRules) === describe(newRules)) return [];
  return topics.filter(({ name, internal }) => {
    if (internal) return false;
    const filter = filterPattern(`${name}/#`);
    return (
      describe(rulesAffecting(filter, name, oldRules)) !== describe(rulesAffecting(filter, name, newRules))
    );
  });
}

/** A full history can lack any trace of the changes that did not fit. */
export function mayHaveForgotten(history: readonly EarlierRules[]): boolean {
  return history.length >= CHANGES_MAX || Buffer.byteLength(JSON.stringify(history)) > HISTORY_BYTES_MAX / 2;
}

export function hasRecordsBelow(
  topic: TopicView | undefined,
  endOffsets: readonly number[] | undefined,
): boolean {
  return endOffsets?.some((end, index) => (topic?.partitions[index]?.logStartOffset ?? end) < end) === true;
}

/**
 * Whether the rules derive MQTT topics from the topic's keys. They must then end at the true offset, because the access
 * checks of later records follow only the new rules.
 */
export function needsExactEnd(topic: string, rules: readonly CompiledRule[]): boolean {
  return rules.some((rule) => rule.isReversible && rule.readKafkaTopic(topic) !== undefined);
}

/**
 * Adds the rules that are being replaced, and drops those whose records are gone.
 * @param isOffline whether the partition's end is unknown
 */
export function extendHistory(
  {
    topics,
    log,
    mapping,
  }: Pick<Hub, 'topics' | 'log'> & { readonly mapping: { readonly redirects: Redirects } },
  history: readonly EarlierRules[],
  replaced: readonly MappingRule[],
  affected: readonly TopicView[],
  isOffline = (partition: Partition) => partition.openError !== undefined,
): readonly EarlierRules[] {
  if (affected.length === 0) return history;
  const compiled = compileRules(replaced);
  const endOf = (handle: Partition): number => {
    const { topic, partition, logEndOffset } = handle;
    if (!isOffline(handle)) return logEndOffset;
    if (!needsExactEnd(topic, compiled)) return UNKNOWN_END;
    log.warn('mapping-history-incomplete', { topic, partition });
    return logEndOffset;
  };
  const newest: EarlierRules = {
    hasStart: true,
    rules: replaced.map(({ declaredAt: _, ...rule }) => rule),
    endOffsets: Object.fromEntries(
      affected.map(({ topicId, partitions }) => [topicId, partitions.map(endOf)]),
    ),
    leaderEpochs: Object.fromEntries(
      affected
        .filter(({ name }) => needsExactEnd(name, compiled))
        .map(({ topicId, partitions }) => [topicId, partitions.map(({ leaderEpoch }) => leaderEpoch)]),
    ),
  };
  const needed = [newest, ...history].flatMap(({ endOffsets, leaderEpochs = {}, ...others }) => {
    const live = Object.entries(endOffsets).filter(([id, ends]) => hasRecordsBelow(topics.getById(id), ends));
    if (live.length === 0) return [];
    const epochs = live.flatMap(([id]) => (leaderEpochs[id] ? [[id, leaderEpochs[id]] as const] : []));
    return { ...others, endOffsets: Object.fromEntries(live), leaderEpochs: Object.fromEntries(epochs) };
  });
  const kept: EarlierRules[] = [];
  let bytesLeft = HISTORY_BYTES_MAX;
  for (const earlier of needed) {
    const bytes = Buffer.byteLength(JSON.stringify(earlier));
    if (bytes > bytesLeft || kept.length === CHANGES_MAX) {
      // The records keep the MQTT topics that they were published to, and readers must still find them.
      for (const id of Object.keys(earlier.endOffsets)) void mapping.redirects.add(id, 'record', '#');
      continue;
    }
    bytesLeft -= bytes;
    kept.push(earlier);
  }
  if (kept.length < needed.length)
    log.warn('mapping-history-full', { forgotten: needed.length - kept.length });
  return kept;
}
