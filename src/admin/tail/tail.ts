// Streams new records as server-sent events with bounded memory. When the rate limit is reached or the client is slow,
// records are dropped and counted, or delayed if `overflow` is `wait`.

import type { PassThrough } from 'node:stream';
import type { ReadQuota } from '../../../protocols/access/read-quota.ts';
import type {
  Hub,
  Partition,
  ReadOptions,
  ReadResult,
  RecordCursor,
  RecordRange,
  TailerHandle,
  Timer,
  TopicView,
} from '../../../protocols/port/index.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';
import type { Decoder } from '../decoding/decoding.ts';
import type { HttpCounters } from '../http/counters.ts';
import type { RecordFilter } from '../records/filter.ts';
import { isHeld } from '../records/held.ts';
import { IndexedSeek } from '../records/indexed-seek.ts';
import { type RecordEncodings, recordJson } from '../records/json.ts';
import { mqttTopicMember } from '../records/mqtt-topic.ts';
import { NO_RECORDS, type RequestReader } from '../records/reader.ts';
import { formatEventId, type TailPosition } from './position.ts';
import type { TailRateLimiter } from './rate-limit.ts';

export interface TailOptions {
  readonly counters: Pick<HttpCounters, 'recordsDelivered'>;
  readonly hub: Hub;
  readonly topic: TopicView;
  /** The partitions to tail and their start offsets. */
  readonly position: TailPosition;
  /** The offsets at which the stream ends, by partition. The tail removes those that it has reached. */
  readonly remainingEnds: Map<number, number> | undefined;
  /** Also tails partitions that are added later. */
  readonly includesNewPartitions: boolean;
  readonly visibility: 'lastStable' | 'highWatermark';
  readonly filter: RecordFilter;
  readonly encodings: RecordEncodings;
  readonly decoder?: Decoder | undefined;
  readonly overflow: 'drop' | 'wait';
  readonly rateLimit: TailRateLimiter;
  readonly quota: ReadQuota;
  readonly reader: Pick<RequestReader, 'read'>;
  readonly output: PassThrough;
  /** Checked before each partition read is sent, and every TICK_MS. The tail ends once it returns false. */
  isAuthorized(): boolean;
  /** Called with the size of the unsent output and of the reads that wait for it. */
  onHeld(bytes: number): void;
}

/** An idle stream sends an SSE comment at this interval, because proxies and browsers close idle connections. */
const KEEPALIVE_INTERVAL_MS = 15_000;
/** The interval for rechecking access and reporting dropped records. */
const TICK_MS = 500;
/** A transaction that opens during a tail is reported after this many ticks, because most end much sooner. */
const HELD_TICKS = 10;
/** The size of one partition read. It shrinks with the partition count, so that all reads take about READS_BYTES. */
const READ_BYTES_MAX = 64 * 1024;
const READS_BYTES = 16 * 1024 * 1024;
/** Above this partition count, the event ID is so long that it is sent once per write instead of once per record. */
const ID_PER_RECORD_PARTITIONS_MAX = 64;
/** The unsent output at which the overflow policy applies. */
const BUFFERED_BYTES_MAX = 1024 * 1024;
/** A tail that is further behind than this asks the topic index for its MQTT filter. */
const SCANNED_LAG_MAX = 1024;

export const REACHED_END = 'the end was reached';

export class Tail {
  readonly #options: TailOptions;
  readonly #topicJson: string;
  readonly #tailers = new Map<number, TailerHandle>();
  readonly #onEnded: () => void;
  readonly #stopWatching: () => void;
  /** A small record can decode to megabytes, so only one partition at a time may decode and hold its output. */
  readonly #decoding = new Semaphore(1);
  /** By partition: the offset at which an open transaction stops the tail, and for how many ticks it has done so. */
  readonly #holds = new Map<number, { readonly offset: number; ticks: number }>();
  #droppedRecords = 0;
  #waitingBytes = 0;
  #timer: Timer | undefined;
  #lastWriteAtMs: number;
  #isEnded = false;
  #isIncomplete = false;
  #isAuthorized = true;

