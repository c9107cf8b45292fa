// Follows one partition in one leader epoch: appends the leader's batches, acknowledges them and copies its offsets.

import type { Timer } from '../../../protocols/port/index.ts';
import { assert, levelOf } from '../../../storage/base/assert.ts';
import type { PartitionLog } from '../../../storage/index.ts';
import { parseLosses } from '../../../storage/replica/index.ts';
import type { LeaderProxy, OrderHints } from '../../hub/leader-proxy.ts';
import type { ReplicationContext } from './context.ts';
import type { FollowerLink, StreamReceiver } from './follower-link.ts';
import { CATCH_UP_EXCESS_BYTES_MIN, CATCH_UP_EXCESS_SHARE, RETRY_DELAY_MS } from './limits.ts';
import { truncationOffset } from './log-matching.ts';
import type { Data, FollowerMessage, LeaderMessage, Reset } from './messages.ts';
import type { StoredRecord } from './record-writer.ts';

/** `truncate` and `reset` stop the follower. A new one continues on the reopened log. */
export interface FollowerOwner {
  readonly handle: { readonly proxy: LeaderProxy | undefined };
  notifyReaders(): void;
  truncate(offset: number): void;
  reset(start: Reset): void;
}

export class Follower implements StreamReceiver {
  readonly log: PartitionLog;
  readonly leaderEpoch: number;
  readonly #context: ReplicationContext;
  readonly #owner: FollowerOwner;
  readonly #link: FollowerLink;
  readonly #stored: StoredRecord;
  /** Undefined while waiting to retry, and once stopped. */
  #stream: number | undefined;
  #isRequested = false;
  /** The latest message of the stream. Until there is one, the log may have diverged from the leader's. */
  #latest: Data | undefined;
  #hints: OrderHints = { dependentStamp: 0, catalogRevision: 0, isrRevision: 0 };
  #epochStartOffset = 0;
  #isMovingStart = false;
  /** Set while the log is compressed to make room. Acknowledgements stay at this offset, which closes the leader's window. */
  #heldOffset: number | undefined;
  #leaderDiskBytes = Number.POSITIVE_INFINITY;
  #retryTimer: Timer | undefined;
  #startTimer: Timer | undefined;

  constructor(
    context: ReplicationContext,
    owner: FollowerOwner,
    link: FollowerLink,
    log: PartitionLog,
    stored: StoredRecord,
  ) {
    this.#context = context;
    this.#owner = owner;
    this.#link = link;
    this.#stored = stored;
    this.log = log;
    this.leaderEpoch = stored.value.leaderEpoch;
    this.#openStream();
  }

  /** Whether the log has been matched with the leader's, and holds everything that earlier leaders may have committed. */
  get hasReachedEpochStart(): boolean {
    return this.#latest !== undefined && this.log.replica!.storedOffset >= this.#epochStartOffset;
  }

