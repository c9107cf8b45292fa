// Checks a delayed Kafka record against its target topic, when it is accepted and when it is due, and appends it.

import { DELAY_HEADER } from '../delay-topic.ts';
import { ownerOf } from '../owners.ts';
import type {
  DelayedRecord,
  DelayRefusal,
  DelayResolution,
  Hub,
  RecordWriter,
  SourceAttributes,
  TopicError,
  TopicView,
} from '../port/index.ts';
import { recordAttributes } from '../schema-attribute.ts';

const ID_HEADER = Buffer.from(DELAY_HEADER.ID);
const EMPTY = Buffer.alloc(0);
const TRANSIENT_ERRORS: ReadonlySet<TopicError['error']> = new Set([
  'exists',
  'conflict',
  'unknown-outcome',
  'storage',
  'invalid-replication-factor',
]);

interface Accepted {
  readonly refused?: undefined;
  /** Undefined if the topic has yet to be created. */
  readonly topic: TopicView | undefined;
  readonly isConfined: boolean;
}

/** Applies the checks of a Produce request to the target. A denial is audited. */
export function checkRecord(hub: Hub, record: DelayedRecord): Accepted | DelayRefusal {
  const { topics, settings } = hub;
  const name = record.topic;
  const illegalName = topics.illegalName(name);
  if (illegalName !== undefined) return invalid(`Invalid ${DELAY_HEADER.TOPIC}: ${illegalName}.`);
  const isConfined = authorize(hub, record);
  if (typeof isConfined !== 'boolean') return isConfined;
  const topic = topics.get(name);
  if (topic?.internal || name === settings.clientEventsTopic)
    return invalid(`Only the hub writes to topic "${name}".`);
  if (topic === undefined) return checkCreation(hub, record) ?? { topic, isConfined };
  if ((record.partition ?? 0) >= topic.partitions.length)
    return invalid(`Topic "${name}" has no partition ${record.partition}.`);
  if (record.key === null && topic.config.cleanupPolicy.includes('compact'))
    return invalid(`Topic "${name}" is compacted, so its records need a key.`);
  if (sizeOf(record) > topic.config.maxMessageBytes)
    return { refused: 'too-large', message: `The record exceeds max.message.bytes of topic "${name}".` };
  return { topic, isConfined };
}

/** @param spread selects the partition of a record that has neither a key nor a partition */
export function resolveRecord(hub: Hub, record: DelayedRecord, spread: number): DelayResolution {
  const checked = checkRecord(hub, record);
  if (checked.refused !== undefined) return checked;
  const { topic } = checked;
  if (topic === undefined) return createTopic(hub, record);
  const { partitions } = topic;
  const { key } = record;
  const index = key === null ? spread % partitions.length : hub.partitionFor(key, partitions.length);
  const partition = partitions[record.partition ?? index]!;
  return {
    partition,
    check:
      topic.config.validation &&
      (() => hub.validation.check(topic, record.value, record.headers, record.dueMs)),
    append(id, verdict) {
      if (verdict?.refused === 'invalid')
        return { ...invalid(verdict.message), kept: hub.validation.reject(topic, record, verdict) };
      if (verdict?.refused !== undefined) return verdict;
      if (verdict !== undefined) hub.validation.count(topic, 'valid', 1);
      const attributes = recordAttributes(verdict?.schemaId, checked.isConfined);
      return hub.publish(partition, (writer) => write(writer, hub.clock.now(), record, id, attributes));
    },
  };
}

/** Returns whether the record must be stored as a confined copy. */
function authorize(
  { access }: Hub,
  { principal, topic, key, headers }: DelayedRecord,
): boolean | DelayRefusal {
  if (!access.enforced) return false;
  if (!access.allows(principal, 'write', 'topic', topic)) {
    access.denied(principal, 'write', 'topic', topic);
    return { refused: 'forbidden', message: `Not authorized to write to topic "${topic}".` };
  }
  const guard = access.recordGuard(principal, topic);
  if (guard === undefined) return false;
  // A null value counts as an empty one, because it overrides earlier headers.
  const valuesOf = (name: string) =>
    headers.filter((header) => header.name.toString() === name).map(({ value }) => value ?? EMPTY);
  const topicHeaders = valuesOf('mqtt.topic');
  const hasClientId = valuesOf('mqtt.client-id').length > 0;
  const isConfined = guard.confines(topicHeaders, hasClientId, valuesOf('mqtt.response-topic').at(-1));
  const forbiddenTopic = guard.forbiddenTopic(key, isConfined ? [] : topicHeaders, hasClientId);
  if (forbiddenTopic === undefined) return isConfined;
  access.denied(principal, 'write', 'mqtt', forbiddenTopic);
  const message =
    "Not authorized to publish to the MQTT topic selected by the record's key or mqtt.topic header.";
  return { refused: 'forbidden', message };
}

function checkCreation(
  hub: Hub,
  { principal, topic, partition = 0 }: DelayedRecord,
): DelayRefusal | undefined {
  const { access, settings, topics } = hub;
  const canCreate =
    settings.autoCreate &&
    !topic.startsWith('__') &&
    partition < settings.defaultPartitions &&
    topics.autoCreateObstacle(topic, ownerOf(access, principal)) === undefined &&
    access.allows(principal, 'create', 'topic', topic);
  return canCreate ? undefined : invalid(`Topic "${topic}" does not exist; create it first.`);
}

async function createTopic(hub: Hub, { topic, principal }: DelayedRecord): Promise<DelayRefusal | undefined> {
  const result = await hub.topics.ensure(topic, principal, ownerOf(hub.access, principal));
  if (!('error' in result)) return undefined;
  return { refused: TRANSIENT_ERRORS.has(result.error) ? 'unavailable' : 'invalid', message: result.message };
}

function invalid(message: string): DelayRefusal {
  return { refused: 'invalid', message };
}

function sizeOf({ key, value, headers }: DelayedRecord): number {
  const bodyBytes = (key?.length ?? 0) + (value?.length ?? 0);
  return headers.reduce((sum, header) => sum + header.name.length + (header.value?.length ?? 0), bodyBytes);
}

function write(
  writer: RecordWriter,
  timestampMs: number,
  { key, value, headers }: DelayedRecord,
  id: string,
  attributes: SourceAttributes | null,
): void {
  writer.startRecord(timestampMs, key ?? EMPTY, ...byteRange(key), headers.length + 1);
  for (const header of [...headers, { name: ID_HEADER, value: Buffer.from(id) }]) {
    const bytes = Buffer.concat([header.name, header.value ?? EMPTY]);
    writer.header(bytes, 0, header.name.length, ...byteRange(header.value, header.name.length));
  }
  writer.endRecord(value ?? EMPTY, ...byteRange(value), attributes);
}

function byteRange(bytes: Buffer | null, start = 0): [start: number, end: number] {
  return bytes === null ? [-1, -1] : [start, start + bytes.length];
}
