// Limits a session's backlog by age and count. The oldest messages are skipped, counted and reported to the client. The
// limits apply when delivery resumes; until then the backlog exists only in the log and costs nothing.

import { nextTurn } from '../../../storage/base/event-loop.ts';
import { recordCutoffMs } from '../../../storage/base/wall-time.ts';
import { isLocalBridge } from '../../mapping/bridge-names.ts';
import { isShared } from '../../mapping/topic-filter.ts';
import type { Clock, Logger } from '../../port/index.ts';
import type { MqttCounters } from '../counters.ts';
import type { RecordReader } from '../delivery/record-reader.ts';
import { STEPS_PER_TURN } from '../limits/work-turns.ts';
import type { Session } from '../session/session.ts';
import { findDelivery, hasFewFilters, scanSteps, scanSubscriptions } from '../subscriptions/deliveries.ts';
import type { LogSource } from '../subscriptions/log-source.ts';

interface QueueLimitsOptions {
  readonly clock: Clock;
  readonly log: Logger;
  readonly counters: MqttCounters;
  readonly reader: RecordReader;
  /** Maximum message count and age of a session's backlog; 0 disables a limit. */
  readonly countMax: number;
  readonly ageMaxMs: number;
}

/** Minimum interval between checks of one session. */
const CHECK_INTERVAL_MS = 1000;
const READ_BYTES = 256 * 1024;

interface QueuedMessage {
  readonly source: LogSource;
  readonly offset: number;
  readonly arrivalMs: number;
  readonly stamp: number;
}

/** The leading records of one read that exceed the age limit. */
interface OldRecords {
  /** 0 if there are none. */
  oldEnd: number;
  hasPublish: boolean;
  /** Undefined if the search ends here. */
  nextOffset: number | undefined;
}

export class QueueLimits {
  readonly #options: QueueLimitsOptions;
  /** Serialises backlog scans, to bound their memory. */
  #lastBacklogScan: Promise<void> = Promise.resolve();
  readonly #checkedAtMs = new WeakMap<Session, number>();

  constructor(options: QueueLimitsOptions) {
    this.#options = options;
  }

  isDue(session: Session): boolean {
    const { countMax, ageMaxMs, clock } = this.#options;
    if (countMax === 0 && ageMaxMs === 0) return false;
    const checkedAtMs = this.#checkedAtMs.get(session);
    return checkedAtMs === undefined || clock.monotonic() - checkedAtMs >= CHECK_INTERVAL_MS;
  }

  /** Skips messages over the limits. Call only while catch-up is paused. Rejects if the log cannot be read. */
  async apply(session: Session): Promise<void> {
    const { countMax, ageMaxMs, clock } = this.#options;
    this.#checkedAtMs.set(session, clock.monotonic());
    if (session.lag?.laggingPartitions().length === 0) return;
    // Only retention bounds the backlog of a bridge.
    if (!hasUnsharedSubscription(session) || isLocalBridge(session.principal)) return;
    if (ageMaxMs > 0) await this.#skipOld(session);
    if (countMax === 0 || session.closed) return;
    const backlogScan = this.#lastBacklogScan.then(() => this.#skipExcess(session));
    this.#lastBacklogScan = backlogScan.catch(() => undefined);
    await backlogScan;
  }

  async #skipOld(session: Session): Promise<void> {
    const oldestMs = recordCutoffMs(this.#options.clock, this.#options.ageMaxMs);
    if (oldestMs === 0) return;
    for (const [source, offset] of laggingSources(session)) {
      const oldEnd = await this.#findOldEnd(session, source, offset, oldestMs);
      if (session.closed) return;
      this.#skipTo(session, source, offset, oldEnd);
    }
  }

