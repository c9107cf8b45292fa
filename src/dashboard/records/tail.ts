// Follows a topic with bounded memory. Only the records that get displayed are parsed.
// It polls, because a browser opens only six connections to a host, which open streams would use up.
import { ApiError, request, splitBody } from '../api/client.ts';
import type { LogRecord } from '../api/types.ts';
import { queryUrl, type RecordQuery } from './query.ts';
import { scanRecords } from './scan.ts';

const RECORDS_KEPT = 1000;
const CHARACTERS_KEPT = 32 * 1024 * 1024;
const POLL_MS = 400;
/** Ends a request on a link that has died silently. The next one resumes after the last event. */
const TIMEOUT_MS = 20_000;
const EVENT = /^(?:id: ([^\n]*)\n)?event: (\w+)\ndata: /;
const POSITION = /"partition":(\d+),"offset":(\d+),"timestampMs":(-?\d+)/;

interface Entry {
  readonly line: string;
  readonly poll: number;
  /** Orders the partitions within a poll. It never falls within a partition, which keeps the order of the offsets. */
  readonly orderMs: number;
  record?: LogRecord;
}

export class Tail {
  received = 0;
  /** Records above the hub's rate limit for tails. */
  dropped = 0;
  /** Offsets that retention deleted before the tail reached them. */
  deleted = 0;
  /** False while dropped records may be newer than the listed ones. */
  hasLatest = true;
  /** Whether another topic with the same name has replaced the one that the tail began with. */
  isRecreated = false;
  topicId: string | undefined;
  /** Whether an open transaction has held records back in the last two polls. One would make a notice flicker. */
  isHeldBack = false;
  isConnected = false;
  error: Error | undefined;
  readonly #query: RecordQuery;
  readonly #valueBytesMax: number;
  #lastEventId = '';
  #polls = 0;
  #wasHeld = false;
  #entries: Entry[] = [];
  readonly #lastByPartition = new Map<number, { offset: number; poll: number; orderMs: number }>();

  constructor(query: RecordQuery, valueBytesMax: number) {
    this.#query = query;
    this.#valueBytesMax = valueBytesMax;
  }

  /** Newest first. */
  records(): LogRecord[] {
    return this.#entries.map((entry) => (entry.record ??= JSON.parse(entry.line) as LogRecord)).reverse();
  }

  /** Resumes after the last event, until aborted. */
  async follow(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      try {
        const dropped = this.dropped;
        await this.#poll(AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]));
        if (!this.hasLatest && this.dropped === dropped) await this.#readLatest(signal);
      } catch (error) {
        if (signal.aborted) return;
        this.isConnected = false;
        if (error instanceof ApiError && error.status !== 0) this.error = error;
        // The position names a partition that a new topic with the same name lacks.
        if (error instanceof ApiError && error.field === 'Last-Event-ID') this.#lastEventId = '';
      }
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
  }

  async #poll(signal: AbortSignal): Promise<void> {
    const from = this.topicId === undefined ? 'end' : 'start';
    const url = queryUrl(this.#query, 'tail', { valueBytesMax: this.#valueBytesMax, from, to: 'end' });
    const response = await request(url, { signal, headers: { 'last-event-id': this.#lastEventId } });
    this.isConnected = true;
    this.#polls++;
    // A partition that fails in every poll must not make the notice flicker.
    let failure: Error | undefined;
    let isHeld = false;
    for await (const events of splitBody(response, '\n\n')) {
      for (const event of events) {
        const [head = '', id = this.#lastEventId, type] = EVENT.exec(event) ?? [];
        const data = event.slice(head.length);
        if (type === 'start' && this.#restartsWith(JSON.parse(data).topicId)) return;
        this.#lastEventId = id;
        if (type === 'error') this.error = failure = new Error(JSON.parse(data).message);
        else if (type === 'held') isHeld = true;
        else this.#handle(type, data);
      }
      this.#keepLatest();
    }
    this.error = failure;
    this.isHeldBack = isHeld && this.#wasHeld;
    this.#wasHeld = isHeld;
  }

  /** The offsets of a deleted topic do not apply to a new one, which is read from its start. */
  #restartsWith(topicId: string): boolean {
    this.topicId ??= topicId;
    if (this.topicId === topicId) return false;
    this.topicId = topicId;
    this.#lastEventId = '';
    this.#lastByPartition.clear();
    this.#entries = [];
    this.received = this.dropped = this.deleted = 0;
    this.isRecreated = true;
    return true;
  }

  #handle(type: string | undefined, data: string): void {
    if (type === 'dropped') {
      this.dropped += JSON.parse(data).records;
      this.hasLatest = false;
    }
    if (type === 'skipped') {
      const { fromOffset, toOffset } = JSON.parse(data);
      this.deleted += toOffset - fromOffset;
    }
    if (type === 'record') this.#add(data);
  }

  #add(line: string): void {
    const [, partition = 0, offset = 0, timestampMs = 0] = POSITION.exec(line)!.map(Number);
    const last = this.#lastByPartition.get(partition);
    // A tail of many partitions can repeat records when it resumes.
    if (last !== undefined && offset <= last.offset) return;
    const poll = this.#polls;
    const orderMs = last?.poll === poll ? Math.max(last.orderMs, timestampMs) : timestampMs;
    this.#lastByPartition.set(partition, { offset, poll, orderMs });
    this.#entries.push({ line, poll, orderMs });
    this.received++;
  }

  /** The rate limit drops the end of a burst, so the list is read again when the burst is over. */
  async #readLatest(signal: AbortSignal): Promise<void> {
    const query = { ...this.#query, seek: 'last', at: String(RECORDS_KEPT), to: '' };
    let records: LogRecord[] = [];
    for await ({ records } of scanRecords(query, { valueBytesMax: this.#valueBytesMax }, signal));
    const position = new Map(this.#lastEventId.split(',').map((pair) => pair.split(':') as [string, string]));
    this.#entries = records
      // The next poll brings the others.
      .filter(({ partition, offset }) => offset < Number(position.get(String(partition))))
      .map((record) => ({ line: JSON.stringify(record), poll: 0, orderMs: 0, record }))
      .reverse();
    this.hasLatest = true;
  }

  #keepLatest(): void {
    const entries = this.#entries
      .sort((a, b) => a.poll - b.poll || a.orderMs - b.orderMs)
      .slice(-RECORDS_KEPT);
    let characters = entries.reduce((sum, { line }) => sum + line.length, 0);
    while (characters > CHARACTERS_KEPT && entries.length > 1) characters -= entries.shift()!.line.length;
    this.#entries = entries;
  }
}
