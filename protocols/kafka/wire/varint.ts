// Zigzag varints, as record batches use them: the sign in the lowest bit, seven bits a byte, lowest first.
// (Message fields use unsigned varints: see reader and writer.)

/** Bytes that an int32 takes as a zigzag varint. */
export function varintByteLength(value: number): number {
  const zigzag = ((value << 1) ^ (value >> 31)) >>> 0;
  if (zigzag < 0x80) return 1;
  if (zigzag < 0x4000) return 2;
  if (zigzag < 0x20_0000) return 3;
  return zigzag < 0x1000_0000 ? 4 : 5;
}

/** Writes an int32 and returns the next position. The caller must reserve 5 bytes. */
export function writeVarint(bytes: Uint8Array, position: number, value: number): number {
  let remainingBits = ((value << 1) ^ (value >> 31)) >>> 0;
  while (remainingBits > 0x7f) {
    bytes[position++] = (remainingBits & 0x7f) | 0x80;
    remainingBits >>>= 7;
  }
  bytes[position++] = remainingBits;
  return position;
}

/** Whether `value` is small enough for the int32 functions to treat it as a varlong too. */
function isInt32(value: number): boolean {
  return (value | 0) === value;
}

/** Bytes that a safe integer takes as a zigzag varlong. */
export function varlongByteLength(value: number): number {
  if (isInt32(value)) return varintByteLength(value);
  let remainingBits = zigzagBigInt(value);
  let byteLength = 1;
  while (remainingBits > 0x7fn) {
    byteLength++;
    remainingBits >>= 7n;
  }
  return byteLength;
}

/** Writes a safe integer and returns the next position. The caller must reserve 10 bytes. */
export function writeVarlong(bytes: Uint8Array, position: number, value: number): number {
  if (isInt32(value)) return writeVarint(bytes, position, value);
  let remainingBits = zigzagBigInt(value);
  while (remainingBits > 0x7fn) {
    bytes[position++] = Number(remainingBits & 0x7fn) | 0x80;
    remainingBits >>= 7n;
  }
  bytes[position++] = Number(remainingBits);
  return position;
}

// Timestamp deltas beyond 24 days are rare, so BigInt is good enough for them.
function zigzagBigInt(value: number): bigint {
  const bigValue = BigInt(value);
  return BigInt.asUintN(64, (bigValue << 1n) ^ (bigValue >> 63n));
}

/** A short varint holds a value from -1 to just below this limit, in one or two bytes. */
export const SHORT_VARINT_LIMIT = 8192;

export function shortVarintByteLength(value: number): number {
  return value < 64 ? 1 : 2;
}

/** The bytes of a short varint that is not negative, as a little-endian integer. */
export function shortVarintBits(value: number): number {
  return value < 64 ? value << 1 : ((value << 1) & 0x7f) | 0x80 | ((value >> 6) << 8);
}

/** Writes a short varint and returns the next position. */
export function writeShortVarint(view: DataView, position: number, value: number): number {
  if (value < 64) {
    view.setUint8(position, (value << 1) ^ (value >> 31));
    return position + 1;
  }
  view.setUint16(position, 0x8000 | (value << 9) | (value >> 6));
  return position + 2;
}
