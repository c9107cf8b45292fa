// Chaskey-12 (Mouha et al., SAC 2014; ISO/IEC 29192-6), a 128-bit keyed hash that needs no 64-bit arithmetic and no
// allocation. A 12- or 32-byte key takes about 110 ns, against 2,500 to 5,000 ns with node:crypto.
//
// The secret prevents crafted collisions. The chance of a random collision among n keys is n² / 2^129, or 1.5e-21 for a
// billion keys.

const BLOCK_BYTES = 16;
const ROUNDS = 12;
/** The first padding byte of an incomplete last block. */
const PADDING = 1;

export class KeyHash {
  /** The four words of the most recent hash. */
  a = 0;
  b = 0;
  c = 0;
  d = 0;
  readonly #key: Int32Array;
  /** Subkeys for a complete and for a padded last block. */
  readonly #fullBlockKey: Int32Array;
  readonly #paddedBlockKey: Int32Array;
  readonly #rounds: number;
  readonly #block = new DataView(new ArrayBuffer(BLOCK_BYTES));

  /** `secret` has 16 bytes. Tests pass 8 rounds to check the published vectors of the original Chaskey. */
  constructor(secret: Uint8Array, rounds = ROUNDS) {
    const view = new DataView(secret.buffer, secret.byteOffset, BLOCK_BYTES);
    this.#key = Int32Array.from([0, 4, 8, 12], (at) => view.getInt32(at, true));
    this.#fullBlockKey = timesTwo(this.#key);
    this.#paddedBlockKey = timesTwo(this.#fullBlockKey);
    this.#rounds = rounds;
  }

  /** Hashes `view[start, end)` into `a`, `b`, `c` and `d`. */
  compute(view: DataView, start: number, end: number): void {
    const key = this.#key;
    let a = key[0]!;
    let b = key[1]!;
    let c = key[2]!;
    let d = key[3]!;
    let at = start;
    let source = view;
    let lastBlockKey = this.#fullBlockKey;
    for (let isLast = false; !isLast; at += BLOCK_BYTES) {
      const remaining = end - at;
      isLast = remaining <= BLOCK_BYTES;
      if (remaining < BLOCK_BYTES) {
        this.#pad(view, at, end);
        source = this.#block;
        at = 0;
        lastBlockKey = this.#paddedBlockKey;
      }
      a ^= source.getInt32(at, true);
      b ^= source.getInt32(at + 4, true);
      c ^= source.getInt32(at + 8, true);
      d ^= source.getInt32(at + 12, true);
      if (isLast) {
        a ^= lastBlockKey[0]!;
        b ^= lastBlockKey[1]!;
        c ^= lastBlockKey[2]!;
        d ^= lastBlockKey[3]!;
      }
      for (let round = 0; round < this.#rounds; round++) {
        a = (a + b) | 0;
        b = ((b << 5) | (b >>> 27)) ^ a;
        a = (a << 16) | (a >>> 16);
        c = (c + d) | 0;
        d = ((d << 8) | (d >>> 24)) ^ c;
        a = (a + d) | 0;
        d = ((d << 13) | (d >>> 19)) ^ a;
        c = (c + b) | 0;
        b = ((b << 7) | (b >>> 25)) ^ c;
        c = (c << 16) | (c >>> 16);
      }
    }
    this.a = a ^ lastBlockKey[0]!;
    this.b = b ^ lastBlockKey[1]!;
    this.c = c ^ lastBlockKey[2]!;
    this.d = d ^ lastBlockKey[3]!;
  }

  #pad(view: DataView, start: number, end: number): void {
    const block = this.#block;
    for (let at = 0; at < BLOCK_BYTES; at += 4) block.setInt32(at, 0);
    for (let at = start; at < end; at++) block.setUint8(at - start, view.getUint8(at));
    block.setUint8(end - start, PADDING);
  }
}

/** Doubles in GF(2^128), modulo x^128 + x^7 + x^2 + x + 1. */
function timesTwo(key: Int32Array): Int32Array {
  const [a = 0, b = 0, c = 0, d = 0] = key;
  const carry = d < 0 ? 0x87 : 0;
  return Int32Array.of((a << 1) ^ carry, (b << 1) | (a >>> 31), (c << 1) | (b >>> 31), (d << 1) | (c >>> 31));
}
