// The deadlines of one remote connection. They measure lack of progress, and tell a slow link from a broker that
// ignores a request.
//
// An acknowledgement can wait behind a long upload or download. When one is overdue, a PINGREQ follows the same path.
// Until PINGRESP arrives, the link is the cause, and any received byte is progress. Afterwards the broker has the request.
import type { Clock, Timer } from '../../port/index.ts';
import { RemoteError } from './remote-errors.ts';

/** Socket buffers hide the progress of an upload, so it gets the time that it needs at 8 kbit/s. */
const UPLOAD_MS_PER_BYTE = 1;
/** The link may be slower, so each cut of an upload doubles its time, down to 125 bit/s. */
const UPLOAD_DOUBLINGS_MAX = 6;
/** Allows for QoS 0 messages, which cause no response, ahead of the largest packet. */
const BUFFERED_BYTES = 256 * 1024;

interface LinkWatchOptions {
  readonly clock: Clock;
  readonly ackTimeoutMs: number;
  readonly uploadCuts: number;
  sendPing(): void;
  fail(error: RemoteError): void;
}

interface Ping {
  /** The bytes written up to the end of this packet. */
  readonly endByte: number;
  readonly onResponse: (() => void) | undefined;
  timer?: Timer;
}

interface Request {
  readonly endByte: number;
  readonly response: 'PUBACK' | 'PUBREC' | 'PUBCOMP' | 'SUBACK';
}

export class LinkWatch {
  readonly #options: LinkWatchOptions;
  /** Unanswered requests by a key of the caller's choice, oldest first. */
  readonly #requests = new Map<number, Request>();
  readonly #pings: Ping[] = [];
  #writtenBytes = 0;
  /** The bytes that the broker is known to have read. */
  #confirmedBytes = 0;
  #packetBytesMax = 0;
  #receivedAtMs = Number.NEGATIVE_INFINITY;
  /** Only the oldest request has a deadline, so a long queue on a slow link does not miss it. */
  #oldest: Request | undefined;
  #requestTimer: Timer | undefined;
  #keepAliveTimer: Timer | undefined;
  #isClosed = false;

  constructor(options: LinkWatchOptions) {
    this.#options = options;
  }

  keepAlive(intervalMs: number): void {
    this.#keepAliveTimer = this.#after(intervalMs, () => {
      this.#ping(intervalMs, 'Keep alive timeout');
      this.keepAlive(intervalMs);
    });
  }

  onWritten(packetBytes: number): void {
    this.#writtenBytes += packetBytes;
    this.#packetBytesMax = Math.max(this.#packetBytesMax, packetBytes);
  }

  onReceived(): void {
    this.#receivedAtMs = this.#options.clock.monotonic();
  }

  /** Call it directly after writing the request. */
  expect(key: number, response: Request['response']): void {
    this.#requests.set(key, { endByte: this.#writtenBytes, response });
    if (this.#oldest === undefined) this.#watchOldest();
  }

  onResponse(key: number): void {
    const request = this.#requests.get(key);
    if (request === undefined) return;
    this.#requests.delete(key);
    this.#confirmedBytes = Math.max(this.#confirmedBytes, request.endByte);
    if (request === this.#oldest) this.#watchOldest();
  }

  onPingResponse(): void {
    const ping = this.#pings.shift();
    if (ping === undefined) return;
    ping.timer?.cancel();
    ping.onResponse?.();
    this.#confirmedBytes = Math.max(this.#confirmedBytes, ping.endByte);
  }

  close(): void {
    this.#isClosed = true;
    this.#requestTimer?.cancel();
    this.#keepAliveTimer?.cancel();
    for (const { timer } of this.#pings) timer?.cancel();
  }

  #after(delayMs: number, callback: () => void): Timer {
    return this.#isClosed ? { cancel() {} } : this.#options.clock.setTimer(Math.ceil(delayMs), callback);
  }

  #watchOldest(): void {
    const { clock, ackTimeoutMs, fail } = this.#options;
    this.#requestTimer?.cancel();
    const request = this.#requests.values().next().value;
    this.#oldest = request;
    if (request === undefined) return;
    const limit = `within ack_timeout (${ackTimeoutMs} ms)`;
    const pingAfter = (delayMs: number, ifUnanswered: (roundTripMs: number) => void) => {
      this.#requestTimer = this.#after(delayMs, () => {
        const sentAtMs = clock.monotonic();
        this.#ping(ackTimeoutMs, `No data ${limit}`, () => {
          if (request === this.#oldest) ifUnanswered(clock.monotonic() - sentAtMs);
        });
      });
    };
    // The request may have arrived just ahead of the first ping, and its response may wait for a flush.
    pingAfter(ackTimeoutMs, (roundTripMs) =>
      pingAfter(Math.min(ackTimeoutMs, roundTripMs + this.#uploadMs(request.endByte)), () =>
        // MQTT allows a resend only on a new connection [MQTT-4.4.0-1].
        fail(new RemoteError(`No ${request.response} ${limit}`, 'ignored')),
      ),
    );
  }

  #ping(timeoutMs: number, failure: string, onResponse?: () => void): void {
    const { clock, sendPing, fail } = this.#options;
    const sentAtMs = clock.monotonic();
    sendPing();
    const ping: Ping = { endByte: this.#writtenBytes, onResponse };
    this.#pings.push(ping);
    const check = () => {
      const silentMs = clock.monotonic() - Math.max(sentAtMs, this.#receivedAtMs);
      const leftMs = timeoutMs + this.#uploadMs(ping.endByte) - silentMs;
      if (leftMs > 0) ping.timer = this.#after(Math.min(leftMs, timeoutMs), check);
      else fail(new RemoteError(failure, 'stalled'));
    };
    check();
  }

  #uploadMs(endByte: number): number {
    const bytes = Math.min(endByte - this.#confirmedBytes, this.#packetBytesMax + BUFFERED_BYTES);
    return (
      Math.max(0, bytes) * UPLOAD_MS_PER_BYTE * 2 ** Math.min(this.#options.uploadCuts, UPLOAD_DOUBLINGS_MAX)
    );
  }
}
