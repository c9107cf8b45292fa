// Admin API access to retained messages. Index walks yield to the event loop, and payloads are read one page at a time.

import { yieldIfDue } from '../../../storage/base/scheduler.ts';
import { messageTimeMs } from '../../../storage/base/wall-time.ts';
import { isShared, isTopicFilter } from '../../mapping/topic-filter.ts';
import type {
  AppendRejected,
  MqttRetainedAdmin,
  Principal,
  RetainedMessageView,
  RetainedPage,
} from '../../port/index.ts';
import type { Context } from '../client.ts';
import type { RetainedTopic } from '../delivery/retained/topic-index.ts';
import { hasExpired } from '../delivery/retained/topic-index.ts';
import { nameMatcher, SmallestNames } from './name-page.ts';

/** Index nodes visited per event-loop iteration. */
const STEPS_PER_CHECK = 256;
const DELETE_BATCH_SIZE = 1000;

export function createRetainedAdmin({ hub, mappings, options, retained }: Context): MqttRetainedAdmin {
  function allows(principal: Principal | undefined, operation: 'read' | 'write', name: string): boolean {
    if (principal === undefined || !hub.access.enforced) return true;
    // As in delivery, access is checked against the Kafka topic that the message was written to.
    const source = retained.find(name)?.entry?.source;
    const kafkaTopic = (source && hub.topics.getById(source.topicId)?.name) ?? mappings.map(name).kafkaTopic;
    return hub.access.allowsMqtt(principal, operation, name, kafkaTopic);
  }

  async function* matchingTopics(
    filter: string | undefined,
    topicId: string | undefined,
  ): AsyncGenerator<string> {
    const walk = retained.walk(filter ?? '#', filter === undefined || topicId !== undefined);
    for (let yieldAtStep = STEPS_PER_CHECK; !walk.ended;) {
      const topic = walk.next(yieldAtStep - walk.steps);
      if (topic !== undefined && (topicId === undefined || topic.entry?.source.topicId === topicId))
        yield retained.nameOf(topic);
      if (walk.steps < yieldAtStep) continue;
      await yieldIfDue('queries');
      yieldAtStep = walk.steps + STEPS_PER_CHECK;
    }
  }

  async function read(name: string, topic: RetainedTopic): Promise<RetainedMessageView | undefined> {
    const { entry } = topic;
    const stored = await retained.read(topic);
    if (stored === undefined || entry === undefined || hasExpired(entry, hub.clock)) return undefined;
    const { bytes, clientIdStart, clientIdEnd, payloadStart, qos } = stored.message;
    return {
      topic: name,
      qos,
      payload: bytes.subarray(payloadStart),
      timestampMs: entry.timestampMs,
      expiresAtMs: messageTimeMs(hub.clock, entry.timestampMs) + entry.expiresAtMs - entry.timestampMs,
      clientId: clientIdStart < 0 ? undefined : bytes.toString('utf8', clientIdStart, clientIdEnd),
    };
  }

  function pageBytes(names: readonly string[], bytesMax: number): number {
    let bytes = 0;
    for (const name of names) if (bytes < bytesMax) bytes += retained.find(name)?.entry?.byteLength ?? 0;
    return bytes;
  }

  async function find(query: Parameters<MqttRetainedAdmin['find']>[0]): Promise<RetainedPage> {
    const { filter, limit, bytesMax, principal, topicId } = query;
    if (hub.cluster.multiNode !== undefined) await retained.settled(retained.scopeOf(filter ?? '#'));
    const page = new SmallestNames(limit + 1);
    const matches = nameMatcher(query);
    for await (const name of matchingTopics(filter, topicId))
      if (matches(name) && allows(principal, 'read', name)) page.add(name);
    const names = page.sorted();
    const items: RetainedMessageView[] = [];
    if ((await query.reserve?.(pageBytes(names.slice(0, limit), bytesMax))) === false)
      return { items, hasMore: false };
    let bytes = 0;
    for (const [index, name] of names.slice(0, limit).entries()) {
      // The message may have been replaced since the walk.
      const topic = allows(principal, 'read', name) ? retained.find(name) : undefined;
      const item = topic === undefined ? undefined : await read(name, topic);
      if (item === undefined) continue;
      items.push(item);
      bytes += item.payload.length;
      if (bytes >= bytesMax) return { items, hasMore: index + 1 < names.length };
    }
    return { items, hasMore: names.length > limit };
  }

  async function clear(
    filter: string,
    principal?: Principal,
    topicId?: string,
  ): Promise<number | AppendRejected> {
    await retained.settled();
    let clearedCount = 0;
    let batch: string[] = [];
    const deleteBatch = async (): Promise<AppendRejected | undefined> => {
      const deleted = await retained.delete(batch);
      if (typeof deleted !== 'number') return deleted;
      clearedCount += deleted;
      batch = [];
      return undefined;
    };
    for await (const name of matchingTopics(filter, topicId)) {
      if (allows(principal, 'write', name)) batch.push(name);
      const rejection = batch.length < DELETE_BATCH_SIZE ? undefined : await deleteBatch();
      if (rejection !== undefined) return rejection;
    }
    return (await deleteBatch()) ?? clearedCount;
  }

  return {
    get count() {
      return retained.count;
    },
    get byteLength() {
      return retained.byteLength;
    },
    find,
    clear,
    async *topics(filter, principal, operation, topicId) {
      if (topicId !== undefined) await retained.settled();
      for await (const name of matchingTopics(filter, topicId))
        if (allows(principal, operation, name)) yield name;
    },
    illegalFilter: (filter) => filterError(filter, options.topicBytesMax),
  };
}

function filterError(filter: string, bytesMax: number): string | undefined {
  if (isShared(filter)) return 'shared subscription filters do not match retained messages';
  if (Buffer.byteLength(filter) > bytesMax) return `exceeds the limit of ${bytesMax} bytes`;
  return isTopicFilter(filter) ? undefined : '+ and # must each occupy a whole level, and # must be last';
}
