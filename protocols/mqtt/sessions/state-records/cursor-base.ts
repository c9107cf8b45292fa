// A stored snapshot of positions, decoded once for all the sessions that refer to it.
import { SizedCache } from '../../../../storage/base/sized-cache.ts';
import { decodeCursors, snapshotIdOf } from './delivery-record.ts';
import type { LogPosition } from './log-positions.ts';

const BASE_BYTES = 1024;
/** The memory of the decoded offsets and topic IDs, relative to their stored size. */
const DECODED_FACTOR = 8;

export class CursorBase {
  readonly id: string;
  readonly encoded: Buffer;
  readonly #offsetsByTopicId = new Map<string, number[]>();

  /** @throws RecordUnreadable */
  constructor(encoded: Buffer) {
    const { id, positions } = decodeCursors(encoded);
    this.id = id;
    // A copy, because the argument can be a view of a large buffer.
    this.encoded = Buffer.alloc(encoded.length, encoded);
    for (const { topicId, partition, offset } of positions) {
      const offsets = this.#offsetsByTopicId.get(topicId) ?? new Array<number>(partition + 1);
      offsets[partition] = offset;
      this.#offsetsByTopicId.set(topicId, offsets);
    }
  }

  /** Returns 0 for a partition that was empty or did not exist. */
  offsetOf({ topicId, partition }: Omit<LogPosition, 'offset'>): number {
    return this.#offsetsByTopicId.get(topicId)?.[partition] ?? 0;
  }

  positions(): readonly LogPosition[] {
    return decodeCursors(this.encoded).positions;
  }
}

export class CursorBases {
  readonly #byId: SizedCache<CursorBase>;

  constructor(bytesMax: number) {
    this.#byId = new SizedCache(bytesMax);
  }

  clear(): void {
    this.#byId.clear();
  }

  find(id: string): CursorBase | undefined {
    return this.#byId.get(id);
  }

  /** @throws RecordUnreadable */
  decode(encoded: Buffer): CursorBase {
    const base = this.find(snapshotIdOf(encoded)) ?? new CursorBase(encoded);
    this.#byId.set(base.id, base, BASE_BYTES + DECODED_FACTOR * encoded.length);
    return base;
  }
}
