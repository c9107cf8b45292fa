// Reads the headers that decide the MQTT topic of a record from another protocol.

import type { RecordCursor, ValueHeader } from '../port/index.ts';
import { DECODED_HEADERS_MAX } from '../records/decoded-headers.ts';
import { ATTRIBUTE, nameIs } from './attribute-names.ts';

const TOPIC_NAME = Buffer.from(ATTRIBUTE.TOPIC);
const CLIENT_ID_NAME = Buffer.from(ATTRIBUTE.CLIENT_ID);
const RESPONSE_TOPIC_NAME = Buffer.from(ATTRIBUTE.RESPONSE_TOPIC);
const ROUTING_NAMES = [TOPIC_NAME, CLIENT_ID_NAME, RESPONSE_TOPIC_NAME];
const EMPTY = Buffer.alloc(0);

/** Reusable, so that delivery allocates nothing per record. */
export class RoutingHeaders {
  /** Bounds of the last `mqtt.topic` header, as with Kafka's `lastHeader`. The end is −1 if it is absent or null. */
  topicStart = -1;
  topicEnd = -1;
  /** The record has `mqtt.client-id` and a single `mqtt.topic`, which is not its response topic. */
  looksCopied = false;

  read(cursor: RecordCursor): this {
    const { bytes } = cursor;
    let topicCount = 0;
    let hasClientId = false;
    let responseStart = -1;
    let responseEnd = -1;
    this.topicEnd = -1;
    cursor.rewindHeaders();
    for (let count = 0; count < DECODED_HEADERS_MAX && cursor.nextHeader(); count++) {
      const { nameStart, nameEnd } = cursor;
      if (nameIs(TOPIC_NAME, bytes, nameStart, nameEnd)) {
        topicCount++;
        this.topicStart = cursor.itemStart;
        this.topicEnd = cursor.itemEnd;
      } else if (nameIs(CLIENT_ID_NAME, bytes, nameStart, nameEnd)) {
        hasClientId = true;
      } else if (nameIs(RESPONSE_TOPIC_NAME, bytes, nameStart, nameEnd)) {
        responseStart = cursor.itemStart;
        responseEnd = cursor.itemEnd;
      }
    }
    this.looksCopied =
      hasClientId &&
      topicCount === 1 &&
      this.topicEnd >= 0 &&
      (responseEnd < 0 ||
        bytes.compare(bytes, responseStart, responseEnd, this.topicStart, this.topicEnd) !== 0);
    return this;
  }
}

const storedRouting = new RoutingHeaders();

/** See {@link RoutingHeaders.looksCopied}. */
export function hasCopiedHeaders(cursor: RecordCursor): boolean {
  return storedRouting.read(cursor).looksCopied;
}

/** The routing headers of a record that is being written. */
export interface WrittenRouting {
  /** Every `mqtt.topic`. A null value counts as an empty one, because it overrides earlier headers. */
  readonly topics: readonly Buffer[];
  readonly hasClientId: boolean;
  readonly responseTopic: Buffer | undefined;
}

export function routingOf(headers: readonly ValueHeader[]): WrittenRouting {
  const topics: Buffer[] = [];
  let hasClientId = false;
  let responseTopic: Buffer | undefined;
  for (const { name, value } of headers) {
    if (nameIs(TOPIC_NAME, name, 0, name.length)) topics.push(value ?? EMPTY);
    else if (nameIs(CLIENT_ID_NAME, name, 0, name.length)) hasClientId = true;
    else if (nameIs(RESPONSE_TOPIC_NAME, name, 0, name.length)) responseTopic = value ?? undefined;
  }
  return { topics, hasClientId, responseTopic };
}

/** See {@link RoutingHeaders.looksCopied}. */
export function looksCopied({ topics, hasClientId, responseTopic }: WrittenRouting): boolean {
  return hasClientId && topics.length === 1 && responseTopic?.equals(topics[0]!) !== true;
}

/** Returns the header's name, without allocating, if {@link routingOf} reads that header. */
export function routingName(bytes: Buffer, start: number, end: number): Buffer | undefined {
  for (const name of ROUTING_NAMES) if (nameIs(name, bytes, start, end)) return name;
  return undefined;
}

/** False if none of the encoded, uncompressed records has an `mqtt.topic` header. */
export function mayHaveTopicHeader(records: Buffer): boolean {
  return records.includes(TOPIC_NAME);
}

interface NamedField {
  readonly name: string;
  readonly value: Buffer | null;
}

/** The topic that a record names itself, even if this hub does not follow it. Another hub may have delivered it there. */
export function statedTopic(
  attributes: readonly NamedField[],
  headers: readonly NamedField[],
): Buffer | undefined {
  const isTopic = ({ name }: NamedField): boolean => name === ATTRIBUTE.TOPIC;
  return (attributes.find(isTopic) ?? headers.findLast(isTopic))?.value ?? undefined;
}

/** Returns undefined unless the record was published over MQTT. */
export function topicAttribute(cursor: RecordCursor): Buffer | undefined {
  return seekPublishedTopic(cursor) ? cursor.bytes.subarray(cursor.itemStart, cursor.itemEnd) : undefined;
}

/** Moves the cursor's item to the topic that its record was published to. False unless it was published over MQTT. */
export function seekPublishedTopic(cursor: RecordCursor): boolean {
  if (cursor.attributeCount === 0) return false;
  cursor.rewindAttributes();
  return cursor.nextAttribute() && isTopicField(cursor);
}

/** Whether the cursor is on a non-null `mqtt.topic`. */
export function isTopicField(cursor: RecordCursor): boolean {
  return cursor.itemEnd >= 0 && nameIs(TOPIC_NAME, cursor.bytes, cursor.nameStart, cursor.nameEnd);
}