  /** Nothing more is appended or acknowledged in this epoch, which keeps a deposed leader from committing. */
  stop(): void {
    if (this.#stream !== undefined) this.#link.remove(this.#stream);
    this.#stream = undefined;
    this.#retryTimer?.cancel();
    this.#startTimer?.cancel();
    this.#isMovingStart = false;
    this.onDisconnected();
  }

  onDisconnected(): void {
    this.#isRequested = false;
    this.#latest = undefined;
  }

  nextMessage(): FollowerMessage | undefined {
    const { log, leaderEpoch } = this;
    const replica = log.replica!;
    const stream = this.#stream;
    assert(stream !== undefined, 'a stopped follower acknowledges nothing');
    if (!this.#isRequested) {
      this.#isRequested = true;
      const { logEndOffset, highWatermark } = log;
      const { lastEpoch, purgedOffset } = replica;
      const isCorrupt = log.failed !== undefined;
      return {
        type: 'open',
        stream,
        key: this.#stored.key,
        leaderEpoch,
        lastEpoch,
        logEndOffset,
        highWatermark,
        purgedOffset,
        isCorrupt,
      };
    }
    if (this.#latest === undefined) return undefined;
    const offset = replica.awaitsRequiredFlush ? log.flushedOffset : replica.storedOffset;
    return {
      type: 'ack',
      stream,
      offset: Math.min(offset, this.#heldOffset ?? offset),
      receivedOffset: log.logEndOffset,
      logStartOffset: log.persistedStartOffset,
      barrier: this.#latest.barrier,
      isPatient: this.#owner.handle.proxy?.isDelivered === false,
    };
  }

  receive(message: LeaderMessage, batches: Buffer): void {
    assert(message.stream === this.#stream, 'a follower receives only on its current #stream');
    if (message.type === 'data') this.#onData(message, batches);
    else if (message.type === 'diverged') this.#owner.truncate(truncationOffset(this.log, message));
    else if (message.type === 'reset') this.#owner.reset(message);
    else this.#retryLater();
  }

  /** Called when the log has stored more records. */
  advance(): void {
    this.#acknowledge();
    this.#copyOffsets();
  }

  #onData(data: Data, batches: Buffer): void {
    const { log } = this;
    const replica = log.replica!;
    log.arrivals.observe(data.stamp);
    try {
      if (data.offset !== log.logEndOffset)
        throw new Error(`received offset ${data.offset}, but the log ends at ${log.logEndOffset}`);
      if (batches.length > 0) replica.append(batches, data.markedEnd, data.needsFlush);
    } catch (error) {
      this.#context.host.log[levelOf(error)]('replication-failed', { partition: log.name, error });
      this.#retryLater();
      return;
    }
    this.#hints = data.order ?? this.#hints;
    if (batches.length > 0 || this.#latest === undefined)
      this.#owner.handle.proxy?.onReplicated(this.leaderEpoch, data.offset, batches, this.#hints);
    if (data.losses !== undefined) log.losses.merge(parseLosses(data.losses));
    this.#context.counters.receivedBytes += batches.length;
    if (replica.awaitsRequiredFlush) void log.flush().then(() => this.#acknowledge());
    // A copy is confirmed before its flush, so that the leader does not take a slow disk for a slow link.
    if (batches.length > 0 && data.offset < data.highWatermark) this.#acknowledge();
    if (data.barrier !== this.#latest?.barrier) this.#acknowledge();
    if (this.#latest === undefined) this.#epochStartOffset = data.epochStartOffset!;
    this.#latest = data;
    this.#leaderDiskBytes = data.diskBytes ?? this.#leaderDiskBytes;
    this.#copyOffsets();
    if (this.#heldOffset === undefined && this.#needsRoom()) void this.#makeRoom();
  }

  /** Batches arrive uncompressed. A follower that lacks committed records delays no commit, so it can take its time. */
  #needsRoom(): boolean {
    const { log } = this;
    const latest = this.#latest;
    if (latest === undefined || latest.offset >= latest.highWatermark || !log.isCompressing) return false;
    if (log.compacted.disk.isScarce) return true;
    const diskBytes = this.#leaderDiskBytes;
    return log.diskBytes > diskBytes + Math.max(diskBytes * CATCH_UP_EXCESS_SHARE, CATCH_UP_EXCESS_BYTES_MIN);
  }

  /** Never rejects. */
  async #makeRoom(): Promise<void> {
    const { compression } = this.#context.host.store;
    this.#heldOffset = this.log.replica!.storedOffset;
    while (this.#needsRoom() && (await compression.shrink(this.log, true)));
    this.#heldOffset = undefined;
    this.#acknowledge();
  }

  #acknowledge(): void {
    if (this.#stream !== undefined) this.#link.schedule(this.#stream);
  }

  #copyOffsets(): void {
    if (this.#latest === undefined) return;
    const { log } = this;
    const highWatermark = Math.min(this.#latest.highWatermark, log.replica!.storedOffset);
    const hasAdvanced = highWatermark > log.highWatermark;
    if (hasAdvanced) log.setHighWatermark(highWatermark);
    const startOffset = Math.min(this.#latest.logStartOffset, log.highWatermark);
    if (startOffset > log.persistedStartOffset && !this.#isMovingStart) void this.#moveStart(startOffset);
    if (hasAdvanced) this.#owner.notifyReaders();
  }

  /** Never rejects. */
  async #moveStart(offset: number): Promise<void> {
    const { clock, log } = this.#context.host;
    const finish = (): void => {
      this.#isMovingStart = false;
      this.advance();
    };
    this.#isMovingStart = true;
    try {
      await this.log.deleteRecords(offset);
      finish();
    } catch (error) {
      if (this.#stream === undefined) return;
      log[levelOf(error)]('replication-failed', { partition: this.log.name, error });
      this.#startTimer = clock.setTimer(RETRY_DELAY_MS, finish);
    }
  }

  #openStream(): void {
    this.#stream = this.#link.add(this, this.#stored.value.leaderBrokerEpoch);
  }

  #retryLater(): void {
    this.stop();
    this.#retryTimer = this.#context.host.clock.setTimer(RETRY_DELAY_MS, () => this.#openStream());
  }
}