  /** The end of the backlog's leading records that arrived before `oldestMs`. */
  async #findOldEnd(
    session: Session,
    source: LogSource,
    fromOffset: number,
    oldestMs: number,
  ): Promise<number> {
    const { partition, position: end } = source;
    const byTimestamp = (await partition.offsetForTime(oldestMs, 'highWatermark'))?.offset ?? end;
    // The index has timestamps. They differ from the arrival only if a publisher chose them, which adds a header.
    if (partition.markedEnd <= fromOffset) return byTimestamp;
    let oldEnd = Math.max(fromOffset, partition.logStartOffset);
    if (byTimestamp > oldEnd) {
      // Every record before an old publish is old too, which usually saves reading the backlog.
      const last = await this.#readOld(source, byTimestamp - 1, 1, oldestMs);
      if (last.hasPublish) oldEnd = last.oldEnd;
    }
    for (let offset = oldEnd, maxBytes = 1; !session.closed; await nextTurn()) {
      const candidate = session.lag?.nextCandidate(source, offset) ?? offset;
      if (candidate >= end) break;
      const read = await this.#readOld(source, candidate, candidate > offset ? 1 : maxBytes, oldestMs);
      oldEnd = Math.max(oldEnd, read.oldEnd);
      if (read.nextOffset === undefined) break;
      offset = read.nextOffset;
      maxBytes = READ_BYTES;
    }
    return Math.min(oldEnd, end);
  }

  async #readOld(source: LogSource, offset: number, maxBytes: number, oldestMs: number): Promise<OldRecords> {
    const { reader } = this.#options;
    const old: OldRecords = { oldEnd: 0, hasPublish: false, nextOffset: undefined };
    const range = await source.partition.read({ offset, maxBytes, upTo: 'highWatermark' });
    if (range.refused !== undefined) return old;
    if (range.nextOffset > offset) old.nextOffset = range.nextOffset;
    reader.open(range);
    while (reader.next(offset)) {
      if (reader.readArrivalMs(reader.matchName(source)) >= oldestMs) {
        old.nextOffset = undefined;
        break;
      }
      old.oldEnd = reader.offset + 1;
      old.hasPublish ||= reader.message.clientId !== undefined;
    }
    range.release?.();
    return old;
  }

  async #skipExcess(session: Session): Promise<void> {
    const { countMax } = this.#options;
    const sources = laggingSources(session);
    const backlogSize = sources.reduce((sum, [source, offset]) => sum + source.position - offset, 0);
    if (backlogSize <= countMax) return;
    let newestMessages: QueuedMessage[] = [];
    for (const [source, offset] of sources) {
      const queuedMessages = await this.#readQueuedMessages(session, source, offset);
      if (session.closed) return;
      newestMessages = [...newestMessages, ...queuedMessages].sort(
        (left, right) => left.arrivalMs - right.arrivalMs || left.stamp - right.stamp,
      );
      newestMessages = newestMessages.slice(-countMax);
    }
    const firstKeptOffsets = new Map<LogSource, number>();
    for (const { source, offset } of newestMessages)
      firstKeptOffsets.set(source, Math.min(offset, firstKeptOffsets.get(source) ?? offset));
    for (const [source, offset] of sources) {
      this.#skipTo(session, source, offset, firstKeptOffsets.get(source) ?? source.position);
    }
  }

  /** Returns a partition's queued messages, keeping at least the newest `countMax`. */
  async #readQueuedMessages(
    session: Session,
    source: LogSource,
    fromOffset: number,
  ): Promise<QueuedMessage[]> {
    const { reader, countMax } = this.#options;
    const end = source.position;
    let queuedMessages: QueuedMessage[] = [];
    let offset = Math.max(fromOffset, source.partition.logStartOffset);
    while (offset < end && !session.closed) {
      offset = session.lag?.nextCandidate(source, offset) ?? offset;
      if (offset >= end) break;
      const range = await source.partition.read({ offset, maxBytes: READ_BYTES, upTo: 'lastStable' });
      if (range.refused !== undefined || range.nextOffset <= offset) break;
      reader.open(range);
      let steps = 0;
      let { nextOffset } = range;
      while (reader.next(offset) && reader.offset < end) {
        if (steps >= STEPS_PER_TURN) {
          nextOffset = reader.offset;
          break;
        }
        const isOwnMatch = hasFewFilters(session);
        const match = isOwnMatch ? reader.matchName(source) : reader.match(source);
        const isScanned = isOwnMatch ? match.delivers : match.deferred?.has(session) === true;
        if (isScanned) steps += scanSteps(session, match.topic);
        const delivery = isScanned ? scanSubscriptions(session, match.topic) : findDelivery(match, session);
        if (
          delivery === undefined ||
          delivery.qos === 0 ||
          (!session.mayRead(match.topic, source.partition.topic) && !session.holdsDenied())
        )
          continue;
        queuedMessages.push({
          source,
          offset: reader.offset,
          arrivalMs: reader.readArrivalMs(match),
          stamp: reader.stamp,
        });
      }
      range.release?.();
      offset = nextOffset;
      if (steps >= STEPS_PER_TURN) await nextTurn();
      if (queuedMessages.length > countMax * 2) queuedMessages = queuedMessages.slice(-countMax);
    }
    return queuedMessages;
  }

  #skipTo(session: Session, source: LogSource, fromOffset: number, toOffset: number): void {
    if (session.lag?.skipTo(source, toOffset) !== true) return;
    const skippedOffsets = toOffset - fromOffset;
    const { topic, partition } = source.partition;
    this.#options.counters.droppedQueueLimit += skippedOffsets;
    this.#options.log.warn('mqtt-queue-limit', {
      clientId: session.clientId,
      topic,
      partition,
      fromOffset,
      toOffset,
    });
    session.perClient.skippedOffsets += skippedOffsets;
    session.dropped += skippedOffsets;
  }
}

/** The backlog of a shared subscription belongs to its group. */
function hasUnsharedSubscription({ subscriptions }: Session): boolean {
  for (const filter of subscriptions.keys()) if (!isShared(filter)) return true;
  return false;
}

function laggingSources(session: Session): (readonly [LogSource, number])[] {
  return (session.lag?.laggingPartitions() ?? []).filter(
    ([source, offset]) => !source.closed && offset < source.position,
  );
}
