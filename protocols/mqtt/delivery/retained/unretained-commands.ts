// The commands with the retain flag that a limit kept out of the retained messages. The log does not tell them from
// cleared ones, which must never be delivered. The retained table stores one bit per offset, in chunks that exist only
// around such a command, and only while the log has their records.
import type { Hub, Partition, Topics } from '../../../port/index.ts';
import {
  decodeUnretained,
  encodeUnretained,
  UNRETAINED_CHUNK_OFFSETS,
  type UnretainedChunk,
  unretainedKey,
} from './retained-record.ts';
import type { SourcePartition } from './topic-index.ts';

/** The chunks of compacted logs that one sweep looks up. Each costs a read. */
const LOOKUPS_PER_SWEEP = 100;

/** A change for the retained table, with the chunk's key in the place of an MQTT topic. */
interface ChunkChange {
  readonly topic: string;
  readonly value: Buffer | null;
}

const byHub = new WeakMap<Hub, UnretainedCommands>();

/** Empty until the hub's retained table is opened. */
export function unretainedOf(hub: Hub): UnretainedCommands {
  if (!byHub.has(hub)) byHub.set(hub, new UnretainedCommands(hub.topics));
  return byHub.get(hub)!;
}

export class UnretainedCommands {
  readonly #topics: Topics;
  /** By key. */
  readonly #chunks = new Map<string, UnretainedChunk>();
  /** The keys that the sweeps have yet to look up in this round. */
  #unchecked: string[] = [];

  constructor(topics: Topics) {
    this.#topics = topics;
  }

  includes(source: SourcePartition, offset: number): boolean {
    if (this.#chunks.size === 0) return false;
    const bit = offset % UNRETAINED_CHUNK_OFFSETS;
    const byte = this.#chunks.get(unretainedKey(source, offset))?.bits[bit >> 3] ?? 0;
    return (byte & (1 << (bit & 7))) !== 0;
  }

  /**
   * Returns the chunks with these bits set or reset. They must be applied before the next call for the partition.
   * @param marks by offset, whether the command is unretained
   */
  changesFor(source: SourcePartition, marks: ReadonlyMap<number, boolean>): ChunkChange[] {
    const changed = new Map<string, Uint8Array>();
    for (const [offset, isUnretained] of marks) {
      const key = unretainedKey(source, offset);
      let bits = changed.get(key);
      if (bits === undefined) {
        bits = new Uint8Array(UNRETAINED_CHUNK_OFFSETS / 8);
        bits.set(this.#chunks.get(key)?.bits ?? []);
        changed.set(key, bits);
      }
      const bit = offset % UNRETAINED_CHUNK_OFFSETS;
      if (isUnretained) bits[bit >> 3]! |= 1 << (bit & 7);
      else bits[bit >> 3]! &= ~(1 << (bit & 7));
    }
    return [...changed].map(([topic, bits]) => ({ topic, value: encodeUnretained(bits) }));
  }

  /** Applies a record of the retained table. */
  apply(key: string, value: Buffer | null): void {
    const chunk = value === null ? undefined : decodeUnretained(key, value);
    if (chunk === undefined) this.#chunks.delete(key);
    else this.#chunks.set(key, chunk);
  }

  /**
   * Returns tombstones for the chunks whose records are gone. Never rejects.
   * @param leads whether this node writes the key. It then knows the chunk's topic, unless that was deleted
   */
  async obsolete(leads: (key: string) => boolean): Promise<ChunkChange[]> {
    const keys: string[] = [];
    const compacted: string[] = [];
    for (const [key, chunk] of this.#chunks) {
      const log = this.#logOf(chunk);
      if (log !== undefined && !log.isEpochCommitted) continue;
      if (log === undefined ? leads(key) : endOf(chunk) <= log.logStartOffset) keys.push(key);
      else if (log !== undefined && log.compactionCount > 0) compacted.push(key);
    }
    if (this.#unchecked.length === 0) this.#unchecked = compacted;
    for (const key of this.#unchecked.splice(0, LOOKUPS_PER_SWEEP))
      if (await this.#isCompactedAway(key)) keys.push(key);
    return keys.map((topic) => ({ topic, value: null }));
  }

  /** Compaction removes records without moving the log's start. */
  async #isCompactedAway(key: string): Promise<boolean> {
    const chunk = this.#chunks.get(key);
    if (chunk === undefined) return false;
    const log = this.#logOf(chunk);
    const next = await log
      ?.positionOf(Math.max(chunk.startOffset, log.logStartOffset))
      .catch(() => undefined);
    return next !== undefined && next.refused === undefined && next.baseOffset >= endOf(chunk);
  }

  #logOf({ topicId, partition }: SourcePartition): Partition | undefined {
    return this.#topics.getById(topicId)?.partitions[partition];
  }
}

function endOf({ startOffset }: UnretainedChunk): number {
  return startOffset + UNRETAINED_CHUNK_OFFSETS;
}
