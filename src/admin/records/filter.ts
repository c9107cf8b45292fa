// Filters records by exact key or by substring. There are no patterns, so the cost depends only on the bytes scanned.
import type { RecordCursor } from '../../../protocols/port/index.ts';

export class RecordFilter {
  readonly #key: Buffer | undefined;
  readonly #contains: Buffer | undefined;

  constructor(key: Buffer | undefined, contains: Buffer | undefined) {
    this.#key = key;
    this.#contains = contains?.length === 0 ? undefined : contains;
  }

  /** A pre-check on the encoded bytes. If it returns false, the range need not be decoded. */
  mayMatch(bytes: Buffer, start: number, end: number): boolean {
    if (this.#key === undefined && this.#contains === undefined) return true;
    const stored = bytes.subarray(start, end);
    if (this.#key !== undefined && !stored.includes(this.#key)) return false;
    return this.#contains === undefined || stored.includes(this.#contains);
  }

  /** Tests the cursor's current record. */
  matches(cursor: RecordCursor): boolean {
    const { bytes, keyStart, keyEnd, valueStart, valueEnd } = cursor;
    const key = this.#key;
    if (key !== undefined) {
      if (keyStart < 0 || keyEnd - keyStart !== key.length) return false;
      if (key.compare(bytes, keyStart, keyEnd) !== 0) return false;
    }
    const contains = this.#contains;
    if (contains === undefined) return true;
    if (valueStart >= 0 && bytes.subarray(valueStart, valueEnd).includes(contains)) return true;
    return keyStart >= 0 && bytes.subarray(keyStart, keyEnd).includes(contains);
  }
}
