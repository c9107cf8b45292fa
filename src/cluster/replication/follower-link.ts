// The follower's end of the connection to one leader node. It reconnects for as long as it has streams.

import { RetryTimer } from '../../../storage/base/retry-timer.ts';
import { timers } from '../../../storage/base/timers.ts';
import type { PeerChannel } from '../peers/peer-network.ts';
import { MESSAGES_PER_FRAME_MAX, RECONNECT_BACK_OFF } from './limits.ts';
import {
  type FollowerMessage,
  type Frame,
  type LeaderMessage,
  leaderMessagesOf,
  REPLICATION_SERVICE,
} from './messages.ts';
import type { ReplicaHost } from './replica-host.ts';

export interface StreamReceiver {
  /** Returns the `open` message if the connection is new to this stream, otherwise an `ack` if one is due. */
  nextMessage(): FollowerMessage | undefined;
  receive(message: LeaderMessage, batches: Buffer): void;
  onDisconnected(): void;
}

const NO_BYTES = Buffer.alloc(0);

export class FollowerLink {
  readonly #host: ReplicaHost;
  readonly #leaderId: number;
  readonly #streams = new Map<number, StreamReceiver>();
  /** Streams that may have a message to send. A removed stream sends `close`. */
  #ready = new Set<number>();
  #channel: PeerChannel<Frame> | undefined;
  #nextStream = 0;
  #isScheduled = false;
  #isConnecting = false;
  readonly #reconnectTimer: RetryTimer;

  constructor(host: ReplicaHost, leaderId: number) {
    this.#host = host;
    this.#leaderId = leaderId;
    this.#reconnectTimer = new RetryTimer(host.clock, RECONNECT_BACK_OFF);
  }

  /** Returns the new stream's ID. */
  add(receiver: StreamReceiver, leaderBrokerEpoch: number): number {
    const stream = this.#nextStream++;
    this.#streams.set(stream, receiver);
    // A machine that lost power never closes its connections.
    if (this.#channel !== undefined && this.#channel.peer.brokerEpoch < leaderBrokerEpoch) this.disconnect();
    this.#reconnectTimer.reset();
    void this.#connect();
    this.schedule(stream);
    return stream;
  }

  remove(stream: number): void {
    this.#streams.delete(stream);
    if (this.#streams.size === 0) this.#reconnectTimer.cancel();
    this.schedule(stream);
  }

  schedule(stream: number): void {
    if (this.#channel === undefined) return;
    this.#ready.add(stream);
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    timers.setImmediate(() => this.#sendReady());
  }

  disconnect(): void {
    const channel = this.#channel;
    if (channel === undefined) return;
    this.#channel = undefined;
    this.#ready.clear();
    channel.close();
    for (const receiver of this.#streams.values()) receiver.onDisconnected();
    this.#reconnectLater();
  }

  /** Never rejects. */
  async #connect(): Promise<void> {
    if (this.#channel !== undefined || this.#isConnecting) return;
    this.#reconnectTimer.cancel();
    this.#isConnecting = true;
    const channel = await this.#host.network.connect<Frame>(this.#leaderId, REPLICATION_SERVICE);
    this.#isConnecting = false;
    if ('failed' in channel) return this.#reconnectLater();
    if (this.#streams.size === 0) return channel.close();
    this.#channel = channel;
    channel.listen(
      (frame, payload) => {
        if (this.#channel === channel) this.#receive(frame, payload);
      },
      () => {
        if (this.#channel === channel) this.disconnect();
      },
    );
    for (const stream of this.#streams.keys()) this.schedule(stream);
  }

  #reconnectLater(): void {
    if (this.#streams.size > 0) this.#reconnectTimer.schedule(() => void this.#connect());
  }

  #receive(frame: Frame, payload: Buffer): void {
    let at = 0;
    for (const message of leaderMessagesOf(frame, payload.length)) {
      const hasBatches = message.type === 'data' && message.byteLength > 0;
      const batches = hasBatches ? payload.subarray(at, at + message.byteLength) : NO_BYTES;
      at += batches.length;
      this.#streams.get(message.stream)?.receive(message, batches);
    }
    this.#reconnectTimer.reset();
  }

  #sendReady(): void {
    this.#isScheduled = false;
    const messages: FollowerMessage[] = [];
    for (const stream of this.#ready) {
      const receiver = this.#streams.get(stream);
      const message = receiver === undefined ? ({ type: 'close', stream } as const) : receiver.nextMessage();
      if (message !== undefined) messages.push(message);
    }
    this.#ready = new Set();
    while (messages.length > 0 && this.#channel !== undefined)
      this.#channel.send(messages.splice(0, MESSAGES_PER_FRAME_MAX));
  }
}
