// A table of consecutive plain records: small ones with a value, and without headers or attributes. Decoding and encoding
// them in two tight loops is faster than alternating between a cursor and an encoder, which keep their state in fields.

export const PLAIN_RECORDS_MAX = 256;
/** A plain record's size and its two deltas are from 0 to just below this power of two, so that a Kafka varint needs two bytes at most. */
export const PLAIN_LIMIT = 8192;

/** Positions within a record's entry. */
export const OFFSET_DELTA = 0;
export const TIMESTAMP_DELTA = 1;
export const KEY_START = 2;
/** −1 for a null key. */
export const KEY_LENGTH = 3;
export const VALUE_START = 4;
export const VALUE_LENGTH = 5;
export const PLAIN_RECORD_FIELDS = 6;

export class PlainRecords {
  /** The deltas are relative to these two. */
  baseOffset = 0;
  baseTimestampMs = 0;
  readonly entries = new Int32Array(PLAIN_RECORDS_MAX * PLAIN_RECORD_FIELDS);
}
