// Sends requests to one node, over a connection that is opened on demand.

import type { Clock, PeerResult, Timer } from '../../../protocols/port/index.ts';
import type { ArrivalClock } from '../../../storage/index.ts';
import type { PeerConnection } from './connection.ts';
import type { ConnectFailure } from './peer-network.ts';
import type { ReplyMessage, RequestMessage } from './request-server.ts';

const PENDING_MAX = 20_000;
const UNSENT_BYTES_MAX = 64 * 1024 ** 2;
const PROBE_TIMEOUT_MS = 2000;
/** No handler serves this method, so a working connection answers at once. */
const PROBE: RequestMessage = [0, '', null];

interface PendingRequest {
  /** Set only if the request had to wait for a connection. */
  readonly message: RequestMessage | undefined;
  readonly timer: Timer;
  resolve(result: PeerResult<unknown>): void;
}

type Connect = () => Promise<PeerConnection | ConnectFailure>;

export class RequestClient {
  readonly #connect: Connect;
  readonly #clock: Clock;
  readonly #arrivals: ArrivalClock | undefined;
  /** Replaced when empty; see "Garbage collection" in ../README.md. */
  #pending = new Map<number, PendingRequest>();
  #connection: PeerConnection | undefined;
  #isConnecting = false;
  #probeTimer: Timer | undefined;
  #lastId = 0;

  constructor(connect: Connect, clock: Clock, arrivals?: ArrivalClock) {
    this.#arrivals = arrivals;
    this.#connect = connect;
    this.#clock = clock;
  }

  request(method: string, request: unknown, timeoutMs: number): Promise<PeerResult<unknown>> {
    if (this.#pending.size >= PENDING_MAX || (this.#connection?.unsentBytes ?? 0) > UNSENT_BYTES_MAX)
      return Promise.resolve({ failed: 'busy', message: 'too many requests to the node are pending' });
    return new Promise((resolve) => {
      const id = ++this.#lastId;
      const message = [id, method, request, this.#arrivals?.next()] as const;
      const timer = this.#startTimeout(id, method, timeoutMs);
      this.#pending.set(id, {
        message: this.#connection === undefined ? message : undefined,
        timer,
        resolve,
      });
      if (this.#connection !== undefined) this.#send(message);
      else if (!this.#isConnecting) void this.#open();
    });
  }

  /** A separate method, so that the timer's closure does not keep the request's bytes alive. */
  #startTimeout(id: number, method: string, timeoutMs: number): Timer {
    return this.#clock.setTimer(timeoutMs, () => {
      this.#finish(id, { failed: 'timeout', message: `no reply to "${method}" within ${timeoutMs} ms` });
      this.#probe();
    });
  }

  async #open(): Promise<void> {
    this.#isConnecting = true;
    const connection = await this.#connect();
    this.#isConnecting = false;
    if ('failed' in connection) return this.#onDisconnected(connection.message);
    this.#connection = connection;
    connection.listen(
      (message) => this.#onReply(message),
      () => this.#onDisconnected('the connection to the node closed'),
    );
    for (const { message } of this.#pending.values()) if (message !== undefined) this.#send(message);
  }

  #send(message: RequestMessage): void {
    try {
      this.#connection?.send(message);
    } catch (error) {
      this.#finish(message[0], { failed: 'handler', message: `cannot encode the request: ${error}` });
    }
  }

  #onReply(message: unknown): void {
    if (!isReply(message)) throw new Error('malformed reply');
    this.#cancelProbe();
    const [id, result, stamp] = message;
    this.#arrivals?.observe(stamp);
    this.#finish(id, result);
  }

  #onDisconnected(reason: string): void {
    this.#connection = undefined;
    this.#cancelProbe();
    for (const id of this.#pending.keys()) this.#finish(id, { failed: 'unreachable', message: reason });
  }

  #finish(id: number, result: PeerResult<unknown>): void {
    const pending = this.#pending.get(id);
    this.#pending.delete(id);
    if (this.#pending.size === 0) this.#pending = new Map();
    pending?.timer.cancel();
    pending?.resolve(result);
  }

  /** Distinguishes a slow handler from a dead connection, which TCP can take minutes to detect. */
  #probe(): void {
    const connection = this.#connection;
    if (connection === undefined || this.#probeTimer !== undefined) return;
    this.#probeTimer = this.#clock.setTimer(PROBE_TIMEOUT_MS, () => connection.close());
    connection.send(PROBE);
  }

  #cancelProbe(): void {
    this.#probeTimer?.cancel();
    this.#probeTimer = undefined;
  }
}

function isReply(message: unknown): message is ReplyMessage {
  const [id, result]: unknown[] = Array.isArray(message) ? message : [];
  return (
    typeof id === 'number' &&
    typeof result === 'object' &&
    result !== null &&
    ('reply' in result || 'failed' in result)
  );
}
