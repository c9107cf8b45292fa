// Sends or drops the messages that the reader finds for a lagging session, and reports the losses.

import type { CandidateSelection, Hub } from '../../../port/index.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { Delivery } from '../../sessions/subscriptions/deliveries.ts';
import type { LogSource } from '../../sessions/subscriptions/log-source.ts';
import type { DecodedRecord } from '../backlog/decoded-record.ts';
import type { Loss } from '../backlog/losses.ts';
import type { QueueCursor } from '../backlog/queue-cursor.ts';
import { type Queues, selectSendable } from '../backlog/queues.ts';
import { isQueuedMessage, type Verdict } from '../backlog/rule.ts';
import type { ClientPace } from './client-pace.ts';
import { LoadShedding } from './load-shedding.ts';

export interface BacklogSenderOptions {
  readonly hub: Hub;
  readonly queues: Queues;
  /** 0 = no limit. */
  qos0LagMaxMs(): number;
}

export class BacklogSender {
  readonly #session: Session;
  readonly #options: BacklogSenderOptions;
  readonly #pace: ClientPace;
  /** Set from the first late QoS 0 message until the partition of the latest one is on time again. */
  #shedding: LoadShedding | undefined;
  #lateCursor: QueueCursor | undefined;
  /** The ranges with messages over the queue's limits that have not been logged. */
  #limited: Map<LogSource, { readonly fromOffset: number; toOffset: number }> | undefined;

  constructor(session: Session, options: BacklogSenderOptions, pace: ClientPace) {
    this.#session = session;
    this.#options = options;
    this.#pace = pace;
  }

  selectionAt(cursor: QueueCursor): CandidateSelection {
    return selectSendable(cursor);
  }

  /** Returns false if the client is blocked. */
  send(cursor: QueueCursor, record: DecodedRecord, delivery: Delivery<Session>, verdict: Verdict): boolean {
    const session = this.#session;
    if (verdict === 'send' && !isQueuedMessage(session, delivery, record.message)) {
      if (!session.hasCapacity) return false;
      if (this.#sheds(cursor, record)) return session.drop('slow', record.message, record);
    }
    if (!record.settle(session, delivery, verdict)) return false;
    if (verdict === 'queue-limit') this.#noteLimited(cursor);
    return true;
  }

  #noteLimited({ source, offset }: QueueCursor): void {
    this.#session.perClient.skippedOffsets++;
    this.#limited ??= new Map();
    const range = this.#limited.get(source);
    if (range === undefined) this.#limited.set(source, { fromOffset: offset, toOffset: offset + 1 });
    else range.toOffset = offset + 1;
  }

  logLimited(): void {
    const { clientId } = this.#session;
    for (const [source, range] of this.#limited ?? []) {
      const { topic, partition } = source.partition;
      this.#options.hub.log.warn('mqtt-queue-limit', { clientId, topic, partition, ...range });
    }
    this.#limited = undefined;
  }

  onUnselected({ source, offset, window }: QueueCursor, count: number): void {
    const first = { source: source.partition, sourceOffset: window!.next(offset, 'all') };
    this.#session.dropRange('offline', first, count);
  }

  onDeleted({ source, offset: fromOffset }: QueueCursor, toOffset: number, loss: Loss | 'unknown'): void {
    const session = this.#session;
    const { clientId } = session;
    const { topic, partition } = source.partition;
    const lost = loss === 'unknown' ? loss : loss.count;
    this.#options.hub.log.warn('mqtt-client-overtaken', {
      clientId,
      topic,
      partition,
      fromOffset,
      toOffset,
      lost,
    });
    if (loss === 'unknown') session.noteUnknownLoss();
    else {
      session.dropRange('retention', { source: source.partition, sourceOffset: fromOffset }, loss.count);
      session.perClient.skippedOffsets += loss.count;
      session.lostToRetention += loss.queuedCount;
    }
    session.noteSkipped(source);
  }

  onFault({ partition: source }: LogSource, offset: number, error: unknown): void {
    const { topic, partition } = source;
    this.#options.hub.log.error('mqtt-delivery-failed', { topic, partition, offset, error });
    this.#session.dropRange('fault', { source, sourceOffset: offset }, 1);
  }

  #sheds(cursor: QueueCursor, record: DecodedRecord): boolean {
    const { message } = record;
    const lagMaxMs = this.#pace.handOver === undefined ? this.#options.qos0LagMaxMs() : 0;
    const sinceMs = Math.max(cursor.sinceMs, this.#pace.slowSinceMs);
    // A Kafka producer can set any timestamp, so a message counts as no older than the lag itself.
    const lagMs = record.nowMs - Math.max(message.receivedAtMs, sinceMs);
    const isClockJump = () => Math.min(record.ageMs(message.receivedAtMs), record.ageMs(sinceMs)) <= lagMaxMs;
    if (lagMaxMs === 0 || lagMs <= lagMaxMs || cursor.isReplay || isClockJump()) {
      this.noteOnTime(cursor);
      return false;
    }
    this.#lateCursor = cursor;
    this.#shedding ??= new LoadShedding();
    return this.#shedding.drops(message.topicName, message.payloadEnd - message.payloadStart);
  }

  noteOnTime(cursor: QueueCursor): void {
    if (cursor !== this.#lateCursor) return;
    this.#lateCursor = undefined;
    this.#shedding = undefined;
  }
}
