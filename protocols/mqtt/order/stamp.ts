// The order stamp: a private record attribute by which delivery merges partitions. It is always the last attribute, so
// it can be read and overwritten without parsing the others.
import type { RecordCursor } from '../../port/index.ts';

/** The MessagePack name `_order` and the prefix of its eight-byte value. */
const PREFIX = Buffer.from('\xa6_order\xc4\x08', 'latin1');
const VALUE_BYTES = 8;
export const STAMP_ATTRIBUTE_BYTES = PREFIX.length + VALUE_BYTES;
const FIXARRAY = 0x90;
const ARRAY_16 = 0xdc;

/** Returns a copy of encoded attributes, followed by a stamp of 0. */
export function withStampAttribute(attributes: Uint8Array): Uint8Array {
  const isLong = attributes[0] === ARRAY_16;
  const count = (isLong ? attributes[2]! : attributes[0]! - FIXARRAY) + 2;
  const head = count < 16 ? [FIXARRAY + count] : [ARRAY_16, 0, count];
  const growth = head.length - (isLong ? 3 : 1);
  const stamped = Buffer.allocUnsafe(growth + attributes.length + STAMP_ATTRIBUTE_BYTES);
  stamped.set(attributes, growth);
  stamped.set(head);
  stamped.set(PREFIX, growth + attributes.length);
  for (let at = stamped.length - VALUE_BYTES; at < stamped.length; at++) stamped[at] = 0;
  return stamped;
}

/** Overwrites the stamp in the result of {@link withStampAttribute}. Returns whether it changed. */
export function patchStamp(attributes: Uint8Array, stamp: number): boolean {
  const at = attributes.length - VALUE_BYTES;
  if (readUint64(attributes, at) === stamp) return false;
  const high = Math.floor(stamp / 2 ** 32);
  const low = stamp >>> 0;
  for (let index = 0; index < 4; index++) {
    attributes[at + index] = high >>> (24 - index * 8);
    attributes[at + 4 + index] = low >>> (24 - index * 8);
  }
  return true;
}

/** Returns the stamp of the cursor's record, or 0 if it has none. */
export function readStamp({ bytes, attributesStart, attributesEnd }: RecordCursor): number {
  const start = attributesEnd - STAMP_ATTRIBUTE_BYTES;
  if (start <= attributesStart) return 0;
  for (let at = 0; at < PREFIX.length; at++) if (bytes[start + at] !== PREFIX[at]) return 0;
  return readUint64(bytes, attributesEnd - VALUE_BYTES);
}

function readUint64(bytes: Uint8Array, at: number): number {
  return readUint32(bytes, at) * 2 ** 32 + readUint32(bytes, at + 4);
}

function readUint32(bytes: Uint8Array, at: number): number {
  return ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0;
}
