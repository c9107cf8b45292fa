/**
 * The private source attribute with the hub's time, as a big-endian u48, in a record whose timestamp a device chose.
 * That timestamp may come from a wrong clock, so it must not shorten the record's life.
 */
export const RECEIVED_ATTRIBUTE = '_received';
export const RECEIVED_BYTES = 6;

const RECEIVED_NAME = Buffer.from(RECEIVED_ATTRIBUTE);

interface AttributeCursor {
  readonly bytes: Buffer;
  readonly nameStart: number;
  readonly nameEnd: number;
  readonly itemStart: number;
  readonly itemEnd: number;
  nextAttribute(): boolean;
}

/** Consumes the current record's attributes. Returns undefined unless a device chose its timestamp. */
export function receivedTimeOf(cursor: AttributeCursor): number | undefined {
  while (cursor.nextAttribute()) {
    const { bytes, nameStart, nameEnd, itemStart, itemEnd } = cursor;
    if (itemEnd - itemStart === RECEIVED_BYTES && RECEIVED_NAME.compare(bytes, nameStart, nameEnd) === 0)
      return bytes.readUIntBE(itemStart, RECEIVED_BYTES);
  }
  return undefined;
}
