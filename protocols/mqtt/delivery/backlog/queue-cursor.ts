import { partitionPoint } from '../../../../storage/base/binary-search.ts';
import type { LogSource } from '../../sessions/subscriptions/log-source.ts';
import { StampedItem } from '../order/stamp-heap.ts';
import type { SearchWindow } from './queue-search.ts';
import type { Selection } from './selection.ts';
import type { SharedBlock } from './shared-block.ts';

/** A cursor's position among its subscriber's records in a shared block. */
export interface BlockPlace {
  readonly block: SharedBlock;
  readonly selection: Selection;
  /** An index into the selection's records. */
  next: number;
  /** The result of {@link Selection.suitsRunsOf}, and the version of the access rules for which it holds. */
  suitsRuns: boolean;
  accessVersion: number | undefined;
}

/** A subscriber's position in one partition of its queue. */
export class QueueCursor extends StampedItem {
  readonly source: LogSource;
  /** The next offset to read. */
  offset: number;
  /** When the subscriber began to lag here, in epoch milliseconds. */
  readonly sinceMs: number;
  /** The end of the records appended while the client was offline. */
  offlineEnd = 0;
  /** The end of the records that the subscriber had passed before a replay. */
  replayEnd = 0;
  /** A replay is exempt from the queue and lag limits until it has caught up. */
  isReplay = false;
  /** The end of the messages that exceed the queue's count limit. */
  displacedEnd = 0;
  /** The offline QoS 0 messages that must be read nevertheless, in descending order; see fleet/commands/look-ahead.ts. */
  stops: number[] | 'all' | undefined;
  /** From this offset on, the dispatcher has reported each match to {@link noteMatch}. */
  liveStart: number;
  /** An upper bound on the unread matches from `liveStart` on. */
  liveCount = 0;
  /** For records without a stamp: the cursor takes `horizonStamp` when it reaches `horizonOffset`. */
  horizonOffset = 0;
  horizonStamp = 0;
  window: SearchWindow | undefined;
  /** Set while the index is asked for the next window. */
  lookup: Promise<void> | undefined;
  place: BlockPlace | undefined;
  /** The end of the last shared block that was decoded for this cursor. */
  decodedEnd = 0;
  #matchEnd: number;

  constructor(source: LogSource, offset: number, sinceMs = 0) {
    super();
    this.source = source;
    this.offset = offset;
    this.sinceMs = sinceMs;
    this.liveStart = this.#matchEnd = source.position;
  }

  /** No record from here to the dispatcher's position matches, so a cursor need not chase unrelated traffic. */
  get end(): number {
    return Math.min(this.#matchEnd, this.source.position);
  }

  /** Returns the place, unless its block has been evicted or its records deleted. */
  validPlace(): BlockPlace | undefined {
    const { place, source } = this;
    if (place === undefined) return undefined;
    if (place.block.isEvicted || source.closed || this.offset < source.partition.logStartOffset)
      this.place = undefined;
    return this.place;
  }

  /** Moves to a later record of the place, or past its block. */
  advanceIn(place: BlockPlace, next: number): void {
    const { records } = place.selection;
    this.liveCount = Math.max(0, this.liveCount - (next - place.next));
    place.next = next;
    if (next < records.length) this.offset = records[next]!.offset;
    else {
      this.offset = Math.max(this.offset, Math.min(place.block.to, this.end));
      this.place = undefined;
    }
  }

  /** False if the cursor's window shows that no QoS 0 message arrived while the client was offline. */
  get mayHaveOfflineQos0(): boolean {
    const { window, offset, offlineEnd } = this;
    if (offset >= offlineEnd) return false;
    if (!window?.isExact || !window.covers(offset) || window.to < offlineEnd) return true;
    return window.count(offset, offlineEnd, 'all') > window.count(offset, offlineEnd, 'queued');
  }

  /** The QoS 1 and 2 messages that the window still lists. */
  get listedCount(): number {
    const { window, offset } = this;
    return window?.covers(offset) ? window.count(offset, window.to, 'queued') : 0;
  }

  /** The offset of about the last of `parts` equal parts of the queue. The log may end with the messages of others. */
  lastPartStart(parts: number): number {
    const { window, offset, end } = this;
    if (!window?.covers(offset) || window.to < this.offlineEnd)
      return end - Math.ceil((end - offset) / parts);
    const count = Math.ceil(this.listedCount / parts);
    return (
      offset +
      partitionPoint(window.to - offset, (at) => window.count(offset + at, window.to, 'queued') > count)
    );
  }

  /** The first of the listed {@link stops} that has not been passed, or infinity. */
  get nextStop(): number {
    const { stops, offset } = this;
    if (stops === undefined || stops === 'all') return Number.POSITIVE_INFINITY;
    while (stops.length > 0 && stops.at(-1)! < offset) stops.pop();
    return stops.at(-1) ?? Number.POSITIVE_INFINITY;
  }

  noteMatch(offset: number): void {
    if (offset < this.#matchEnd) return;
    this.#matchEnd = offset + 1;
    this.liveCount++;
  }

  /** Adds matches up to `lastOffset` that {@link noteMatch} has not been told of. */
  noteMatches(lastOffset: number, count: number): void {
    this.#matchEnd = Math.max(this.#matchEnd, lastOffset + 1);
    this.liveCount += count;
  }

  /** A cursor over the present remainder, which can be read without moving this one. */
  copy(): QueueCursor {
    const { offlineEnd, replayEnd, isReplay, displacedEnd, liveStart, liveCount } = this;
    const copy = new QueueCursor(this.source, this.offset, this.sinceMs);
    copy.#matchEnd = this.end;
    return Object.assign(copy, { offlineEnd, replayEnd, isReplay, displacedEnd, liveStart, liveCount });
  }
}
