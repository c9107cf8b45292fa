// Sends one partition's batches and offsets to one follower.
import { assert, levelOf } from '../../../storage/base/assert.ts';
import type { Clock, Logger, RecordRange } from '../../../storage/index.ts';
import type { Losses } from '../../../storage/replica/index.ts';
import type { OrderHints } from '../../hub/leader-proxy.ts';
import type { CatchUpRate } from './catch-up-rate.ts';
import type { CatchUpWindow } from './catch-up-window.ts';
import type { FollowerProgress, FollowerStream } from './follower-progress.ts';
import type { Leader } from './leader.ts';
import { CATCH_UP_WINDOW_BYTES, NOTICE_BATCH_GAP_MAX_MS, READ_BYTES, WINDOW_BYTES } from './limits.ts';
import { canContinueAt } from './log-matching.ts';
import type { Ack, Data, LeaderMessage, Open } from './messages.ts';

/** The connection, as its streams use it. */
export interface StreamCarrier {
  readonly brokerEpoch: number;
  readonly catchUpRate: CatchUpRate;
  readonly catchUpWindow: CatchUpWindow;
  readonly log: Logger;
  readonly clock: Clock;
  /** Bytes that are being read or are unacknowledged. */
  windowBytes: number;
  /** Calls `stream.pump` in the next turn of the event loop. */
  schedule(stream: LeaderStream): void;
  /** Calls `stream.pump` after a short time. */
  deferNotice(stream: LeaderStream): void;
  /** Releases `range` once it has been sent. */
  send(message: LeaderMessage, range?: RecordRange): void;
  onStreamClosed(stream: LeaderStream): void;
}

interface SentRange {
  readonly endOffset: number;
  readonly byteLength: number;
}

export class LeaderStream implements FollowerStream {
  readonly id: number;
  readonly brokerEpoch: number;
  sentOffset: number;
  readonly #link: StreamCarrier;
  readonly #leader: Leader;
  readonly #follower: FollowerProgress;
  readonly #followerPurgedOffset: number;
  /** Bounded by the window. */
  readonly #unacknowledged: SentRange[] = [];
  /** Those that count in the catch-up window. */
  readonly #inTransit: (SentRange & { readonly sentAtMs: number })[] = [];
  #lastSent: Data | undefined;
  #sentLosses: Losses | undefined;
  #sentHints: OrderHints | undefined;
  #isFollowerPatient = false;
  #sentAtMs = Number.NEGATIVE_INFINITY;
  /** Set if the last two batches were close together, and the second had lingered. */
  #isSteady = false;
  #isReading = false;
  #isClosed = false;

  constructor(link: StreamCarrier, leader: Leader, follower: FollowerProgress, open: Open) {
    this.id = open.stream;
    this.brokerEpoch = link.brokerEpoch;
    this.sentOffset = open.logEndOffset;
    this.#link = link;
    this.#leader = leader;
    this.#follower = follower;
    this.#followerPurgedOffset = open.purgedOffset;
  }

  wake(): void {
    this.#link.schedule(this);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#releaseWindow(Number.POSITIVE_INFINITY);
    for (const { byteLength } of this.#inTransit.splice(0)) this.#link.catchUpWindow.release(byteLength);
    this.#link.onStreamClosed(this);
    this.#leader.onStreamClosed(this.#follower);
  }

  onAck(ack: Ack): void {
    if (ack.offset > this.sentOffset)
      throw new Error(`a follower acknowledged unsent records of ${this.#leader.log.name}`);
    this.#isFollowerPatient = ack.isPatient === true;
    this.#releaseWindow(ack.offset);
    while (this.#inTransit.length > 0 && this.#inTransit[0]!.endOffset <= ack.receivedOffset) {
      const { byteLength, sentAtMs } = this.#inTransit.shift()!;
      this.#link.catchUpWindow.onReceived(byteLength, this.#link.clock.monotonic() - sentAtMs);
    }
    this.#leader.onAck(this.#follower, this, ack);
  }

  /** Sends at most one read. `blocked` means that batches are waiting for the window or the rate limit. */
  pump(): 'idle' | 'more' | 'blocked' {
    if (this.#isClosed || !this.#canContinue()) return 'idle';
    const { log } = this.#leader;
    // A full follower still gets the log start offset, which lets it free space.
    const endOffset = this.#leader.isFull(this.#follower) ? this.sentOffset : this.#leader.sendableEndOffset;
    const isBehind = this.sentOffset < endOffset && !this.#isReading;
    const maxBytes = isBehind ? this.#allowedBytes() : 0;
    if (maxBytes <= 0) {
      this.#sendOffsets();
      return isBehind ? 'blocked' : 'idle';
    }
    const range = log.readCached(this.sentOffset, maxBytes, endOffset);
    if (range === undefined)
      void this.#readFile(maxBytes, endOffset); // never rejects
    else this.#send(range);
    return this.sentOffset < endOffset ? 'more' : 'idle';
  }

  /** Closes the stream if retention or compaction has overtaken it. The follower's next request is answered by a reset. */
  #canContinue(): boolean {
    if (!canContinueAt(this.#leader.log, this.sentOffset, this.#followerPurgedOffset)) this.close();
    return !this.#isClosed;
  }

  get #isCatchingUp(): boolean {
    const { nodeId, joinWaitMs } = this.#follower;
    return joinWaitMs === 0 && !this.#leader.isSuccessor(nodeId);
  }

  get #isMove(): boolean {
    return this.#leader.record.adding.includes(this.#follower.nodeId);
  }

  get #hasJustSent(): boolean {
    return this.#link.clock.monotonic() - this.#sentAtMs <= NOTICE_BATCH_GAP_MAX_MS;
  }

