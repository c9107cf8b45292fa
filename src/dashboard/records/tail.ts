// Follows a topic's event stream with bounded memory. Only the records that get displayed are parsed.
import { ApiError, request, splitBody } from '../api/client.ts';
import type { LogRecord } from '../api/types.ts';
import { withQuery } from '../state/route.ts';

const RECORDS_KEPT = 50;
const RECONNECT_MS = 1000;
const EVENT = /^(?:id: ([^\n]*)\n)?event: (\w+)\ndata: /;

export class Tail {
  received = 0;
  /** Records above the hub's rate limit for tails. */
  dropped = 0;
  isConnected = false;
  error: Error | undefined;
  readonly #url: string;
  #lastEventId = '';
  /** The start offset if there is no event to resume after. The default is the end. */
  #from: number | undefined;
  #lines: string[] = [];

  constructor(url: string) {
    this.#url = url;
  }

  /** Newest first. */
  records(): LogRecord[] {
    return this.#lines.map((line) => JSON.parse(line)).reverse();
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
        this.error = undefined;
        for await (const events of splitBody(response, '\n\n')) {
          for (const event of events) this.#handle(event);
          this.#lines = this.#lines.slice(-RECORDS_KEPT);
        }
      } catch (error) {
        if (error instanceof ApiError && error.status !== 0) this.error = error;
        // The offsets of a deleted topic do not apply to a new one with the same name.
        if (error instanceof ApiError && [400, 404].includes(error.status)) this.#lastEventId = '';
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
    if (type === 'error') this.error = new Error(JSON.parse(data).message);
    if (type === 'end' && JSON.parse(data).reason === 'the topic was deleted') {
      // A producer can recreate the topic before the next request, which then does not fail.
      this.#lastEventId = '';
      this.#from = 0;
      this.#lines = [];
    }
    if (type !== 'record') return;
    this.received++;
    this.#lines.push(data);
  }
}
