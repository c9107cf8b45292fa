// The arrival stamp: a private source attribute that orders records across partitions (docs/internals/storage-format.md).
// It is a record's last attribute, and also applies to the following records of the batch that have none.
import {
  FRAME_FIXED_BYTES,
  FRAME_METADATA_AT,
  FRAME_METADATA_LEN_AT,
  FRAME_TOTAL_LEN_AT,
  readInt64,
  writeInt64,
} from './frame.ts';
import { LengthPrefix, PREFIX_BYTES_MAX, writeArrayPrefix } from './message-pack.ts';

/** The MessagePack string `_at`, and the prefix of an eight-byte value. */
const NAME = 0xa35f6174;
const VALUE_PREFIX = 0xc408;
const PAIR_BYTES = 4 + 2 + 8;
/** `_order`, which a stored MQTT publish can have in place of `_at`, as two overlapping words. */
const OLD_NAME_START = 0xa65f6f72;
const OLD_NAME_END = 0x72646572;
const OLD_PAIR_BYTES = 7 + 2 + 8;
const FIXARRAY = 0x90;
const FIXARRAY_MAX = 0x9f;

/** The most that a stamp adds to a record. */
export const STAMP_BYTES_MAX = PAIR_BYTES + PREFIX_BYTES_MAX;

const prefix = new LengthPrefix();

/** Extends the encoded attributes in `[start, end)` by a stamp, and returns their new end. */
export function appendStamp(
  bytes: Buffer,
  view: DataView,
  start: number,
  end: number,
  stamp: number,
): number {
  let at = end;
  if (end === start) bytes[at++] = FIXARRAY + 2;
  else if (bytes[start]! + 2 <= FIXARRAY_MAX) bytes[start]! += 2;
  else {
    prefix.readArray(view, start);
    const count = prefix.length + 2;
    // The free space after the attributes serves to measure the new prefix.
    const pairsAt = start + writeArrayPrefix(bytes, view, end, count) - end;
    bytes.copyWithin(pairsAt, prefix.at, end);
    writeArrayPrefix(bytes, view, start, count);
    at += pairsAt - prefix.at;
  }
  view.setUint32(at, NAME);
  view.setUint16(at + 4, VALUE_PREFIX);
  writeInt64(view, at + 6, stamp);
  return at + PAIR_BYTES;
}

/** Finds the stamps of one batch's records, in order. It reads nothing until it is asked. */
export class StampScanner {
  /** 0 if the record has no stamp. */
  stamp = 0;
  /** The position of the record that holds the stamp. */
  holderAt = -1;
  /** False for an `_order` stamp, which does not follow the time, and applies to its own record only. */
  isTimed = false;
  #nextAt = 0;

  reset(firstRecordAt: number, inheritedStamp = 0): void {
    this.#nextAt = firstRecordAt;
    this.stamp = inheritedStamp;
    this.isTimed = inheritedStamp > 0;
  }

  /** Makes the fields describe the record at `recordAt`. The frames up to that one must have valid lengths. */
  scanTo(view: DataView, recordAt: number): this {
    let at = this.#nextAt;
    for (; at <= recordAt; at += FRAME_FIXED_BYTES + view.getUint32(at + FRAME_TOTAL_LEN_AT)) {
      if (!this.isTimed) this.stamp = 0;
      const start = at + FRAME_METADATA_AT + view.getUint32(at + FRAME_METADATA_LEN_AT) + 4;
      const end = start + view.getUint32(start - 4);
      if (end - start <= PAIR_BYTES || view.getUint16(end - 10) !== VALUE_PREFIX) continue;
      const name = view.getUint32(end - PAIR_BYTES);
      const isOld = name === OLD_NAME_END && view.getUint32(end - OLD_PAIR_BYTES) === OLD_NAME_START;
      if (name !== NAME && !isOld) continue;
      if (!isPairStart(view, start, end - (isOld ? OLD_PAIR_BYTES : PAIR_BYTES))) continue;
      this.stamp = readInt64(view, end - 8);
      this.holderAt = at;
      this.isTimed = !isOld;
    }
    this.#nextAt = at;
    return this;
  }
}

/** A value that a client chose, such as correlation data, can end in the bytes of a stamp. */
function isPairStart(view: DataView, attributesAt: number, pairAt: number): boolean {
  prefix.readArray(view, attributesAt);
  let { at } = prefix;
  while (at < pairAt) {
    prefix.readStr(view, at);
    if (prefix.at + prefix.length >= pairAt) return false;
    prefix.readBinOrNil(view, prefix.at + prefix.length);
    at = prefix.at + Math.max(prefix.length, 0);
  }
  return at === pairAt;
}
