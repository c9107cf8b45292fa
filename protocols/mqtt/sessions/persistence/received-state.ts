// The QoS 2 publishes that await PUBREL: a connected session's view of them, and how a recovery scan recognises one.

import { ATTRIBUTE, nameIs } from '../../../mapping/attribute-names.ts';
import type { Partition, RecordCursor, RecordRange } from '../../../port/index.ts';
import { PACKET_ID_BYTES, readPacketId } from '../../wire/records/record-mapping.ts';
import type { ReceivedTracker } from '../live/session-persistence.ts';
import type { LogPosition } from '../state-records/log-positions.ts';
import type { StoredReceived } from '../state-records/session-records.ts';

/** The inbound QoS 2 state of a connected session. */
export interface ReceivedState extends ReceivedTracker {
  recordAppend(packetId: number, partition: Partition, offset: number): void;
  release(packetId: number): void;
  pendingAppends(): LogPosition[];
  snapshot(): StoredReceived;
}

/**
 * Every state write repeats the open exchanges, so those beyond this number are kept in a bitmap, without their positions.
 * They cannot be refused, because a Mosquitto bridge sends its whole backlog before its first PUBREL.
 */
export const LISTED_EXCHANGES_MAX = 1024;
/** Only a cluster lists so many: before its upgrade, or after a scan has recovered them. */
const UNPACED_EXCHANGES_MAX = 4096;
/** About 700 KB a second. */
const WRITTEN_EXCHANGES_PER_MS = 30;

/** The pause after a write that lists this many open exchanges, in which a backlog's further releases gather. */
export function writePauseMs(openCount: number): number {
  return Math.max(0, openCount - UNPACED_EXCHANGES_MAX) / WRITTEN_EXCHANGES_PER_MS;
}

interface LoggedPublish {
  readonly clientId: string;
  readonly sessionNumber: number;
  readonly packetId: number;
}

/** Far above the publishes of one connection between two state writes. Other numbers belong to other connections. */
const NUMBER_RANGE = 2 ** 22;

/** Whether a cluster's scan from `firstNumber` selects the record with this publish number. */
export function isInScan(number: number, firstNumber: number): boolean {
  return number >= firstNumber && number < firstNumber + NUMBER_RANGE;
}

/** Yields the QoS 2 publishes of persistent sessions, with the cursor at each one's record. */
export function* readPublishes(cursor: RecordCursor, range: RecordRange): Generator<LoggedPublish> {
  cursor.reset(range);
  while (cursor.nextBatch()) {
    while (!cursor.batchIsControl && cursor.nextRecord()) {
      const publish = readPublish(cursor);
      if (publish !== undefined) yield publish;
    }
  }
}

function readPublish(cursor: RecordCursor): LoggedPublish | undefined {
  if (cursor.attributeCount === 0) return undefined;
  let clientId: string | undefined;
  cursor.rewindAttributes();
  while (cursor.nextAttribute()) {
    const { bytes, nameStart, nameEnd, itemStart, itemEnd } = cursor;
    if (nameIs(CLIENT_ID, bytes, nameStart, nameEnd)) clientId = bytes.toString('utf8', itemStart, itemEnd);
    if (!nameIs(PACKET_ID, bytes, nameStart, nameEnd) || itemEnd - itemStart !== PACKET_ID_BYTES) continue;
    return clientId === undefined ? undefined : { clientId, ...readPacketId(bytes, itemStart) };
  }
  return undefined;
}

const CLIENT_ID = Buffer.from(ATTRIBUTE.CLIENT_ID);
const PACKET_ID = Buffer.from(ATTRIBUTE.PACKET_ID);
