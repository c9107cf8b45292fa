// Topic entries in the MetaStore.
//
//   topic/<name>       topic ID, configs and the log ID of each partition
//   leaders/<topicId>  leader and epoch of each partition; separate because it changes at every start
import { FEATURE_LEVEL } from '../../../protocols/cluster/feature-level.ts';
import type { MetaEntry } from '../../../storage/index.ts';

export const TOPIC_PREFIX = 'topic/';
export const LEADERS_PREFIX = 'leaders/';
/** Holds the names of the internal topics that a restore has taken from a cluster. */
export const FROM_CLUSTER_KEY = 'from-cluster';

export interface TopicRecord {
  readonly topicId: string;
  /** `deleting` until the files are removed. Startup resumes an interrupted deletion. */
  readonly state: 'live' | 'deleting';
  readonly internal: boolean;
  /** The topic's config overrides. */
  readonly config: Readonly<Record<string, string>>;
  /** Each partition's key in the store. Log IDs are never reused. */
  readonly logIds: readonly number[];
  /** Present in a cluster. With `grows`, partitions that have fewer replicas than `factor` gain more as nodes join. */
  readonly replication?: { readonly factor: number; readonly grows: boolean };
}

export interface Leadership {
  readonly nodeId: number;
  readonly leaderEpoch: number;
  /** The level of the release that wrote the entry. Absent if that release indexed no redirects. */
  readonly featureLevel?: number;
}

export function newLeadership(nodeId: number, leaderEpoch: number): Leadership {
  return { nodeId, leaderEpoch, featureLevel: FEATURE_LEVEL };
}

export interface StoredTopic {
  readonly name: string;
  readonly revision: number;
  readonly record: TopicRecord;
}

export const topicKeyOf = (name: string): string => TOPIC_PREFIX + name;
export const leadersKeyOf = (topicId: string): string => LEADERS_PREFIX + topicId;

/** Throws if the entry is malformed. */
export function readTopicEntry(entry: MetaEntry): StoredTopic {
  const name = entry.key.slice(TOPIC_PREFIX.length);
  if (!isTopicRecord(entry.value)) throw new Error(`meta entry ${entry.key} is not a topic`);
  return { name, revision: entry.revision, record: entry.value };
}

/** Throws if the entry is malformed. */
export function readLeadersEntry(entry: MetaEntry): readonly Leadership[] {
  const { value } = entry;
  if (Array.isArray(value) && value.every(isLeadership)) return value;
  throw new Error(`meta entry ${entry.key} is not a list of leaders`);
}

function isTopicRecord(value: unknown): value is TopicRecord {
  if (typeof value !== 'object' || value === null) return false;
  const record = value as Partial<Record<keyof TopicRecord, unknown>>;
  return (
    typeof record.topicId === 'string' &&
    (record.state === 'live' || record.state === 'deleting') &&
    typeof record.internal === 'boolean' &&
    isStringRecord(record.config) &&
    Array.isArray(record.logIds) &&
    record.logIds.every((logId) => Number.isSafeInteger(logId))
  );
}

function isStringRecord(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  return Object.values(value).every((item) => typeof item === 'string');
}

function isLeadership(value: unknown): value is Leadership {
  if (typeof value !== 'object' || value === null) return false;
  const record = value as Partial<Record<keyof Leadership, unknown>>;
  return Number.isSafeInteger(record.nodeId) && Number.isSafeInteger(record.leaderEpoch);
}
