// Decides where one session takes its records from shared blocks. Everywhere else, its reader decodes them itself.
import type { RecordRange } from '../../port/index.ts';
import type { Session } from '../session/session.ts';
import { type Delivery, findDelivery } from '../subscriptions/deliveries.ts';
import type { QueueCursor } from './queue-cursor.ts';
import type { SharedBlock, SharedRecord } from './shared-block.ts';
import type { SharedBlocks } from './shared-blocks.ts';

/** A sparser backlog is cheaper to find through the topic index. */
const RECORDS_PER_MATCH_MAX = 128;
/** So is one of which the access rules give the session little. It stops sharing after this many denials in a row. */
const DENIALS_MAX = 128;
/** A merge needs one block of each partition at once, so they divide this many records. */
const MERGED_RECORDS = 2048;
const BLOCK_RECORDS_MIN = 8;
const BLOCK_RECORDS_MAX = 512;

export class SharedReading {
  /** The number of consecutive records that the access rules have left to other sessions. */
  denials = 0;
  readonly #session: Session;
  readonly #blocks: SharedBlocks;
  #recipients: SharedRecord['recipients'] | undefined;
  #delivery: Delivery<Session> | undefined;

  constructor(session: Session, blocks: SharedBlocks) {
    this.#session = session;
    this.#blocks = blocks;
  }

  /**
   * Sets `cursor.place` if it can. With `unread`, read the log at the cursor and call {@link addRange}.
   * @param versionMin the version of the subscription tree at the session's last change
   */
  enter(cursor: QueueCursor, partitions: number, versionMin: number): 'entered' | 'unread' | 'own' {
    if (!this.#mayShare(cursor)) return 'own';
    const { source, offset } = cursor;
    let block = this.#blocks.find(source, offset);
    if (block === undefined) {
      // A client that is slower than the evictions would otherwise decode a whole block for every few messages.
      if (offset < cursor.decodedEnd) return 'own';
      block = this.#blocks.decodeRest(source, offset, blockRecords(partitions));
      if (block === undefined) return 'unread';
      noteDecoded(cursor, block);
    }
    const indexes =
      offset < block.to && block.version >= versionMin ? block.indexesOf(this.#session) : undefined;
    if (indexes === undefined) return 'own';
    let next = 0;
    while (next < indexes.length && block.records[indexes[next]!]!.offset < offset) next++;
    cursor.place = { block, indexes, next };
    return 'entered';
  }

  addRange(cursor: QueueCursor, partitions: number, range: RecordRange): void {
    const { source, offset } = cursor;
    if (!this.#mayShare(cursor) || this.#blocks.find(source, offset) !== undefined) range.release?.();
    else noteDecoded(cursor, this.#blocks.decodeRange(source, offset, blockRecords(partitions), range));
  }

  deliveryOf({ recipients }: SharedRecord): Delivery<Session> {
    if (recipients !== this.#recipients) {
      this.#recipients = recipients;
      this.#delivery = findDelivery(recipients, this.#session);
    }
    return this.#delivery!;
  }

  #mayShare({ source, offset, end, liveStart, liveCount, replayEnd }: QueueCursor): boolean {
    if (source.closed || offset >= end) return false;
    if (offset < Math.max(liveStart, replayEnd, source.partition.logStartOffset)) return false;
    if (end - offset > liveCount * RECORDS_PER_MATCH_MAX || this.denials >= DENIALS_MAX) return false;
    // A block is matched against the present subscriptions, which apply only after their starts and the ends of others.
    const { subscriptions, remainders } = this.#session;
    for (const { starts } of subscriptions.values()) if (offset < (starts.get(source) ?? 0)) return false;
    return remainders.every(({ ranges }) => offset >= (ranges.get(source)?.to ?? 0));
  }
}

function blockRecords(partitions: number): number {
  return Math.min(Math.max(Math.floor(MERGED_RECORDS / partitions), BLOCK_RECORDS_MIN), BLOCK_RECORDS_MAX);
}

function noteDecoded(cursor: QueueCursor, { from, to }: SharedBlock): void {
  cursor.decodedEnd = Math.max(to, from + 1);
}
