// Reads a record's request for receipts.
import { nameIs } from '../../../mapping/attribute-names.ts';
import { COPY_HEADERS, getsReceipts, isReceiptId, RECEIPT_HEADER } from '../../../mapping/receipts.ts';
import { hasCopiedHeaders } from '../../../mapping/routing-headers.ts';
import type { Hub, Principal, RecordCursor } from '../../../port/index.ts';
import { isConfinedCopy } from '../../../records/confined-copy.ts';
import { DECODED_HEADERS_MAX } from '../../../records/decoded-headers.ts';
import { noteReceiptRequest } from '../../../writes/header-checks.ts';
import type { MessageProperties } from '../packets/message-properties.ts';

export const INVALID_RECEIPT_ID = '';

/** The sender's ID, or {@link INVALID_RECEIPT_ID}. Undefined if the record asks for no receipt, or is a copy. */
export function readReceiptId(cursor: RecordCursor): string | undefined {
  const { bytes } = cursor;
  let id: string | undefined;
  cursor.rewindHeaders();
  for (let count = 0; count < DECODED_HEADERS_MAX && cursor.nextHeader(); count++) {
    const { nameStart, nameEnd, itemStart, itemEnd } = cursor;
    for (const name of COPY_HEADERS) if (nameIs(name, bytes, nameStart, nameEnd)) return undefined;
    if (!nameIs(RECEIPT_HEADER, bytes, nameStart, nameEnd)) continue;
    const isValid = isReceiptId(bytes, itemStart, itemEnd);
    id = isValid ? bytes.toString('utf8', itemStart, itemEnd) : INVALID_RECEIPT_ID;
  }
  return id === undefined || isConfinedCopy(cursor) || hasCopiedHeaders(cursor) ? undefined : id;
}

/** Calls {@link noteReceiptRequest} if an accepted publish asks for receipts. */
export function notePublishedRequest(
  hub: Hub,
  principal: Principal,
  route: { readonly kafkaTopic: string; readonly mqttTopic: string },
  { userProperties }: MessageProperties,
  bytes: Buffer,
): void {
  let id: Buffer | undefined;
  for (let at = 0; at < userProperties.length; at += 4) {
    const nameStart = userProperties[at]!;
    const nameEnd = userProperties[at + 1]!;
    for (const name of COPY_HEADERS) if (nameIs(name, bytes, nameStart, nameEnd)) return;
    if (nameIs(RECEIPT_HEADER, bytes, nameStart, nameEnd))
      id = bytes.subarray(userProperties[at + 2], userProperties[at + 3]);
  }
  // A device's reply often echoes the property of its command, so a topic outside the filters is no mistake.
  if (id !== undefined && getsReceipts(hub.settings, route.mqttTopic))
    noteReceiptRequest(hub, { principal }, route.kafkaTopic, route.mqttTopic, id);
}
