// A session's delivery state in `__mqtt_sessions`. The base record `b` has a cursor per partition and is written
// rarely. The delivery record `c` has cursor overrides and in-flight messages. Changes to both are written in one
// batch.
//
//   b: version = 1; snapshot ID (position-snapshot.ts); positions
//   c: version = 2; has-subscriptions flag; positions if set; last packet ID; topic IDs; in-flight messages
//
// Version 1 of `c` has the same layout but no base, so it lists every cursor.
import { openRecord, type Place, readList, readPlaces, skipPlaces, writePlaces } from './log-positions.ts';
import { RecordUnreadable, RecordWriter } from './record-bytes.ts';

const CURSORS_VERSION = 1;
const DELIVERY_VERSION = 2;

export interface StoredCursors {
  /** The snapshot ID. Equal IDs mean equal positions, across all sessions. */
  readonly id: string;
  readonly places: readonly Place[];
}

export interface StoredDelivery {
  /**
   * Next offsets that differ from the base; undefined if the session has no subscriptions. A partition in neither
   * record is delivered from its beginning.
   */
  readonly cursors: readonly Place[] | undefined;
  readonly lastPacketId: number;
  /** In original send order. */
  readonly exchanges: readonly StoredExchange[];
}

export type Awaited = 'puback' | 'pubrec' | 'pubcomp';

export interface StoredExchange extends Place {
  readonly packetId: number;
  readonly awaited: Awaited;
  /** The RETAIN flag as sent, which cannot be derived from the record. */
  readonly retain: boolean;
}

export function encodeCursors({ id, places: positions }: StoredCursors): Buffer {
  const writer = new RecordWriter();
  writer.byte(CURSORS_VERSION);
  writer.topicId(id);
  writePlaces(writer, positions);
  return writer.finish();
}

export function decodeCursors(value: Buffer): StoredCursors {
  const { parser } = openRecord(value, CURSORS_VERSION);
  return { id: parser.topicId(), places: readPlaces(parser) };
}

const AWAITED: readonly Awaited[] = ['puback', 'pubrec', 'pubcomp'];

export function encodeDelivery(delivery: StoredDelivery): Buffer {
  const writer = new RecordWriter();
  writer.byte(DELIVERY_VERSION);
  writer.byte(delivery.cursors === undefined ? 0 : 1);
  if (delivery.cursors !== undefined) writePlaces(writer, delivery.cursors);
  writer.integer(delivery.lastPacketId);
  const topicIds = [...new Set(delivery.exchanges.map(({ topicId }) => topicId))];
  const indexOf = new Map(topicIds.map((topicId, index) => [topicId, index]));
  writer.integer(topicIds.length);
  for (const topicId of topicIds) writer.topicId(topicId);
  writer.integer(delivery.exchanges.length);
  for (const { packetId, awaited, retain, topicId, partition, offset } of delivery.exchanges) {
    writer.integer(packetId);
    writer.byte(AWAITED.indexOf(awaited) | (retain ? 4 : 0));
    writer.integer(indexOf.get(topicId) as number);
    writer.integer(partition);
    writer.integer(offset);
  }
  return writer.finish();
}

/** Counts the in-flight messages without allocating them or the cursors. */
export function countExchanges(value: Buffer): number {
  const { parser } = openRecord(value, DELIVERY_VERSION);
  if (parser.byte() !== 0) skipPlaces(parser);
  parser.integer();
  for (let rest = parser.count(1); rest > 0; rest--) parser.topicId();
  return parser.integer();
}

export function decodeDelivery(value: Buffer): StoredDelivery {
  const { parser } = openRecord(value, DELIVERY_VERSION);
  const cursors = parser.byte() === 0 ? undefined : readPlaces(parser);
  const lastPacketId = parser.integer();
  const topicIds = readList(parser, 1, () => parser.topicId());
  const inFlight = readList(parser, 5, () => {
    const packetId = parser.integer();
    const bits = parser.byte();
    const awaited = AWAITED[bits & 3];
    const retain = (bits & 4) !== 0;
    const topicId = topicIds[parser.integer()];
    if (awaited === undefined || topicId === undefined)
      throw new RecordUnreadable('State record has an invalid in-flight message');
    return { packetId, awaited, retain, topicId, partition: parser.integer(), offset: parser.integer() };
  });
  return { cursors, lastPacketId, exchanges: inFlight };
}
