// Saves an index from mapping and looking up the same record key again. A record without headers and attributes gets
// its MQTT topic from its key alone.
//
// All memos of a thread share one table of a fixed size, which is emptied when it is full. Keys are read four bytes at
// a time, and are always compared in full.
import type { RecordCursor } from '../port/index.ts';
import type { Mappings } from './mappings.ts';
import type { KafkaTopicName } from './reverse-mapping.ts';

const KEY_BYTES_MAX = 256;
const SLOT_BITS = 17;
/** The fields of an entry. The length of a null key is −1. */
const OWNER = 0;
const LENGTH = 1;
const VALUE = 2;
const WORDS = 3;
const ENTRY_WORDS_MAX = WORDS + KEY_BYTES_MAX / 4;

/** Positions in `entries`, or 0. A key is in the slot of its hash, or in the adjacent one. */
const slots = new Int32Array(2 ** SLOT_BITS);
const entries = new Int32Array(2 ** 19);
let entriesEnd = 1;
/** Rises when the table is emptied. */
let generation = 0;

/** Maps the keys of one partition to non-negative 32-bit integers that stand for their MQTT topics. */
export class KeyMemo {
  readonly #mappings: Mappings;
  readonly #name: KafkaTopicName;
  #generation = -1;
  #rulesVersion = -1;
  /** A position in `entries` that is left unused, so that it identifies this memo within a generation. */
  #owner = 0;
  /** Replaced rules can apply below this offset. */
  #startOffset = 0;

  constructor(mappings: Mappings, name: KafkaTopicName) {
    this.#mappings = mappings;
    this.#name = name;
  }

  /** Returns the value of an earlier record that has the same key and MQTT topic, or −1. */
  get(record: RecordCursor): number {
    if (!isMappedByKey(record) || !this.covers(record.offset)) return -1;
    return this.getKey(record.view, record.keyStart, keyLengthOf(record));
  }

  /** Whether the memo is in use, and no replaced rule applies from this offset on. */
  covers(offset: number): boolean {
    return this.#isCurrent && offset >= this.#startOffset;
  }

  /** Like {@link get}, for the key of a plain record that the memo {@link covers}. */
  getKey(view: DataView, keyStart: number, length: number): number {
    const owner = this.#owner;
    const slot = slotOf(owner, view, keyStart, length);
    for (let way = 0; way < 2; way++) {
      const entry = slots[slot ^ way]!;
      if (entries[entry + OWNER] !== owner || entries[entry + LENGTH] !== length) continue;
      let at = 0;
      while (at < length && entries[entry + WORDS + (at >> 2)] === wordAt(view, keyStart, length, at))
        at += 4;
      if (at >= length) return entries[entry + VALUE]!;
    }
    return -1;
  }

  /** Ignores a record whose MQTT topic can depend on more than its key. */
  set(record: RecordCursor, value: number): void {
    if (isMappedByKey(record))
      this.setKey(record.offset, record.view, record.keyStart, keyLengthOf(record), value);
  }

  /** Like {@link set}, for the key of a plain record. */
  setKey(offset: number, view: DataView, keyStart: number, length: number, value: number): void {
    if (entriesEnd + ENTRY_WORDS_MAX >= entries.length) {
      slots.fill(0);
      entriesEnd = 1;
      generation++;
    }
    if (!this.#isCurrent) {
      this.#startOffset = this.#name.earlierMappings.reduce(
        (end, rules) => Math.max(end, rules.endOffset),
        0,
      );
      this.#generation = generation;
      this.#rulesVersion = this.#mappings.version;
      this.#owner = entriesEnd++;
    }
    if (offset < this.#startOffset) return;
    const slot = slotOf(this.#owner, view, keyStart, length);
    if (slots[slot] !== 0) slots[slot ^ 1] = slots[slot]!;
    slots[slot] = entriesEnd;
    entries[entriesEnd + OWNER] = this.#owner;
    entries[entriesEnd + LENGTH] = length;
    entries[entriesEnd + VALUE] = value;
    entriesEnd += WORDS;
    for (let at = 0; at < length; at += 4) entries[entriesEnd++] = wordAt(view, keyStart, length, at);
  }

  clear(): void {
    this.#generation = -1;
  }

  get #isCurrent(): boolean {
    return this.#generation === generation && this.#rulesVersion === this.#mappings.version;
  }
}

function isMappedByKey({ headerCount, attributeCount, keyStart, keyEnd }: RecordCursor): boolean {
  return headerCount === 0 && attributeCount === 0 && keyEnd - keyStart <= KEY_BYTES_MAX;
}

function keyLengthOf({ keyStart, keyEnd }: RecordCursor): number {
  return keyEnd < 0 ? -1 : (keyEnd - keyStart) | 0;
}

function slotOf(owner: number, view: DataView, start: number, length: number): number {
  let hash = Math.imul(owner, 0x85ebca6b);
  for (let at = 0; at < length; at += 4)
    hash = Math.imul(hash ^ (hash >>> 15) ^ wordAt(view, start, length, at), 0x9e3779b1);
  return hash >>> (32 - SLOT_BITS);
}

/** The last word is read beyond the key, where the record's frame continues, and those bytes are shifted out. */
function wordAt(view: DataView, start: number, length: number, at: number): number {
  const word = view.getInt32(start + at, true);
  return at + 4 <= length ? word : word << (8 * (at + 4 - length));
}