  /** @param onEnded called once when the tail ends for any reason */
  constructor(options: TailOptions, onEnded: () => void) {
    const { hub, topic, position, output } = options;
    this.#options = options;
    this.#topicJson = JSON.stringify(topic.name);
    this.#onEnded = onEnded;
    this.#lastWriteAtMs = hub.clock.monotonic();
    this.#sendEvent(
      'start',
      JSON.stringify({ topic: topic.name, topicId: topic.topicId, partitions: [...position.keys()] }),
    );
    this.#reportHolds(HELD_TICKS);
    for (const partitionIndex of position.keys()) {
      const partition = topic.partitions[partitionIndex];
      if (partition !== undefined) this.#tailPartition(partition);
    }
    this.#stopWatching = hub.topics.onChange(({ kind, topic: changedTopic }) => {
      if (changedTopic.topicId !== topic.topicId) return;
      if (kind === 'deleted') this.end('the topic was deleted');
      else if (kind === 'extended' && options.includesNewPartitions) this.#tailNewPartitions(changedTopic);
    });
    output.once('close', () => this.end(undefined));
    this.#tick();
  }

  /** @param reason sent in the `end` event; undefined if the client disconnected */
  end(reason: string | undefined): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#stopWatching();
    this.#timer?.cancel();
    for (const tailer of this.#tailers.values()) tailer.close();
    const { output } = this.#options;
    if (reason !== undefined)
      output.end(this.#droppedEvent() + this.#formatEvent('end', JSON.stringify({ reason })));
    else output.destroy();
    this.#onEnded();
  }

  #tailNewPartitions({ partitions }: TopicView): void {
    const { position } = this.#options;
    for (const partition of partitions) {
      if (position.has(partition.partition)) continue;
      position.set(partition.partition, 0);
      this.#tailPartition(partition);
    }
  }

  #tailPartition(partition: Partition): void {
    const { hub, position, visibility } = this.#options;
    const partitionIndex = partition.partition;
    const cursor = hub.cursor();
    const tailer = hub.follow(partition, {
      fromOffset: position.get(partitionIndex) ?? 0,
      maxBytes: Math.min(READ_BYTES_MAX, Math.ceil(READS_BYTES / position.size)),
      visibility,
      read: (options) => this.#read(partition, options),
      onRange: (range) => this.#sendRange(partitionIndex, cursor, range),
      onSkip: (fromOffset, toOffset) => {
        position.set(partitionIndex, toOffset);
        this.#sendEvent('skipped', JSON.stringify({ partition: partitionIndex, fromOffset, toOffset }));
        this.#advance(partitionIndex, toOffset);
      },
      onError: (code, message) => {
        this.#sendEvent('error', JSON.stringify({ partition: partitionIndex, code, message }));
        // The tailer retries without a limit. The position stays, so that the next request retries instead.
        if (this.#options.remainingEnds?.delete(partitionIndex)) this.#isIncomplete = true;
        this.#endIfFinished();
      },
    });
    this.#tailers.set(partitionIndex, tailer);
  }

  async #read(partition: Partition, options: ReadOptions): Promise<ReadResult> {
    const { filter, reader } = this.#options;
    const { logStartOffset, lastStableOffset: end } = partition;
    if (
      filter.mqttTopic === undefined ||
      options.offset < logStartOffset ||
      end - options.offset <= SCANNED_LAG_MAX
    )
      return reader.read(partition, options);
    const next = await new IndexedSeek(filter.mqttTopic.query, partition).next(
      options.offset,
      end,
      options.maxBytes,
    );
    // Without a candidate, the window's last batch moves the tailer past it.
    return reader.read(partition, {
      ...options,
      ...(next.maxBytes > 0 ? next : { offset: next.offset - 1, maxBytes: 1 }),
    });
  }

  /** Returns a promise to apply backpressure in `wait` mode, and while decoding. */
  #sendRange(partition: number, cursor: RecordCursor, range: RecordRange): void | Promise<void> {
    // The next tick ends the tail. The position stays, so that a client can resume from it.
    if (!this.#checkAccess()) return range.release?.();
    cursor.reset(range);
    // The reader's next large read waits for the release, so it must also follow an error.
    const release = (): void => {
      cursor.reset(NO_RECORDS);
      range.release?.();
    };
    if (this.#options.overflow === 'wait' || this.#options.decoder !== undefined)
      return this.#queueRange(partition, cursor, range).finally(release);
    try {
      this.#sendOrDrop(partition, cursor, range);
    } finally {
      release();
    }
  }

  #sendOrDrop(partition: number, cursor: RecordCursor, range: RecordRange): void {
    let text = '';
    while (this.#nextMatch(partition, cursor)) {
      if (this.#canSend(text.length)) text += this.#recordEvent(partition, cursor);
      else this.#dropRecord(partition, cursor);
    }
    this.#advance(partition, range.nextOffset, text);
  }

  /** Sends the last events before an offset, and ends the stream if no partition has more to send. */
  #advance(partition: number, offset: number, text = ''): void {
    const { position, remainingEnds } = this.#options;
    position.set(partition, offset);
    this.#write(text);
    if (offset >= (remainingEnds?.get(partition) ?? 0)) remainingEnds?.delete(partition);
    this.#endIfFinished();
  }

  #endIfFinished(): void {
    if (this.#options.remainingEnds?.size === 0)
      this.end(this.#isIncomplete ? 'a partition could not be read' : REACHED_END);
  }

  async #queueRange(partition: number, cursor: RecordCursor, range: RecordRange): Promise<void> {
    const send = (): Promise<void> => this.#sendWithBackpressure(partition, cursor, range);
    this.#waitingBytes += range.end - range.start;
    this.reportHeld();
    await (this.#options.decoder === undefined ? send() : this.#decoding.run(send));
  }

  async #sendWithBackpressure(partition: number, cursor: RecordCursor, range: RecordRange): Promise<void> {
    let text = '';
    const { overflow, decoder } = this.#options;
    // Other partitions send events during a wait, and their event IDs must not cover unsent records.
    const flush = (): void => {
      this.#write(text);
      text = '';
    };
    while (!this.#isEnded) {
      const match = this.#nextMatch(partition, cursor);
      if (match === false) break;
      if (match !== true) {
        flush();
        if (!(await match)) continue;
      }
      if (overflow === 'drop' && !this.#canSend(text.length)) {
        this.#dropRecord(partition, cursor);
        continue;
      }
      const decoding = decoder?.members(cursor, partition);
      if (decoding !== undefined) flush();
      const members = decoding === undefined ? '' : await decoding;
      while (overflow === 'wait' && !this.#isEnded && !this.#canSend(text.length)) {
        flush();
        await this.#waitForCapacity();
      }
      if (!this.#isEnded) text += this.#recordEvent(partition, cursor, members);
    }
    this.#waitingBytes -= range.end - range.start;
    if (!this.#isEnded) this.#advance(partition, range.nextOffset, text);
  }

  /** Calls `onHeld`. */
  reportHeld(): void {
    const { output, onHeld } = this.#options;
    // Output exists as text and as bytes.
    onHeld(this.#waitingBytes + 2 * (output.writableLength + output.readableLength));
  }

  /** Returns a promise if the filter has to decode the record at which the cursor stopped. */
  #nextMatch(partition: number, cursor: RecordCursor): boolean | Promise<boolean> {
    const { position, filter } = this.#options;
    const from = position.get(partition) ?? 0;
    for (;;) {
      while (cursor.nextRecord()) {
        const match = cursor.offset >= from && filter.matches(cursor, partition);
        if (match !== false) return match;
      }
      if (!cursor.nextBatch()) return false;
    }
  }

  #canSend(pendingCharacters: number): boolean {
    const { output, rateLimit, quota } = this.#options;
    return (
      output.writableLength + output.readableLength + pendingCharacters < BUFFERED_BYTES_MAX &&
      rateLimit.canSend &&
      !quota.isExhausted
    );
  }

  #recordEvent(partition: number, cursor: RecordCursor, members = ''): string {
    const { hub, topic, position, encodings, rateLimit, counters } = this.#options;
    const droppedEvent = this.#droppedEvent();
    position.set(partition, cursor.offset + 1);
    counters.recordsDelivered++;
    const mqttTopic = mqttTopicMember(hub.mapping, cursor, topic.name, partition);
    const data = recordJson(cursor, this.#topicJson, partition, encodings, mqttTopic + members);
    rateLimit.spend(data.length);
    // A waiting tail polls the quota.
    this.#options.quota.charge(data.length, () => {});
    const id = position.size <= ID_PER_RECORD_PARTITIONS_MAX ? `id: ${formatEventId(position)}\n` : '';
    return `${droppedEvent}${id}event: record\ndata: ${data}\n\n`;
  }

  #dropRecord(partition: number, cursor: RecordCursor): void {
    this.#droppedRecords++;
    this.#options.position.set(partition, cursor.offset + 1);
  }

  #droppedEvent(): string {
    if (this.#droppedRecords === 0) return '';
    const records = this.#droppedRecords;
    this.#droppedRecords = 0;
    return this.#formatEvent('dropped', JSON.stringify({ records }));
  }

  /** Resolves when the output drains or closes, or when the rate limit may allow more. */
  #waitForCapacity(): Promise<void> {
    const { hub, output, rateLimit, quota } = this.#options;
    return new Promise((resolve) => {
      const done = (): void => {
        timer.cancel();
        output.off('drain', done);
        output.off('close', done);
        resolve();
      };
      const timer = hub.clock.setTimer(
        quota.isExhausted ? TICK_MS : Math.min(rateLimit.waitMs, TICK_MS),
        done,
      );
      output.once('drain', done);
      output.once('close', done);
    });
  }

  /** Whether the caller may still read. A denial is permanent, because resuming would skip the withheld records. */
  #checkAccess(): boolean {
    this.#isAuthorized &&= this.#options.isAuthorized();
    return this.#isAuthorized;
  }

  #tick(): void {
    const { hub, output } = this.#options;
    this.#timer = hub.clock.setTimer(TICK_MS, () => {
      if (!this.#checkAccess()) return this.end('access was revoked');
      if (output.writableLength < BUFFERED_BYTES_MAX) {
        this.#write(this.#droppedEvent());
        this.#reportHolds(1);
        const isIdle = hub.clock.monotonic() - this.#lastWriteAtMs >= KEEPALIVE_INTERVAL_MS;
        if (isIdle) this.#write(': still there\n\n');
      }
      this.reportHeld();
      this.#tick();
    });
  }

  /** Sends one `held` event for each transaction that lasts. */
  #reportHolds(ticks: number): void {
    const { hub, topic, position, visibility } = this.#options;
    const partitions: number[] = [];
    for (const partition of hub.topics.getById(topic.topicId)?.partitions ?? []) {
      const { partition: index } = partition;
      if (!position.has(index) || !isHeld(partition, visibility)) continue;
      const offset = partition.lastStableOffset;
      if (this.#holds.get(index)?.offset !== offset) this.#holds.set(index, { offset, ticks: 0 });
      const hold = this.#holds.get(index)!;
      hold.ticks += ticks;
      if (hold.ticks === HELD_TICKS) partitions.push(index);
    }
    if (partitions.length > 0) this.#sendEvent('held', JSON.stringify({ partitions }));
  }

  #sendEvent(event: string, data: string): void {
    if (!this.#isEnded) this.#write(this.#formatEvent(event, data));
  }

  #formatEvent(event: string, data: string): string {
    return `id: ${formatEventId(this.#options.position)}\nevent: ${event}\ndata: ${data}\n\n`;
  }

  #write(text: string): void {
    if (text === '' || this.#isEnded) return;
    const { hub, output, position } = this.#options;
    // Clients can ignore `position` events, which only update the last event ID.
    const needsPositionEvent = position.size > ID_PER_RECORD_PARTITIONS_MAX;
    // The position also covers dropped records, so their count must precede it.
    const suffix = needsPositionEvent ? this.#droppedEvent() + this.#formatEvent('position', '{}') : '';
    output.write(text + suffix);
    this.reportHeld();
    this.#lastWriteAtMs = hub.clock.monotonic();
  }
}
