// Saves an index from mapping and looking up the same record key again. A record without headers and attributes gets
// its MQTT topic from its key alone.
//
// All memos of a thread share one arena of a fixed size, which is emptied when it is full. Each memo has its own hash
// table there, which grows with its keys: in a large and sparse table, every lookup would miss the CPU's cache. Keys are
// read four bytes at a time, and are always compared in full.
import type { RecordCursor } from '../port/index.ts';
import type { Mappings } from './mappings.ts';
import type { KafkaTopicName } from './reverse-mapping.ts';

const KEY_BYTES_MAX = 256;
const SLOT_BITS_MIN = 3;
/** A key that collides this often is not remembered, so that chosen keys cannot make lookups slow. */
const PROBES_MAX = 16;
/** The fields of an entry. The length of a null key is −1. */
const HASH = 0;
const LENGTH = 1;
const VALUE = 2;
const WORDS = 3;
const ENTRY_WORDS_MAX = WORDS + KEY_BYTES_MAX / 4;

/** Holds entries and hash tables. A slot has the position of an entry, or 0. Position 0 stays empty, and stands for none. */
const arena = new Int32Array(3 * 2 ** 18);
let arenaEnd = 1;
/** Rises when the arena is emptied. */
let generation = 0;

/** Maps the keys of one partition to non-negative 32-bit integers that stand for their MQTT topics. */
export class KeyMemo {
  readonly #mappings: Mappings;
  readonly #name: KafkaTopicName;
  #generation = -1;
  #rulesVersion = -1;
  /** The position of the hash table, which is at most half full. */
  #slotsAt = 0;
  #slotBits = SLOT_BITS_MIN;
  #size = 0;
  /** Replaced rules can apply below this offset. */
  #startOffset = 0;

  constructor(mappings: Mappings, name: KafkaTopicName) {
    this.#mappings = mappings;
    this.#name = name;
  }

  get slotCount(): number {
    return 1 << this.#slotBits;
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
    const entry = arena[this.#slotOf(hashOf(view, keyStart, length), view, keyStart, length)]!;
    return entry === 0 ? -1 : arena[entry + VALUE]!;
  }

  /** Ignores a record whose MQTT topic can depend on more than its key. */
  set(record: RecordCursor, value: number): void {
    if (isMappedByKey(record))
      this.setKey(record.offset, record.view, record.keyStart, keyLengthOf(record), value);
  }

  /** Like {@link set}, for the key of a plain record. */
  setKey(offset: number, view: DataView, keyStart: number, length: number, value: number): void {
    this.#makeRoom();
    if (offset < this.#startOffset) return;
    const hash = hashOf(view, keyStart, length);
    const slot = this.#slotOf(hash, view, keyStart, length);
    if (slot === 0) return;
    if (arena[slot] === 0) {
      this.#size++;
      arena[slot] = arenaEnd;
      arena[arenaEnd + HASH] = hash;
      arena[arenaEnd + LENGTH] = length;
      arenaEnd += WORDS;
      for (let at = 0; at < length; at += 4) arena[arenaEnd++] = wordAt(view, keyStart, length, at);
    }
    arena[arena[slot]! + VALUE] = value;
  }

  clear(): void {
    this.#generation = -1;
  }

  get #isCurrent(): boolean {
    return this.#generation === generation && this.#rulesVersion === this.#mappings.version;
  }

  /** Returns the key's slot, or else the free slot that it would get, or else 0. */
  #slotOf(hash: number, view: DataView, keyStart: number, length: number): number {
    for (let probe = 0; probe < PROBES_MAX; probe++) {
      const slot = this.#slotAt(hash, probe);
      const entry = arena[slot]!;
      if (entry === 0) return slot;
      if (arena[entry + HASH] !== hash || arena[entry + LENGTH] !== length) continue;
      let at = 0;
      while (at < length && arena[entry + WORDS + (at >> 2)] === wordAt(view, keyStart, length, at)) at += 4;
      if (at >= length) return slot;
    }
    return 0;
  }

  /** Quadratic probing. */
  #slotAt(hash: number, probe: number): number {
    const bits = this.#slotBits;
    return this.#slotsAt + (((hash >>> (32 - bits)) + ((probe * (probe + 1)) >> 1)) & ((1 << bits) - 1));
  }

  /** Makes the memo current, with room for one more key. */
  #makeRoom(): void {
    const mustGrow = this.#isCurrent && 2 * this.#size === this.slotCount;
    const slotsNeeded = mustGrow ? 2 * this.slotCount : 1 << SLOT_BITS_MIN;
    if (arenaEnd + slotsNeeded + ENTRY_WORDS_MAX > arena.length) {
      arenaEnd = 1;
      generation++;
    }
    if (!this.#isCurrent) this.#restart();
    else if (mustGrow) this.#grow();
  }

  #restart(): void {
    this.#startOffset = this.#name.earlierMappings.reduce((end, rules) => Math.max(end, rules.endOffset), 0);
    this.#generation = generation;
    this.#rulesVersion = this.#mappings.version;
    this.#size = 0;
    this.#allocateSlots(SLOT_BITS_MIN);
  }

  #grow(): void {
    const previous = arena.subarray(this.#slotsAt, this.#slotsAt + this.slotCount);
    this.#allocateSlots(this.#slotBits + 1);
    for (const entry of previous) {
      for (let probe = 0; entry !== 0 && probe < PROBES_MAX; probe++) {
        const slot = this.#slotAt(arena[entry + HASH]!, probe);
        if (arena[slot] !== 0) continue;
        arena[slot] = entry;
        break;
      }
    }
  }

  #allocateSlots(bits: number): void {
    this.#slotsAt = arenaEnd;
    this.#slotBits = bits;
    arenaEnd += this.slotCount;
    arena.fill(0, this.#slotsAt, arenaEnd);
  }
}

function isMappedByKey({ headerCount, attributeCount, keyStart, keyEnd }: RecordCursor): boolean {
  return headerCount === 0 && attributeCount === 0 && keyEnd - keyStart <= KEY_BYTES_MAX;
}

function keyLengthOf({ keyStart, keyEnd }: RecordCursor): number {
  return keyEnd < 0 ? -1 : (keyEnd - keyStart) | 0;
}

function hashOf(view: DataView, start: number, length: number): number {
  let hash = length;
  for (let at = 0; at < length; at += 4)
    hash = Math.imul(hash ^ (hash >>> 15) ^ wordAt(view, start, length, at), 0x9e3779b1);
  return hash;
}

/** The last word is read beyond the key, where the record's frame continues, and those bytes are shifted out. */
function wordAt(view: DataView, start: number, length: number, at: number): number {
  const word = view.getInt32(start + at, true);
  return at + 4 <= length ? word : word << (8 * (at + 4 - length));
}
