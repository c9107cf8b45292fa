// Finds one level of the MQTT topic tree. The hub has no index of MQTT topics, so the level is derived on request from
// retained messages and recent records, and costs nothing while nobody asks.
import type {
  Hub,
  MessagingDirectory,
  Partition,
  Principal,
  RecordCursor,
} from '../../../protocols/port/index.ts';
import { bytesToText, truncatedEnd } from '../http/byte-text.ts';
import type { RecordReader } from '../records/reader.ts';
import { visitRecentRecords } from './recent-records.ts';

const PREVIEW_BYTES = 256;
const PARTITIONS_MAX = 256;
const RETAINED_TOPICS_MAX = 100_000;

interface TopicNode {
  readonly topic: string;
  hasChildren: boolean;
  isRetained: boolean;
  topics: number;
  recentMessages: number;
  latest: ReturnType<typeof recordPreview> | null;
}

/**
 * Returns the sorted children of `parent`, a valid topic prefix, from the messages that the principal may read.
 * With `find`, it returns the matching topics at any depth instead.
 */
export async function readTopicLevel(
  hub: Hub,
  reader: RecordReader,
  messaging: MessagingDirectory,
  principal: Principal,
  { parent, find }: { readonly parent?: string | undefined; readonly find?: string | undefined },
): Promise<{ nodes: TopicNode[]; partial: boolean }> {
  const prefix = parent === undefined ? '' : `${parent}/`;
  const nodes = new Map<string, TopicNode>();
  const seen = new Set<string>();
  const text = find?.toLowerCase();

  /** Adds the child of `parent` on the path to `topic`. Returns that child, or undefined if `topic` lies deeper. */
  function add(topic: string, messages: number): TopicNode | undefined {
    if (text !== undefined && !topic.toLowerCase().includes(text)) return undefined;
    const end = text === undefined ? topic.indexOf('/', prefix.length) : -1;
    const name = end < 0 ? topic : topic.slice(0, end);
    const node = nodes.get(name) ?? {
      topic: name,
      hasChildren: false,
      isRetained: false,
      topics: 0,
      recentMessages: 0,
      latest: null,
    };
    nodes.set(name, node);
    node.hasChildren ||= end >= 0;
    node.recentMessages += messages;
    if (!seen.has(topic)) node.topics++;
    seen.add(topic);
    return end < 0 ? node : undefined;
  }

  let retainedTopics = 0;
  for await (const topic of messaging.retained.topics(`${prefix}+/#`, principal, 'read')) {
    if (++retainedTopics > RETAINED_TOPICS_MAX) break;
    const node = add(topic, 0);
    if (node !== undefined) node.isRetained = true;
  }

  const { mapped, others } = partitionsFor(hub, messaging, `${prefix}#`);
  const visit = (cursor: RecordCursor, partition: Partition): void => {
    const topic = messaging.records.topicOf(cursor, partition.topic);
    if (!topic.startsWith(prefix) || !hub.access.allowsMqtt(principal, 'read', topic, partition.topic))
      return;
    const node = add(topic, 1);
    if (node === undefined) return;
    const { latest } = node;
    const isSamePartition = latest?.topic === partition.topic && latest.partition === partition.partition;
    if (latest === null || isSamePartition || cursor.timestampMs >= latest.timestampMs)
      node.latest = recordPreview(cursor, partition);
  };
  const isComplete = await visitRecentRecords(hub, reader, mapped.slice(0, PARTITIONS_MAX), visit);
  // An `mqtt.topic` header can put a record of any topic under this parent.
  await visitRecentRecords(hub, reader, others.slice(0, Math.max(0, PARTITIONS_MAX - mapped.length)), visit);
  return {
    nodes: [...nodes.values()].sort((left, right) => (left.topic < right.topic ? -1 : 1)),
    partial: !isComplete || mapped.length > PARTITIONS_MAX || retainedTopics > RETAINED_TOPICS_MAX,
  };
}

/** Divides the non-empty partitions by whether the filter maps to their topic. */
function partitionsFor(hub: Hub, { mappings }: MessagingDirectory, filter: string) {
  const all = hub.topics
    .list()
    .flatMap(({ internal, partitions }) => (internal ? [] : partitions))
    .filter(({ logStartOffset, lastStableOffset }) => lastStableOffset > logStartOffset);
  if (filter === '#') return { mapped: all, others: [] };
  const mapping = mappings.ofFilter(filter);
  const names = new Set(typeof mapping === 'string' ? [] : mapping.topics.map(({ topic }) => topic));
  return {
    mapped: all.filter(({ topic }) => names.has(topic)),
    others: all.filter(({ topic }) => !names.has(topic)),
  };
}

function recordPreview(
  { bytes, valueStart, valueEnd, offset, timestampMs }: RecordCursor,
  { topic, partition }: Partition,
) {
  return {
    topic,
    partition,
    offset,
    timestampMs,
    ...previewOf(bytes.subarray(valueStart, Math.max(0, valueEnd))),
  };
}

export function previewOf(payload: Buffer) {
  const { text, encoding } = bytesToText(
    payload.subarray(0, truncatedEnd(payload, 0, payload.length, PREVIEW_BYTES)),
  );
  return { value: text, valueEncoding: encoding, bytes: payload.length };
}
