// Runs the handlers of requests from other nodes and from this one.

import type { Logger, PeerIdentity, PeerResult } from '../../../protocols/port/index.ts';
import type { ArrivalClock } from '../../../storage/index.ts';
import type { PeerChannel } from './peer-network.ts';

export const REQUEST_SERVICE = 'requests';
const RUNNING_MAX = 100_000;

/** `stamp` is the sender's arrival clock. */
export type RequestMessage = readonly [
  id: number,
  method: string,
  request: unknown,
  stamp?: number | undefined,
];
export type ReplyMessage = readonly [id: number, result: PeerResult<unknown>, stamp?: number | undefined];
export type RequestHandler = (request: unknown, from: PeerIdentity) => unknown;

export class RequestServer {
  readonly #handlers = new Map<string, RequestHandler>();
  readonly #log: Logger;
  readonly #arrivals: ArrivalClock | undefined;
  #running = 0;

  constructor(log: Logger, arrivals?: ArrivalClock) {
    this.#arrivals = arrivals;
    this.#log = log;
  }

  handle(method: string, handler: RequestHandler): () => void {
    this.#handlers.set(method, handler);
    return () => {
      if (this.#handlers.get(method) === handler) this.#handlers.delete(method);
    };
  }

  serve(channel: PeerChannel<unknown>): void {
    const onRequest = (message: unknown) => {
      const [id, method, request, stamp]: unknown[] = Array.isArray(message) ? message : [];
      if (typeof id !== 'number' || typeof method !== 'string') throw new Error('malformed request');
      this.#arrivals?.observe(stamp);
      const reply = (result: PeerResult<unknown>) =>
        channel.send([id, result, this.#arrivals?.next()] satisfies ReplyMessage);
      this.run(method, request, channel.peer)
        .then(reply)
        .catch((error) => reply(this.#failure(method, channel.peer, error)));
    };
    channel.listen(onRequest, () => {});
  }

  async run(method: string, request: unknown, from: PeerIdentity): Promise<PeerResult<unknown>> {
    const handler = this.#handlers.get(method);
    if (handler === undefined) return { failed: 'unknown-method', message: `no handler for "${method}"` };
    if (this.#running >= RUNNING_MAX) return { failed: 'busy', message: 'too many requests are running' };
    this.#running++;
    try {
      return { reply: await handler(request, from) };
    } catch (error) {
      return this.#failure(method, from, error);
    } finally {
      this.#running--;
    }
  }

  #failure(method: string, from: PeerIdentity, error: unknown): PeerResult<never> {
    this.#log.error('peer-request-failed', { method, node: from.nodeId, error });
    return { failed: 'handler', message: error instanceof Error ? error.message : String(error) };
  }
}
