// Reads a record's request for receipts.
import { nameIs } from '../../mapping/attribute-names.ts';
import { VIA_PROPERTY } from '../../mapping/bridge-names.ts';
import { hasCopiedHeaders } from '../../mapping/routing-headers.ts';
import { isMqttUtf8 } from '../../mapping/utf8.ts';
import type { RecordCursor } from '../../port/index.ts';
import { isConfinedCopy } from '../../records/confined-copy.ts';
import { DECODED_HEADERS_MAX } from '../../records/decoded-headers.ts';

export const RECEIPT_ID_BYTES_MAX = 256;
export const INVALID_RECEIPT_ID = '';

const RECEIPT_HEADER = Buffer.from('polylog.receipt');
/** Bridges and Kafka sinks add these to their copies. */
const COPY_HEADERS = [VIA_PROPERTY, 'polylog.origin'].map((name) => Buffer.from(name));

/** The sender's ID, or {@link INVALID_RECEIPT_ID}. Undefined if the record asks for no receipt, or is a copy. */
export function readReceiptId(cursor: RecordCursor): string | undefined {
  const { bytes } = cursor;
  let id: string | undefined;
  cursor.rewindHeaders();
  for (let count = 0; count < DECODED_HEADERS_MAX && cursor.nextHeader(); count++) {
    const { nameStart, nameEnd, itemStart, itemEnd } = cursor;
    for (const name of COPY_HEADERS) if (nameIs(name, bytes, nameStart, nameEnd)) return undefined;
    if (!nameIs(RECEIPT_HEADER, bytes, nameStart, nameEnd)) continue;
    const isValid =
      itemEnd > itemStart &&
      itemEnd - itemStart <= RECEIPT_ID_BYTES_MAX &&
      isMqttUtf8(bytes, itemStart, itemEnd);
    id = isValid ? bytes.toString('utf8', itemStart, itemEnd) : INVALID_RECEIPT_ID;
  }
  return id === undefined || isConfinedCopy(cursor) || hasCopiedHeaders(cursor) ? undefined : id;
}
