// The fast path for a record that resembles its predecessor must give the same result as a full decode.
import { fc, test } from '@fast-check/vitest';
import { describe, expect } from 'vitest';
import { NO_MAPPINGS } from '../../../../../protocols/mapping/mappings.ts';
import { DeliveryReader } from '../../../../../protocols/mqtt/delivery/backlog/record-reader.ts';
import type { Session, SessionSubscription } from '../../../../../protocols/mqtt/sessions/live/session.ts';
import { MatchCache } from '../../../../../protocols/mqtt/sessions/subscriptions/deliveries.ts';
import type { LogSource } from '../../../../../protocols/mqtt/sessions/subscriptions/log-source.ts';
import { RecordTopics } from '../../../../../protocols/mqtt/sessions/subscriptions/record-topic.ts';
import { SubscriptionTree } from '../../../../../protocols/mqtt/sessions/subscriptions/subscription-tree.ts';
import { encodeAttributes } from '../../../../../protocols/mqtt/wire/records/record-mapping.ts';
import type { RecordRange } from '../../../../../protocols/port/index.ts';
import { SYSTEM_CLOCK } from '../../../../../src/hub/clock.ts';
import { Chunk } from '../../../../../storage/cache/tail-cache.ts';
import { appendStamp } from '../../../../../storage/format/arrival-stamp.ts';
import { BatchCursor } from '../../../../../storage/format/batch-cursor.ts';
import { NO_OPTIONS } from '../../../../../storage/format/batch-frame.ts';
import { viewOf } from '../../../../../storage/format/frame.ts';
import { BatchWriter } from '../../../../../storage/write/batch-writer.ts';

const attributes = (topic: string, clientId: string, qos: 0 | 1 | 2, retain = false, packetId = 0) =>
  encodeAttributes({ topic: Buffer.from(topic), clientId: Buffer.from(clientId), qos, retain, packetId });

function stamped(topic: string, clientId: string, packetId: number, stamp: number) {
  const plain = attributes(topic, clientId, 2, false, packetId);
  const bytes = Buffer.concat([plain, Buffer.alloc(32)]);
  const encoded = bytes.subarray(0, appendStamp(bytes, viewOf(bytes), 0, plain.length, stamp));
  return { attributes: encoded, header: undefined };
}

/** Kafka records, MQTT records that differ only slightly, and a record with a 60 s expiry. */
const SHAPES = [
  { attributes: null, header: undefined },
  { attributes: null, header: ['mqtt.topic', 'a/c'] },
  { attributes: attributes('a/b', 'one', 0), header: undefined },
  { attributes: attributes('a/b', 'two', 0), header: undefined },
  { attributes: attributes('a/b', 'one', 1), header: undefined },
  { attributes: attributes('a/c', 'one', 1, true), header: undefined },
  { attributes: attributes('a/c', 'one', 2, false, 7), header: undefined },
  { attributes: attributes('a/c', 'one', 2, false, 264), header: undefined },
  stamped('a/c', 'one', 7, 1),
  stamped('a/c', 'one', 264, 1),
  stamped('a/c', 'one', 8, 2),
  stamped('a/b', 'one', 8, 1),
  stamped('a/c', 'two', 8, 1),
  { attributes: attributes('a/b', 'one', 0), header: ['own', 'property'] },
  { attributes: Buffer.from('\x92\xabmqtt.expiry\xc4\x0260', 'latin1'), header: undefined },
] as const;

const source = { name: NO_MAPPINGS.createTopicName('t'), partition: {} } as LogSource; // only these fields are read
const EMPTY = Buffer.alloc(0);

function rangeOf(shapes: readonly number[]): RecordRange {
  const chunk = new Chunk(Buffer.alloc(64 * 1024), { evict: () => {} });
  const writer = new BatchWriter(chunk, () => expect.fail('unexpected chunk overflow'));
  writer.begin(chunk, 0, 1, NO_OPTIONS);
  for (const [offset, index] of shapes.entries()) {
    const { attributes: encoded, header } = SHAPES[index]!;
    writer.startRecord(SYSTEM_CLOCK.now(), EMPTY, -1, -1, header === undefined ? 0 : 1);
    const [name, text] = header ?? ['', ''];
    const headerBytes = Buffer.from(name + text);
    if (header !== undefined) writer.header(headerBytes, 0, name.length, name.length, headerBytes.length);
    const value = Buffer.from(`payload ${offset}`);
    writer.endRecord(value, 0, value.length, encoded);
  }
  writer.finish();
  return { bytes: chunk.bytes, start: 0, end: writer.byteLength, nextOffset: shapes.length };
}

function newReader(): DeliveryReader {
  const topics = new RecordTopics<Session>(new MatchCache(new SubscriptionTree<SessionSubscription>()));
  return new DeliveryReader({
    cursor: new BatchCursor(),
    clock: SYSTEM_CLOCK,
    topics,
  });
}

/** @param isRead false simulates a record without subscribers, which is matched but not decoded */
function decode(reader: DeliveryReader, isRead: boolean): unknown {
  const match = reader.match(source);
  if (!isRead) return match.topic;
  reader.read(match);
  const { payload, payloadStart, payloadEnd, qos, retain, clientId, expirySeconds } = reader.message;
  const text = payload.toString('utf8', payloadStart, payloadEnd);
  return [
    match.topic,
    text,
    qos,
    retain,
    clientId?.toString(),
    expirySeconds,
    reader.stamp,
    reader.message.topic.toString(),
  ];
}

describe('DeliveryReader', () => {
  const record = fc.record({ shape: fc.nat(SHAPES.length - 1), isRead: fc.boolean() });

  test.prop([fc.array(record, { minLength: 1, maxLength: 40 })])(
    'decodes each record independently of the previous ones',
    (records) => {
      const range = rangeOf(records.map(({ shape }) => shape));
      const reader = newReader();
      reader.open(range);
      for (const [offset, { isRead }] of records.entries()) {
        const freshReader = newReader();
        freshReader.open(range);
        expect(freshReader.next(offset) && reader.next(0)).toBe(true);
        expect(decode(reader, isRead)).toEqual(decode(freshReader, isRead));
      }
    },
  );
});
