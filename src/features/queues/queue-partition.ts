// One partition of a queue on its coordinator. Feeds the state machine from the log.

import type {
  Hub,
  Partition,
  QueueCounts,
  QueuePartitionId,
  QueuePartitionView,
  RecordCursor,
  RecordTest,
  Timer,
} from '../../../protocols/port/index.ts';
import { countOffsets } from '../../../protocols/records/lag.ts';
import { nextSlice } from '../../../storage/base/scheduler.ts';
import { messageAgeMs } from '../../../storage/base/wall-time.ts';
import { Deliveries } from './deliveries.ts';
import { GivenUp } from './given-up.ts';
import type { Lane, StoredRun } from './lane.ts';
import { scanLog, visitRecords } from './log-reads.ts';
import type { Settings } from './settings.ts';
import { parsePartitionKey, type StoredProgress } from './state-records.ts';

/** The next scan starts while this many records are still upcoming. */
const SCAN_AHEAD_RECORDS = 500;
/** Retries that are due within this time of each other are offered together. */
const RETRY_TICK_MS = 10;
const JITTER_STEPS = 1 << 16;

/** Selects the records of the main lane, under one version of the mapping. */
export interface Selector {
  readonly version: number;
  readonly fingerprint: string;
  createTest(): RecordTest;
}

export interface PartitionHost {
  readonly hub: Hub;
  readonly cursor: RecordCursor;
  readonly settings: Settings;
  readonly counts: QueueCounts;
  /** Returns `previous` while it is current, and undefined until the MQTT front end is open. */
  selector(log: Partition, previous: Selector | undefined): Selector | undefined;
  /** Called when records may have become available or a scan has ended. */
  offer(partition: QueuePartition): void;
  markChanged(partition: QueuePartition): void;
}

export class QueuePartition {
  readonly key: string;
  readonly id: QueuePartitionId;
  readonly deliveries: Deliveries;
  readonly partitionCount: StoredProgress['partitionCount'];
  readonly startedAtMs: StoredProgress['startedAtMs'];
  readonly isRedirected: StoredProgress['isRedirected'];
  /** See {@link StoredProgress.lostCount}. */
  lostCount: number;
  readonly #host: PartitionHost;
  #isWhole: boolean;
  #readFailure: string | undefined;
  #log: Partition | undefined;
  #stopListening: (() => void) | undefined;
  #retryTimer: { readonly dueAtMs: number; readonly timer: Timer } | undefined;
  #scanning: Promise<void> | undefined;
  #isPaused = false;
  #hasSkipped = false;
  #isClosed = false;
  #logStartOffset = 0;
  #selector: Selector | undefined;
  #fingerprint: string | undefined;
  #unfilteredBelow: number | undefined;
  #oldest: { readonly offset: number; readonly timestampMs: number } | undefined;

  constructor(host: PartitionHost, key: string, stored: StoredProgress, givenUp: readonly StoredRun[]) {
    this.#host = host;
    this.key = key;
    this.id = parsePartitionKey(key);
    this.lostCount = stored.lostCount ?? 0;
    this.#isWhole = stored.isWhole;
    this.partitionCount = stored.partitionCount;
    this.startedAtMs = stored.startedAtMs;
    this.isRedirected = stored.isRedirected;
    this.#fingerprint = stored.fingerprint;
    this.#unfilteredBelow = stored.unfilteredBelow;
    const { clock, random } = host.hub;
    // If the clock was set back, a record waits no longer than it still had to.
    const elapsedMs = Math.max(
      0,
      stored.storedAtMs === undefined ? 0 : messageAgeMs(clock, stored.storedAtMs),
    );
    this.deliveries = new Deliveries(stored.lanes, host.counts, {
      givenUp: new GivenUp(givenUp, () => {
        host.counts.forgotten++;
        this.lostCount++;
      }),
      storedAtMs: clock.monotonic() - elapsedMs,
      random: () => random.below(JITTER_STEPS) / JITTER_STEPS,
    });
    const { log } = this;
    const isCurrent = log?.isLeader && log.isEpochCommitted && log.openError === undefined;
    if (!isCurrent || !this.deliveries.dropFrom(log.logEndOffset)) return;
    this.#unfilteredBelow &&= Math.min(this.#unfilteredBelow, log.logEndOffset);
    // Stores the truncation; otherwise the next load would treat new records at these offsets as finished.
    host.markChanged(this);
  }

