// Follows a topic's event stream with bounded memory. Only the records that get displayed are parsed.
import { ApiError, request, splitBody } from '../api/client.ts';
import type { LogRecord } from '../api/types.ts';
import { withQuery } from '../state/route.ts';

const RECORDS_KEPT = 1000;
const CHARACTERS_KEPT = 32 * 1024 * 1024;
/** After a reconnection, each partition's backlog arrives in one piece, so timestamps give the order for this long. */
const CATCH_UP_MS = 5000;
const RECONNECT_MS = 1000;
const EVENT = /^(?:id: ([^\n]*)\n)?event: (\w+)\ndata: /;
const POSITION = /"partition":(\d+),"offset":(\d+),"timestampMs":(-?\d+)/;

interface Entry {
  readonly line: string;
  /** Never falls within a partition, so sorting by it keeps the order of the offsets. */
  readonly orderMs: number;
  record?: LogRecord;
}

export class Tail {
  received = 0;
  /** Records above the hub's rate limit for tails. */
  dropped = 0;
  /** Offsets that retention deleted before the tail reached them. */
  deleted = 0;
  isConnected = false;
  error: Error | undefined;
  readonly #url: string;
  #lastEventId = '';
  /** The start offset if there is no event to resume after. The default is the end. */
  #from: number | undefined;
  #entries: Entry[] = [];
  #connectedAtMs = 0;
  readonly #lastByPartition = new Map<number, { offset: number; orderMs: number }>();

  constructor(url: string) {
    this.#url = url;
  }

  /** Newest first. */
  records(): LogRecord[] {
    return this.#entries.map((entry) => (entry.record ??= JSON.parse(entry.line) as LogRecord)).reverse();
  }

  /** Resumes after the last event, and reconnects until aborted. */
  async follow(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      try {
        const response = await request(withQuery(this.#url, { from: this.#from }), {
          signal,
          headers: { 'last-event-id': this.#lastEventId },
        });
        this.isConnected = true;
        this.#connectedAtMs = Date.now();
        this.error = undefined;
        for await (const events of splitBody(response, '\n\n')) {
          for (const event of events) this.#handle(event);
          this.#keepLatest();
        }
      } catch (error) {
        if (error instanceof ApiError && error.status !== 0) this.error = error;
        // The offsets of a deleted topic do not apply to a new one with the same name.
        if (error instanceof ApiError && [400, 404].includes(error.status)) this.#forgetPosition();
      }
      this.isConnected = false;
      await new Promise((resolve) => setTimeout(resolve, RECONNECT_MS));
    }
  }

  #handle(event: string): void {
    const [head = '', id, type] = EVENT.exec(event) ?? [];
    const data = event.slice(head.length);
    if (id !== undefined) this.#lastEventId = id;
    if (type === 'dropped') this.dropped += JSON.parse(data).records;
    if (type === 'skipped') {
      const { fromOffset, toOffset } = JSON.parse(data);
      this.deleted += toOffset - fromOffset;
    }
    if (type === 'error') this.error = new Error(JSON.parse(data).message);
    if (type === 'end' && JSON.parse(data).reason === 'the topic was deleted') {
      // A producer can recreate the topic before the next request, which then does not fail.
      this.#forgetPosition();
      this.#from = 0;
      this.#entries = [];
      this.received = 0;
    }
    if (type === 'record') this.#add(data);
  }

  #add(line: string): void {
    const [, partition = 0, offset = 0, timestampMs = 0] = POSITION.exec(line)!.map(Number);
    const last = this.#lastByPartition.get(partition) ?? { offset: -1, orderMs: 0 };
    // A tail of many partitions can repeat records when it resumes.
    if (offset <= last.offset) return;
    const nowMs = Date.now();
    const isCatchingUp = nowMs - this.#connectedAtMs < CATCH_UP_MS;
    const orderMs = Math.max(last.orderMs, isCatchingUp ? Math.min(timestampMs, nowMs) : nowMs);
    this.#lastByPartition.set(partition, { offset, orderMs });
    this.#entries.push({ line, orderMs });
    this.received++;
  }

  #keepLatest(): void {
    const entries = this.#entries.sort((a, b) => a.orderMs - b.orderMs).slice(-RECORDS_KEPT);
    let characters = entries.reduce((sum, { line }) => sum + line.length, 0);
    while (characters > CHARACTERS_KEPT && entries.length > 1) characters -= entries.shift()!.line.length;
    this.#entries = entries;
  }

  #forgetPosition(): void {
    this.#lastEventId = '';
    this.#lastByPartition.clear();
  }
}
