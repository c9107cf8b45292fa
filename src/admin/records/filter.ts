// Filters records by key, substring and further conditions. Regular expressions are not offered, which bounds the cost.
import type { RecordCursor } from '../../../protocols/port/index.ts';

export type RecordCondition = (cursor: RecordCursor) => boolean;

/** Matches `name` or `name=value` among the headers that a Kafka consumer receives, which include `mqtt.*`. */
export function headerCondition(text: string): RecordCondition {
  const equals = text.indexOf('=');
  const name = Buffer.from(equals < 0 ? text : text.slice(0, equals));
  const value = equals < 0 ? undefined : Buffer.from(text.slice(equals + 1));
  const isMatch = ({ bytes, nameStart, nameEnd, itemStart, itemEnd }: RecordCursor): boolean =>
    name.compare(bytes, nameStart, nameEnd) === 0 &&
    (value === undefined || (itemStart >= 0 && value.compare(bytes, itemStart, itemEnd) === 0));
  return (cursor) => {
    cursor.rewindHeaders();
    while (cursor.nextHeader()) if (isMatch(cursor)) return true;
    // Attributes with a leading underscore are private.
    if (text.startsWith('_')) return false;
    cursor.rewindAttributes();
    while (cursor.nextAttribute()) if (isMatch(cursor)) return true;
    return false;
  };
}

export class RecordFilter {
  readonly #key: Buffer | undefined;
  readonly #contains: Buffer | undefined;
  readonly #conditions: readonly RecordCondition[];

  constructor(
    key: Buffer | undefined,
    contains: Buffer | undefined,
    conditions: readonly RecordCondition[] = [],
  ) {
    this.#conditions = conditions;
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
    for (const condition of this.#conditions) if (!condition(cursor)) return false;
    const contains = this.#contains;
    if (contains === undefined) return true;
    if (valueStart >= 0 && bytes.subarray(valueStart, valueEnd).includes(contains)) return true;
    return keyStart >= 0 && bytes.subarray(keyStart, keyEnd).includes(contains);
  }
}
