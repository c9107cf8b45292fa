// Finds one level of the MQTT topic tree. It is derived on request from the last values, retained messages and recent
// records. Without `mqtt.last_values`, a quiet topic is found only if it is retained.
import type {
  Hub,
  LastValue,
  LastValuesGap,
  MessagingDirectory,
  NameQuery,
  Partition,
  Principal,
  RecordCursor,
} from '../../../protocols/port/index.ts';
import type { RequestReader } from '../records/reader.ts';
import { previewOfValue } from './payload-preview.ts';
import { visitRecentRecords } from './recent-records.ts';

const PARTITIONS_MAX = 256;
const RETAINED_TOPICS_MAX = 100_000;
/** The last values that one request visits. The children on a page share them equally. */
const LAST_VALUES_MAX = 100_000;
const LAST_VALUES_PER_SEARCH = 500;

interface TopicNode {
  readonly topic: string;
  hasChildren: boolean;
  isRetained: boolean;
  topics: number;
  hasMoreTopics: boolean;
  lastValue: LastValue | undefined;
  recentMessages: number;
  latest: ReturnType<typeof recordPreview> | null;
}

/**
 * Returns the sorted children of `parent`, a valid topic prefix, from the messages that the principal may read.
 * With `find`, it returns the matching topics at any depth instead. Only the children on `page` are complete.
 */
export async function readTopicLevel(
  hub: Hub,
  reader: RequestReader,
  messaging: MessagingDirectory,
  principal: Principal,
  { parent, find }: { readonly parent?: string | undefined; readonly find?: string | undefined },
  page: NameQuery,
): Promise<{ nodes: TopicNode[]; partial: boolean; gap: LastValuesGap | undefined }> {
  const prefix = parent === undefined ? '' : `${parent}/`;
  const nodes = new Map<string, TopicNode>();
  const seen = new Set<string>();
  const text = find?.toLowerCase();

  /** The child of `parent` on the path to `topic`. */
  function childOf(topic: string): string {
    const end = text === undefined ? topic.indexOf('/', prefix.length) : -1;
    return end < 0 ? topic : topic.slice(0, end);
  }

  /** Adds the child of `parent` on the path to `topic`. Returns that child, or undefined if `topic` lies deeper. */
  function add(topic: string, messages: number): TopicNode | undefined {
    if (text !== undefined && !topic.toLowerCase().includes(text)) return undefined;
    const name = childOf(topic);
    const node = nodes.getOrInsertComputed(name, () => ({
      topic: name,
      hasChildren: false,
      isRetained: false,
      topics: 0,
      hasMoreTopics: false,
      lastValue: undefined,
      recentMessages: 0,
      latest: null,
    }));
    node.hasChildren ||= name !== topic;
    node.recentMessages += messages;
    if (!seen.has(topic)) node.topics++;
    seen.add(topic);
    return name === topic ? node : undefined;
  }

  /** Adds the last values of the page's children, and one more child. Returns false if it stopped at the limit. */
  async function addLastValues(): Promise<boolean> {
    const search = page.search?.toLowerCase();
    const query = { filter: `${prefix}+/#`, principal, search: find, limit: LAST_VALUES_PER_SEARCH };
    // Search results are not in the index's order, so all of them are needed.
    let after = find === undefined && page.after !== undefined ? `${page.after}\0` : undefined;
    for (let visited = 0; visited < LAST_VALUES_MAX + page.limit * query.limit; visited += query.limit) {
      const values = await lastValues.find({ ...query, includesDollarTopics: true, after });
      for (const value of values) {
        const name = childOf(value.topic);
        const node = nodes.get(name);
        if (node === undefined && find === undefined && nodes.size > page.limit) return true;
        const isSkipped = search !== undefined && !name.toLowerCase().includes(search);
        if (node !== undefined) node.hasMoreTopics = node.topics >= LAST_VALUES_MAX / page.limit;
        after = find === undefined && (isSkipped || node?.hasMoreTopics) ? `${name}\0` : value.topic;
        const leaf = isSkipped || node?.hasMoreTopics ? undefined : add(value.topic, 0);
        if (leaf !== undefined) leaf.lastValue = value;
      }
      if (values.length < query.limit) return true;
    }
    return false;
  }

  const { lastValues } = messaging;
  const gap = lastValues.isEnabled ? await lastValues.refresh(`${prefix}#`) : undefined;
  const isIndexed = lastValues.isEnabled && (await addLastValues()) && gap === undefined;

  let retainedTopics = 0;
  for await (const topic of messaging.retained.topics(`${prefix}+/#`, principal, 'read')) {
    if (++retainedTopics > RETAINED_TOPICS_MAX) break;
    const node = add(topic, 0);
    if (node !== undefined) node.isRetained = true;
  }

  const { mapped, others } = partitionsFor(hub, messaging, `${prefix}#`);
  const visit = (cursor: RecordCursor, partition: Partition): void => {
    const topic = hub.mapping.topicOf(cursor, partition.topic, partition.partition).messageTopic;
    if (!topic.startsWith(prefix) || !hub.access.allowsMqtt(principal, 'read', topic, partition.topic))
      return;
    if (isIndexed) {
      // The records only add to the counts. They may include deleted values.
      const known = nodes.get(childOf(topic));
      if (known !== undefined) known.recentMessages++;
      return;
    }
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
    partial:
      retainedTopics > RETAINED_TOPICS_MAX ||
      (lastValues.isEnabled ? !isIndexed : !isComplete || mapped.length > PARTITIONS_MAX),
    gap,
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

export function recordPreview(cursor: RecordCursor, { topic, partition }: Partition) {
  const { offset, timestampMs } = cursor;
  return {
    topic,
    partition,
    offset,
    timestampMs,
    ...previewOfValue(cursor),
  };
}