  /** Undefined if the topic is deleted or missing from this node's metadata. */
  get log(): Partition | undefined {
    if (!this.#isClosed)
      this.#log ??= this.#host.hub.topics.getById(this.id.topicId)?.partitions[this.id.partition];
    return this.#log?.deleted ? undefined : this.#log;
  }

  get isWhole(): boolean {
    return this.#isWhole;
  }

  /** The last failure to read the log. Scans pause until the next {@link maintain}. */
  get readFailure(): string | undefined {
    return this.#readFailure;
  }

  /** Records that a member subscribes to the whole topic. */
  markWhole(): void {
    if (this.#isWhole) return;
    this.#isWhole = true;
    this.#host.markChanged(this);
  }

  /** An upper bound on the records that no worker has received yet. */
  get unsentCount(): number {
    const { log } = this;
    const lanes = this.#activeLanes();
    const unscanned =
      log === undefined
        ? 0
        : countOffsets(log, Math.min(...lanes.map((lane) => lane.scannedOffset)), this.#endOffset(log));
    return lanes.reduce((sum, lane) => sum + lane.upcomingCount, unscanned);
  }

  /** Offers the partition when its log advances or a retry is due. Each write pays for that, so it is only for waiting workers. */
  watch(): void {
    if (this.#isClosed) return;
    this.#stopListening ??= this.log?.onAdvance(() => this.#host.offer(this));
    const { dueAtMs } = this.deliveries;
    if (dueAtMs >= (this.#retryTimer?.dueAtMs ?? Number.POSITIVE_INFINITY)) return;
    const { clock } = this.#host.hub;
    this.#retryTimer?.timer.cancel();
    const timer = clock.setTimer(Math.max(RETRY_TICK_MS, Math.ceil(dueAtMs - clock.monotonic())), () => {
      this.#retryTimer = undefined;
      this.#host.offer(this);
    });
    this.#retryTimer = { dueAtMs, timer };
  }

  unwatch(): void {
    this.#stopListening?.();
    this.#stopListening = undefined;
    this.#retryTimer?.timer.cancel();
    this.#retryTimer = undefined;
  }

  toStored(): StoredProgress {
    const { clock } = this.#host.hub;
    const lanes = this.deliveries.toStored(clock.monotonic());
    return {
      lanes,
      storedAtMs: lanes.some(({ waitsMs }) => waitsMs !== undefined) ? clock.now() : undefined,
      isWhole: this.#isWhole,
      partitionCount: this.partitionCount,
      startedAtMs: this.startedAtMs,
      isRedirected: this.isRedirected,
      fingerprint: this.#fingerprint,
      unfilteredBelow: this.#unfilteredBelow,
      lostCount: this.lostCount || undefined,
    };
  }

  close(): void {
    this.#isClosed = true;
    this.deliveries.unlockAll();
    this.unwatch();
  }

  /** Follows retention, retries a failed read and stores progress over skipped records. */
  maintain(): void {
    this.#isPaused = false;
    if (this.#hasSkipped) this.#host.markChanged(this);
    this.#hasSkipped = false;
    this.#followLogStart();
  }

  /** Starts a scan if a lane is about to run out of records. Resolves when that scan has ended. */
  scan(): Promise<void> | undefined {
    const { log } = this;
    if (this.#scanning !== undefined || log === undefined || this.#isPaused || this.#isClosed)
      return this.#scanning;
    this.#followLogStart();
    this.#followMapping(log);
    const endOffset = this.#endOffset(log);
    const [lane] = this.#activeLanes()
      .filter(
        ({ upcomingCount, scannedOffset }) => upcomingCount < SCAN_AHEAD_RECORDS && scannedOffset < endOffset,
      )
      .sort((left, right) => right.scannedOffset - left.scannedOffset);
    if (lane === undefined) {
      this.#readFailure = undefined;
      return undefined;
    }
    this.#scanning = this.#scan(log, lane)
      .catch((error: unknown) => this.#pause(String(error)))
      .then(() => {
        this.#scanning = undefined;
        if (!this.#isClosed) this.#host.offer(this);
      });
    return this.#scanning;
  }

  async #scan(log: Partition, lane: Lane): Promise<void> {
    const { lanes } = this.deliveries;
    const laneCount = lanes.length;
    const selector = this.#selector;
    if (laneCount > 1 && selector === undefined) return this.#pause('the MQTT front end is not open');
    const matches = selector?.createTest();
    const isMain = lane === lanes[0];
    const unfilteredBelow = this.#unfilteredBelow ?? 0;
    let firstExcluded = Number.POSITIVE_INFINITY;
    const test =
      matches &&
      ((record: RecordCursor): boolean => {
        const isMatch = matches(record);
        if (!isMatch) firstExcluded = Math.min(firstExcluded, record.offset);
        return isMatch === isMain || record.offset < unfilteredBelow;
      });
    const offset = lane.scannedOffset;
    const { isReadCommitted } = this.#host.settings;
    const scan = await scanLog(this.#host.cursor, log, offset, { isReadCommitted, test });
    if (typeof scan === 'string') return this.#pause(scan);
    this.#readFailure = undefined;
    this.#followMapping(log);
    const isOutdated = selector !== this.#selector || isReadCommitted !== this.#host.settings.isReadCommitted;
    if (isOutdated || lanes.length !== laneCount || lane.scannedOffset !== offset) return;
    this.#isPaused = scan.endOffset === offset;
    lane.extend(scan.runs, scan.endOffset);
    // Advances the excluded lane even without Kafka members, so that a mapping change redelivers few records.
    const excluded = isMain ? lanes[1] : undefined;
    if (excluded !== undefined && excluded.scannedOffset >= offset)
      excluded.extend([], Math.max(excluded.scannedOffset, Math.min(firstExcluded, scan.endOffset)));
    if (scan.runs.length > 0) return;
    this.#hasSkipped = true;
    // Cached reads resolve at once, so a long run of skipped records would otherwise block the event loop.
    if (scan.endOffset < this.#endOffset(log)) await nextSlice('queues');
  }

  /**
   * Rescans both lanes after a mapping change. The leading lane has skipped records that the previous mapping assigned
   * to the lagging lane. The new mapping cannot identify them, so the lagging lane delivers every record below the
   * leading lane's `nextOffset`, including those that the leading lane has finished.
   */
  #followMapping(log: Partition): void {
    const { lanes } = this.deliveries;
    if (lanes.length === 1) return;
    this.#selector = this.#host.selector(log, this.#selector);
    const fingerprint = this.#selector?.fingerprint;
    this.#fingerprint ??= fingerprint;
    if (fingerprint === undefined || fingerprint === this.#fingerprint) return;
    this.#fingerprint = fingerprint;
    for (const lane of lanes) lane.rescan();
    this.#unfilteredBelow = Math.max(...lanes.map((lane) => lane.nextOffset));
    this.#host.markChanged(this);
  }

  #pause(reason: string): void {
    this.#readFailure = reason;
    this.#isPaused = true;
  }

  #followLogStart(): void {
    const logStartOffset = this.log?.logStartOffset ?? 0;
    if (logStartOffset <= this.#logStartOffset) return;
    this.#logStartOffset = logStartOffset;
    const { counts } = this.#host;
    const { removed } = counts;
    if (!this.deliveries.dropBelow(logStartOffset, this.#unsentCountBelow(logStartOffset))) return;
    this.lostCount += counts.removed - removed;
    this.#host.markChanged(this);
  }

  /** Offsets that have not been examined count as records. */
  #unsentCountBelow(endOffset: number): number {
    const lanes = this.#activeLanes();
    const countFrom = (offsets: number[]): number => countOffsets(this.log!, Math.min(...offsets), endOffset);
    const unscanned = countFrom(lanes.map((lane) => lane.scannedOffset));
    // One lane can have examined offsets that the other has not.
    return Math.min(
      lanes.reduce((sum, lane) => sum + lane.countUpcomingBelow(endOffset), unscanned),
      countFrom(lanes.map((lane) => lane.nextOffset)),
    );
  }

  #endOffset(log: Partition): number {
    return this.#host.settings.isReadCommitted ? log.lastStableOffset : log.highWatermark;
  }

  #activeLanes(): readonly Lane[] {
    return this.deliveries.lanes.slice(0, this.#isWhole ? 2 : 1);
  }

  view(): QueuePartitionView | undefined {
    const { log } = this;
    if (log === undefined) return undefined;
    const lanes = this.#activeLanes();
    const backlog = lanes.reduce((sum, lane) => sum + lane.pending.size, this.unsentCount);
    return {
      topicId: this.id.topicId,
      partition: this.id.partition,
      topic: log.topic,
      startOffset: Math.min(...lanes.map((lane) => lane.startOffset)),
      backlog,
      inFlight: this.deliveries.heldCount,
      oldestTimestampMs: backlog === 0 ? null : (this.#oldest?.timestampMs ?? null),
    };
  }

  /** Brings the backlog and the oldest record of {@link view} up to date. */
  async refresh(): Promise<void> {
    for (let lane = 0; lane < this.#activeLanes().length; lane++) await this.scan();
    const { log } = this;
    const view = this.view();
    if (log === undefined || !view?.backlog) this.#oldest = undefined;
    else if (this.#oldest?.offset !== view.startOffset) {
      const offset = view.startOffset;
      await visitRecords(this.#host.cursor, log, { offset, maxBytes: 1 }, ({ timestampMs }) => {
        this.#oldest = timestampMs < 0 ? undefined : { offset, timestampMs };
        return false;
      });
    }
  }
}
