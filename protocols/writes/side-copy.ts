// Writes a copy of a record to another topic, with headers that give the reason: a dead letter or a rejected message.
// Each caller has its own header names, partitioning, topic creation and retries.

import type { AppendRejected, Hub, Partition, Principal, Published, TopicView } from '../port/index.ts';
import { CONFINED_COPY } from '../records/confined-copy.ts';
import { checkRecord, type PlainRecord, writePlainRecord } from './plain-record.ts';
import { authorizeRecord } from './record-access.ts';
import { HEADERS_MAX, topicRules, type WriteRefusal } from './topic-rules.ts';

const EMPTY = Buffer.alloc(0);
const NO_CONTENT: PlainRecord = { key: null, value: null, headers: [] };

export interface SideCopyRequest {
  /** The user whose rights apply. Undefined if the configuration or a topic's config asks for the copy. */
  readonly principal: Principal | undefined;
  /** Undefined for a copy that has only the reason headers. */
  readonly content: PlainRecord | undefined;
  /** Set if `content` lacks the original's headers, because they are too many to decode. */
  readonly hasTooManyHeaders?: boolean;
  /** Keeps the key of content that does not fit. A compacted topic always gets it. */
  readonly keepsKey?: boolean;
  /** Set if the original is marked as done once the copy is stored. See `RecordWriter.needsFlush`. */
  readonly needsFlush?: boolean;
  readonly headerPrefix: string;
  /** The reason headers, by the rest of their names. Undefined values are left out. */
  readonly reasons: Readonly<Record<string, string | number | undefined>>;
}

/** A copy that has passed the rules of its topic. */
export interface SideCopy {
  readonly refused?: undefined;
  readonly record: PlainRecord;
  /** Appends the copy to a partition of that topic; see `Hub.publish`. */
  append(partition: Partition): Promise<Published | AppendRejected>;
}

/** Content that does not fit the topic is left out, and the header `<prefix>omitted` says so. */
export function prepareSideCopy(
  hub: Hub,
  topic: TopicView,
  request: SideCopyRequest,
): SideCopy | WriteRefusal {
  const { principal, content = NO_CONTENT, headerPrefix } = request;
  const rules = topicRules(hub.settings, topic, 'side-copy');
  // The copy is confined, so only its key selects an MQTT topic.
  const access =
    principal && authorizeRecord(hub.access, principal, topic.name, { key: content.key, headers: [] });
  if (access?.refused !== undefined) return access;
  // The reason headers may exceed the limits. Otherwise no record near the default size limit could be kept.
  const refusal = checkRecord(rules, content);
  if (refusal !== undefined && refusal.refused !== 'too-large') return refusal;
  const fits = refusal === undefined && !request.hasTooManyHeaders && content.headers.length <= HEADERS_MAX;
  // A null value would be a tombstone for the key.
  const keyOnly = { key: content.key, value: EMPTY, headers: [] };
  const kept = fits ? content : request.keepsKey || rules.requiresKey ? keyOnly : NO_CONTENT;
  const reasons = Object.entries({ ...request.reasons, omitted: fits ? undefined : 'true' })
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => ({ name: Buffer.from(headerPrefix + name), value: Buffer.from(String(value)) }));
  const record = { key: kept.key, value: kept.value, headers: [...kept.headers, ...reasons] };
  return {
    record,
    // Unconfined, a copied `mqtt.topic` header would deliver the copy to the subscribers of the original.
    append: (partition) =>
      hub.publish(partition, (writer) => {
        writePlainRecord(writer, hub.clock.now(), record, CONFINED_COPY);
        if (request.needsFlush) writer.needsFlush = true;
      }),
  };
}
