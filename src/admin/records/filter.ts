// Filters records by key, substring and further conditions. Regular expressions are not offered, which bounds the cost.

import type { RecordCursor, TopicQuery } from '../../../protocols/port/index.ts';
import { DECODED_HEADERS_MAX } from '../../../protocols/records/decoded-headers.ts';
import { isPrivateAttribute } from '../../../protocols/records/private-attributes.ts';

export type RecordCondition = (cursor: RecordCursor, partition: number) => boolean;

/** A condition on the MQTT topic, with the query that finds its candidates. */
export interface TopicCondition {
  readonly test: RecordCondition;
  readonly query: TopicQuery;
}

/** A condition that may have to decode the record. Its promise does not depend on the cursor, and does not reject. */
export interface DecodingCondition {
  /** Whether the request has used up its decoding time. */
  readonly isExhausted: boolean;
  test(cursor: RecordCursor, partition: number): boolean | Promise<boolean>;
}

/** Matches `name` or `name=value` among the headers that a Kafka consumer receives, which include `mqtt.*`. */
export function headerCondition(text: string): RecordCondition {
  const equalsIndex = text.indexOf('=');
  const name = Buffer.from(equalsIndex < 0 ? text : text.slice(0, equalsIndex));
  const value = equalsIndex < 0 ? undefined : Buffer.from(text.slice(equalsIndex + 1));
  const isMatch = ({ bytes, nameStart, nameEnd, itemStart, itemEnd }: RecordCursor): boolean =>
    name.compare(bytes, nameStart, nameEnd) === 0 &&
    (value === undefined || (itemStart >= 0 && value.compare(bytes, itemStart, itemEnd) === 0));
  return (cursor) => {
    cursor.rewindHeaders();
    for (let count = 0; count < DECODED_HEADERS_MAX && cursor.nextHeader(); count++)
      if (isMatch(cursor)) return true;
    cursor.rewindAttributes();
    while (cursor.nextAttribute()) if (isMatch(cursor) && !isPrivateAttribute(cursor)) return true;
    return false;
  };
}

export class RecordFilter {
  readonly mqttTopic: TopicCondition | undefined;
  readonly #key: Buffer | undefined;
  readonly #substring: Buffer | undefined;
  readonly #conditions: readonly RecordCondition[];
  readonly #decoding: DecodingCondition | undefined;

  constructor(
    key: Buffer | undefined,
    substring: Buffer | undefined,
    conditions: readonly RecordCondition[] = [],
    decoding?: DecodingCondition,
    mqttTopic?: TopicCondition,
  ) {
    this.mqttTopic = mqttTopic;
    this.#decoding = decoding;
    this.#conditions = mqttTopic === undefined ? conditions : [mqttTopic.test, ...conditions];
    this.#key = key;
    this.#substring = substring?.length === 0 ? undefined : substring;
  }

  /** A pre-check on the encoded bytes. If it returns false, the range need not be decoded. */
  mayMatch(bytes: Buffer, start: number, end: number): boolean {
    if (this.#key === undefined && this.#substring === undefined) return true;
    const storedBytes = bytes.subarray(start, end);
    if (this.#key !== undefined && !storedBytes.includes(this.#key)) return false;
    return this.#substring === undefined || storedBytes.includes(this.#substring);
  }

  /** Whether a search should stop, because the request has used up its decoding time. */
  get isExhausted(): boolean {
    return this.#decoding?.isExhausted === true;
  }

  /** Tests the cursor's current record. Returns a promise only if the record has to be decoded. */
  matches(cursor: RecordCursor, partition: number): boolean | Promise<boolean> {
    return this.#matchesStored(cursor, partition) && (this.#decoding?.test(cursor, partition) ?? true);
  }

  #matchesStored(cursor: RecordCursor, partition: number): boolean {
    const { bytes, keyStart, keyEnd, valueStart, valueEnd } = cursor;
    const key = this.#key;
    if (key !== undefined) {
      if (keyStart < 0 || keyEnd - keyStart !== key.length) return false;
      if (key.compare(bytes, keyStart, keyEnd) !== 0) return false;
    }
    for (const condition of this.#conditions) if (!condition(cursor, partition)) return false;
    const substring = this.#substring;
    if (substring === undefined) return true;
    if (valueStart >= 0 && bytes.subarray(valueStart, valueEnd).includes(substring)) return true;
    return keyStart >= 0 && bytes.subarray(keyStart, keyEnd).includes(substring);
  }
}
