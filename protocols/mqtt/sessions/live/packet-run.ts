// Consecutive QoS 0 packets, encoded once and written to each of their recipients in one piece.
import { copyBytes } from '../../copy-bytes.ts';
import { NO_CLIENT_PROPERTIES } from '../../wire/packets/per-client-properties.ts';
import type { Version } from '../../wire/packets/publish.ts';
import {
  packetLength,
  publishFirstByte,
  publishRemainingLength,
  writePublishHead,
} from '../../wire/packets/publish-writer.ts';
import type { MessageView } from '../../wire/records/message-view.ts';
import type { Origin } from '../subscriptions/log-source.ts';

const PAYLOAD_BYTES_MAX = 4096;
/** As many as a client's recent outcomes hold at QoS 0. */
const REMEMBERED_ORIGINS = 4;
const NO_IDENTIFIERS: readonly number[] = [];

export interface PacketRun {
  /** Immutable. */
  readonly bytes: Buffer;
  readonly count: number;
  readonly payloadBytes: number;
  readonly lastOrigins: readonly Origin[];
}

/** Whether the message is small, asks for no receipt, and has the same properties for every client at every time. */
export function fitsRun(message: MessageView): boolean {
  return (
    message.payloadEnd - message.payloadStart <= PAYLOAD_BYTES_MAX &&
    message.expirySeconds < 0 &&
    message.receiptId === undefined &&
    message.selectProperties(true) === 0
  );
}

export function lengthInRun(message: MessageView, version: Version): number {
  return packetLength(remainingLengthOf(message, version));
}

export function encodeRun(
  records: readonly (Origin & { readonly message: MessageView })[],
  version: Version,
): PacketRun {
  const bytes = Buffer.allocUnsafe(
    records.reduce((sum, { message }) => sum + lengthInRun(message, version), 0),
  );
  const firstByte = publishFirstByte(0, false);
  let at = 0;
  let payloadBytes = 0;
  for (const { message } of records) {
    const { payload, payloadStart, payloadEnd } = message;
    const length = remainingLengthOf(message, version);
    at = writePublishHead(
      bytes,
      at,
      firstByte,
      length,
      message,
      version,
      0,
      NO_IDENTIFIERS,
      NO_CLIENT_PROPERTIES,
    );
    copyBytes(payload, payloadStart, payloadEnd, bytes, at);
    at += payloadEnd - payloadStart;
    payloadBytes += payloadEnd - payloadStart;
  }
  const lastOrigins = records
    .slice(-REMEMBERED_ORIGINS)
    .map(({ source, sourceOffset }) => ({ source, sourceOffset }));
  return { bytes, count: records.length, payloadBytes, lastOrigins };
}

function remainingLengthOf(message: MessageView, version: Version): number {
  return publishRemainingLength(message, version, 0, NO_IDENTIFIERS, NO_CLIENT_PROPERTIES);
}
