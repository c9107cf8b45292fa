// Decides where one session takes its records from shared blocks. Everywhere else, its reader decodes them itself.

import { partitionPoint } from '../../../../storage/base/binary-search.ts';
import type { Access, RecordRange } from '../../../port/index.ts';
import type { Session } from '../../sessions/live/session.ts';
import { type Delivery, findDelivery } from '../../sessions/subscriptions/deliveries.ts';
import type { StampHeap } from '../order/stamp-heap.ts';
import type { BlockPlace, QueueCursor } from './queue-cursor.ts';
import type { SharedBlock } from './shared-block.ts';
import type { SharedBlocks } from './shared-blocks.ts';
import type { SharedRecord } from './shared-record.ts';
import { findSpans } from './shared-runs.ts';

/** A sparser backlog is cheaper to find through the topic index. */
const RECORDS_PER_MATCH_MAX = 128;
/** So is one of which the access rules give the session little. It stops sharing after this many denials in a row. */
const DENIALS_MAX = 128;
/** A merge needs one block of each partition at once, so they divide this many records. */
const MERGED_RECORDS = 2048;
const BLOCK_RECORDS_MIN = 8;
const BLOCK_RECORDS_MAX = 512;
/** Finding a run visits every partition of the merge, so a run pays only with few of them and several records. */
const RUN_PARTITIONS_MAX = 64;
const RUN_RECORDS_MIN = 4;

/** The state of the session's delivery. */
export interface RunGate {
  /** False if a message could be dropped or refused for a reason that the session does not know. */
  readonly admitsRuns: boolean;
  /** Whether an undispatched record may precede one with this stamp. */
  mustWait(stamp: number): boolean;
}

export class SharedReading {
  /** The number of consecutive records that the access rules have left to other sessions. */
  denials = 0;
  readonly #session: Session;
  readonly #blocks: SharedBlocks;
  readonly #access: Access;
  readonly #gate: RunGate;
  #recipients: SharedRecord['recipients'] | undefined;
  #delivery: Delivery<Session> | undefined;

  constructor(session: Session, blocks: SharedBlocks, access: Access, gate: RunGate) {
    this.#access = access;
    this.#gate = gate;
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
    if (offset >= cursor.decodedEnd) this.#blocks.evictFragments(source, offset, blockRecords(partitions));
    let block = this.#blocks.find(source, offset);
    if (block === undefined) {
      // A client that is slower than the evictions would otherwise decode a whole block for every few messages.
      if (offset < cursor.decodedEnd) return 'own';
      block = this.#blocks.decodeRest(source, offset, blockRecords(partitions));
      if (block === undefined) return 'unread';
      noteDecoded(cursor, block);
    }
    if (offset >= block.to || block.version < versionMin) return 'own';
    const selection = this.#blocks.select(block, this.#session);
    if (selection === undefined) return 'own';
    const next = partitionPoint(
      selection.records.length,
      (index) => selection.records[index]!.offset < offset,
    );
    cursor.place = { block, selection, next, suitsRuns: false, accessVersion: undefined };
    return 'entered';
  }

  addRange(cursor: QueueCursor, partitions: number, range: RecordRange): void {
    const { source, offset } = cursor;
    if (!this.#mayShare(cursor) || this.#blocks.find(source, offset) !== undefined) range.release?.();
    else noteDecoded(cursor, this.#blocks.decodeRange(source, offset, blockRecords(partitions), range));
  }

  /** Sends the next messages in one piece, and moves their cursors. Returns its size, or 0 if they must be sent singly. */
  sendRun(merged: StampHeap<QueueCursor>): number {
    const session = this.#session;
    if (merged.size > RUN_PARTITIONS_MAX || !this.#gate.admitsRuns || !session.takesRuns) return 0;
    if (this.#runPlaceOf(merged.first!) === undefined) return 0;
    const spans = findSpans(
      merged.items,
      (cursor) => this.#runPlaceOf(cursor),
      (stamp) => this.#gate.mustWait(stamp),
    );
    let count = 0;
    let bytesMax = 0;
    for (const { place, end } of spans) {
      count += end - place.next;
      bytesMax += Math.min(place.selection.totalBytes, (end - place.next) * place.selection.packetBytesMax);
    }
    if (count < RUN_RECORDS_MIN || !session.reserveForRun(bytesMax)) return 0;
    const run = this.#blocks.runs.get(spans, session.version);
    for (const { cursor, place, end } of spans) {
      const { records } = place.selection;
      cursor.advanceIn(place, end);
      merged.place(cursor, records[Math.min(end, records.length - 1)]!.stamp);
    }
    this.denials = 0;
    session.deliverRun(run);
    return run.bytes.length;
  }

  #runPlaceOf(cursor: QueueCursor): BlockPlace | undefined {
    const place = cursor.validPlace();
    if (place === undefined) return undefined;
    const { version, enforced } = this.#access;
    if (place.accessVersion !== version)
      place.suitsRuns = place.selection.suitsRunsOf(this.#session, enforced);
    place.accessVersion = version;
    return place.suitsRuns ? place : undefined;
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
