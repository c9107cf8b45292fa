// The QoS 2 publishes that await PUBREL: a connected session's view of them, and how a recovery scan recognises one.
import type { Partition, RecordCursor } from '../../port/index.ts';
import { nameIs } from '../records/message-view.ts';
import { ATTRIBUTE, PACKET_ID_BYTES, readPacketId } from '../records/record-mapping.ts';
import type { ReceivedTracker } from '../session/session.ts';
import type { LogPosition } from '../state-records/log-positions.ts';
import type { StoredReceived } from '../state-records/session-records.ts';

/** The inbound QoS 2 state of a connected session. */
export interface ReceivedState extends ReceivedTracker {
  recordAppend(packetId: number, partition: Partition, offset: number): void;
  release(packetId: number): void;
  pendingAppends(): LogPosition[];
  snapshot(): StoredReceived;
}

/** Returns undefined unless the record is a QoS 2 publish from a persistent session. */
export function readPublish(
  cursor: RecordCursor,
): { readonly clientId: string; readonly sessionNumber: number; readonly packetId: number } | undefined {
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
