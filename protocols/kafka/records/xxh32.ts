// xxHash32 with seed 0, for the header checksum of LZ4 frames. The loop for inputs of 16 bytes or more is omitted.

const PRIME_1 = 0x9e3779b1;
const PRIME_2 = 0x85ebca77;
const PRIME_3 = 0xc2b2ae3d;
const PRIME_4 = 0x27d4eb2f;
const PRIME_5 = 0x165667b1;

/** Hashes `bytes[start, end)`, which must be shorter than 16 bytes, to an unsigned 32-bit integer. */
export function xxh32(bytes: Buffer, start: number, end: number): number {
  let hash = (PRIME_5 + (end - start)) | 0;
  let position = start;
  for (; position + 4 <= end; position += 4) {
    hash = Math.imul(rotate(hash + Math.imul(bytes.readUInt32LE(position), PRIME_3), 17), PRIME_4);
  }
  for (; position < end; position++) {
    hash = Math.imul(rotate(hash + Math.imul(bytes[position]!, PRIME_5), 11), PRIME_1);
  }
  hash = Math.imul(hash ^ (hash >>> 15), PRIME_2);
  hash = Math.imul(hash ^ (hash >>> 13), PRIME_3);
  return (hash ^ (hash >>> 16)) >>> 0;
}

function rotate(value: number, bits: number): number {
  return (value << bits) | (value >>> (32 - bits));
}
