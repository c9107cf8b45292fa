// The state of a connection before CONNACK: its deadline, its pending verification and the AUTH packet that it awaits.
import type { ConnectionSlot } from '../net/connection-slots.ts';
import type { Clock, Timer } from '../port/index.ts';
import { protocolError } from './errors.ts';
import { type AuthPacket, readAuth } from './wire/packets/auth.ts';
import { PACKET_TYPE } from './wire/packets/framing.ts';

/** Replaces the CONNECT deadline while the client waits for the hub: for a password check, its turn or its session. */
const EXTENDED_TIMEOUT_MS = 60_000;

const CLOSED = new Error('The connection has closed');

export interface HandshakeHost {
  readonly slot: ConnectionSlot | undefined;
  pollInput(): Promise<void>;
  /** @param isClientLate false if the client was waiting for the hub */
  onHandshakeTimeout(isClientLate: boolean): void;
}

export class Handshake {
  /** Whether the client has had to wait for its turn to start a session. */
  #isQueued = false;
  readonly #clock: Clock;
  readonly #host: HandshakeHost;
  #timer: Timer | undefined;
  #verification: AbortController | undefined;
  #authReceiver: { resolve(packet: AuthPacket): void; reject(error: unknown): void } | undefined;

  /** @param timeoutMs the time for CONNECT; undefined for a re-authentication, which has no deadline */
  constructor(clock: Clock, host: HandshakeHost, timeoutMs?: number) {
    this.#clock = clock;
    this.#host = host;
    if (timeoutMs !== undefined) this.#setDeadline(timeoutMs, true);
  }

  noteQueued(): void {
    this.#isQueued = true;
    this.extendDeadline();
  }

  extendDeadline(): void {
    if (this.#timer !== undefined) this.#setDeadline(EXTENDED_TIMEOUT_MS, false);
  }

  #setDeadline(delayMs: number, awaitsClient: boolean): void {
    this.#timer?.cancel();
    const timer = this.#clock.setTimer(delayMs, async () => {
      // After a stall of the hub, timers fire before the input that arrived in time is read.
      await this.#host.pollInput();
      if (this.#timer === timer) this.#host.onHandshakeTimeout(awaitsClient);
    });
    this.#timer = timer;
  }

  /** The signal aborts at {@link abort}. */
  beginVerification(): AbortSignal {
    this.#host.slot?.noteProgress();
    this.#verification = new AbortController();
    return this.#verification.signal;
  }

  get isAwaitingAuth(): boolean {
    return this.#authReceiver !== undefined;
  }

  nextAuth(): Promise<AuthPacket> {
    return new Promise((resolve, reject) => {
      this.#authReceiver = { resolve, reject };
    });
  }

  /** Settles {@link nextAuth} with the response to a challenge. */
  receiveAuth(firstByte: number, bytes: Buffer, start: number, end: number): void {
    const receiver = this.#authReceiver;
    this.#authReceiver = undefined;
    try {
      if (firstByte !== PACKET_TYPE.AUTH << 4)
        throw protocolError('Only AUTH and DISCONNECT may precede CONNACK [MQTT-3.1.2-30]');
      receiver?.resolve(readAuth(bytes, start, end));
    } catch (error) {
      receiver?.reject(error);
    }
  }

  /**
   * Whether the end of the input means that the client has given up. A client that is served at once may have closed
   * only its sending side.
   * @param nextByte the first byte after CONNECT, if any
   */
  isCancelledByEof(nextByte: number | undefined): boolean {
    if (this.#verification === undefined) return this.#isQueued && nextByte === undefined;
    return nextByte === undefined || nextByte === PACKET_TYPE.DISCONNECT << 4;
  }

  finish(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#verification = undefined;
  }

  abort(): void {
    // The default reason is an exception, whose stack trace is costly when a fleet gives up together.
    this.#verification?.abort(CLOSED);
    this.finish();
  }
}
