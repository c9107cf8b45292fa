// CRC-32C of any range of a buffer in constant time, after one pass over the buffer. A CRC is linear, so with
// polynomials over GF(2), as in zlib's `crc32_combine`: crc(range, seed) = crc(range, 0) + seed · x^(8 · length).
import { crc32c, POLYNOMIAL_REFLECTED } from './crc32c.ts';

/** Distance between stored prefix checksums. */
const STRIDE_BYTES = 64;
/** The polynomials 1 and x^8. The highest bit is the constant term. */
const ONE = 1 << 31;
const X_TO_THE_8 = ONE >>> 8;

export class RangeChecksums {
  readonly #bytes: Buffer;
  readonly #view: DataView;
  /** Entry n is the checksum of the first n · STRIDE_BYTES bytes. */
  readonly #prefixes: Uint32Array;
  readonly #powers = makePowers();

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    this.#prefixes = new Uint32Array(Math.floor(bytes.length / STRIDE_BYTES) + 1);
    for (let index = 1; index < this.#prefixes.length; index++)
      this.#prefixes[index] = this.#extendPrefix(index - 1, index * STRIDE_BYTES);
  }

  /** Returns the same value as {@link crc32c}. */
  checksum(start: number, end: number, seed: number): number {
    // The prefix up to `end` is the range's checksum with the prefix up to `start` as its seed.
    let correction = this.#prefix(start) ^ seed;
    for (let length = end - start, table = 0; length > 0; length >>>= 8, table += 256)
      correction = multiply(correction, this.#powers[table + (length & 255)]!);
    return (this.#prefix(end) ^ correction) >>> 0;
  }

  #prefix(end: number): number {
    return this.#extendPrefix(Math.floor(end / STRIDE_BYTES), end);
  }

  #extendPrefix(index: number, end: number): number {
    return crc32c(this.#bytes, this.#view, index * STRIDE_BYTES, end, this.#prefixes[index]);
  }
}

/** Entry 256 · k + n is x^(8 · n · 256^k), so there is one table for each byte of a length. */
function makePowers(): Int32Array {
  const powers = new Int32Array(4 * 256);
  for (let table = 0, step = X_TO_THE_8; table < powers.length; table += 256) {
    let power = ONE;
    for (let digit = 0; digit < 256; digit++) {
      powers[table + digit] = power;
      power = multiply(power, step);
    }
    step = power;
  }
  return powers;
}

/** Multiplies modulo the CRC polynomial. Masks replace branches, which would be unpredictable. */
function multiply(left: number, right: number): number {
  let product = 0;
  for (let terms = left, shifted = right; terms !== 0; terms <<= 1) {
    product ^= shifted & (terms >> 31);
    shifted = (shifted >>> 1) ^ (POLYNOMIAL_REFLECTED & -(shifted & 1));
  }
  return product;
}