  #allowedBytes(): number {
    const { windowBytes, catchUpRate, catchUpWindow } = this.#link;
    if (!this.#isCatchingUp) return windowBytes < WINDOW_BYTES ? READ_BYTES : 0;
    return windowBytes < CATCH_UP_WINDOW_BYTES
      ? Math.min(catchUpWindow.availableBytes, catchUpRate.availableBytes(this.#isMove))
      : 0;
  }

  #sendOffsets(): void {
    const { log, barrier } = this.#leader;
    const last = this.#lastSent;
    const isUrgent = last?.logStartOffset !== log.logStartOffset || last.barrier !== barrier;
    if (!isUrgent && last.highWatermark === log.highWatermark) return;
    const expectsBatches = this.#isSteady && this.#hasJustSent;
    if (!isUrgent && this.#isFollowerPatient && expectsBatches) this.#link.deferNotice(this);
    else this.#send(undefined);
  }

  async #readFile(maxBytes: number, endOffset: number): Promise<void> {
    const { log } = this.#leader;
    const transitBytes = this.#isCatchingUp ? maxBytes : 0;
    this.#isReading = true;
    this.#link.catchUpWindow.take(transitBytes);
    this.#link.windowBytes += maxBytes;
    try {
      const range = await log.read(this.sentOffset, maxBytes, endOffset);
      // A failed log can end beyond its readable records.
      if (range.end === range.start) this.close();
      if (this.#canContinue()) this.#send(range);
      else range.release?.();
    } catch (error) {
      if (this.#canContinue())
        this.#link.log[levelOf(error)]('replication-failed', { partition: log.name, error });
      this.close();
    }
    this.#link.windowBytes -= maxBytes;
    this.#link.catchUpWindow.release(transitBytes);
    this.#isReading = false;
    this.wake();
  }

  #send(range: RecordRange | undefined): void {
    const { log, barrier } = this.#leader;
    const { highWatermark, logStartOffset, markedEnd } = log;
    const byteLength = range === undefined ? 0 : range.end - range.start;
    const offset = this.sentOffset;
    const isFirst = this.#lastSent === undefined;
    this.#lastSent = {
      type: 'data',
      stream: this.id,
      offset,
      byteLength,
      highWatermark,
      logStartOffset,
      markedEnd,
      barrier,
      stamp: range && log.arrivals.latest,
    };
    if (range !== undefined) {
      if (offset < highWatermark) this.#lastSent = { ...this.#lastSent, diskBytes: log.diskBytes };
      if (log.config.flushMessages > 1 && offset < log.replica!.flushRequiredOffset)
        this.#lastSent = { ...this.#lastSent, needsFlush: true };
      const order = this.#changedHints();
      if (order !== undefined) this.#lastSent = { ...this.#lastSent, order };
      const nowMs = this.#link.clock.monotonic();
      this.#isSteady = this.#leader.proxy?.hasLingered === true && this.#hasJustSent;
      this.#sentAtMs = nowMs;
      this.sentOffset = range.nextOffset;
      this.#unacknowledged.push({ endOffset: range.nextOffset, byteLength });
      this.#link.windowBytes += byteLength;
      if (this.#isCatchingUp) {
        this.#link.catchUpRate.spend(byteLength, this.#isMove);
        this.#link.catchUpWindow.take(byteLength);
        this.#inTransit.push({ endOffset: range.nextOffset, byteLength, sentAtMs: nowMs });
      }
    }
    if (!log.losses.isEmpty && log.losses.stored !== this.#sentLosses) {
      this.#sentLosses = log.losses.stored;
      this.#lastSent = { ...this.#lastSent, losses: this.#sentLosses };
    }
    const { epochStartOffset } = this.#leader;
    this.#link.send(isFirst ? { ...this.#lastSent, epochStartOffset } : this.#lastSent, range);
  }

  #changedHints(): OrderHints | undefined {
    const { dependentStamp = 0, catalogRevision = 0, isrRevision = 0 } = this.#leader.proxy ?? {};
    const sent = this.#sentHints;
    if (
      sent?.dependentStamp === dependentStamp &&
      sent.catalogRevision === catalogRevision &&
      sent.isrRevision === isrRevision
    )
      return undefined;
    this.#sentHints = { dependentStamp, catalogRevision, isrRevision };
    return this.#sentHints;
  }

  #releaseWindow(offset: number): void {
    while (this.#unacknowledged.length > 0 && this.#unacknowledged[0]!.endOffset <= offset) {
      this.#link.windowBytes -= this.#unacknowledged.shift()!.byteLength;
    }
    assert(this.#link.windowBytes >= 0, 'windowBytes >= 0');
  }
}
