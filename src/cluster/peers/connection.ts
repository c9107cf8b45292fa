// A framed connection to another node. It becomes a PeerChannel once the handshake has set `peer`.
import type { Logger, PeerIdentity } from '../../../protocols/port/index.ts';
import { levelOf } from '../../../storage/base/assert.ts';
import { byteLengthOf, CHANNEL_LIMITS, FrameCodec, type FrameLimits, HANDSHAKE_LIMITS } from './frames.ts';
import type { PeerChannel } from './peer-network.ts';
import type { PeerSocket } from './transport.ts';

/** Senders limit what they have in flight, so a backlog beyond these limits closes the connection. */
const UNSENT_FRAMES_MAX = 250_000;
const UNSENT_BYTES_MAX = 2 * CHANNEL_LIMITS.payloadBytesMax;
const BYTES_BEFORE_LISTEN_MAX = 64 * 1024 ** 2;

interface Receiver<Message> {
  readonly limits: FrameLimits;
  onMessage(message: Message, payload: Buffer): void;
}

export class PeerConnection<Message = unknown> implements PeerChannel<Message> {
  peer: PeerIdentity = { nodeId: -1, brokerEpoch: -1 };
  readonly closed: Promise<void>;
  readonly #socket: PeerSocket;
  readonly #log: Logger;
  readonly #codec = new FrameCodec();
  /** The completion callback of each unsent frame. Replaced when empty; see "Garbage collection" in ../README.md. */
  #unsent = new Set<() => void>();
  #unsentBytes = 0;
  #receiver: Receiver<Message> | undefined;
  #isClosed = false;
  #resolveClosed = (): void => {};

  constructor(socket: PeerSocket, log: Logger) {
    this.#socket = socket;
    this.#log = log;
    this.closed = new Promise((resolve) => {
      this.#resolveClosed = resolve;
    });
    socket.listen(
      (chunk) => this.#onData(chunk),
      () => this.close(),
    );
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get unsentBytes(): number {
    return this.#unsentBytes;
  }

  /** Resolves to the first message, or to undefined if the connection closes first. Later messages wait for `listen`. */
  receiveHandshake(): Promise<unknown> {
    return new Promise((resolve) => {
      void this.closed.then(resolve);
      this.#receive(HANDSHAKE_LIMITS, (message) => {
        this.#receiver = undefined;
        resolve(message);
      });
    });
  }

  listen(onMessage: (message: Message, payload: Buffer) => void, onClose: () => void): void {
    void this.closed.then(onClose);
    this.#receive(CHANNEL_LIMITS, onMessage);
  }

  send(message: Message, payload?: readonly Buffer[], onSent?: () => void): void {
    if (this.#unsent.size >= UNSENT_FRAMES_MAX || this.#unsentBytes > UNSENT_BYTES_MAX)
      this.#fail(new Error('the node does not read what is sent to it'));
    if (this.#isClosed) {
      void this.closed.then(onSent);
      return;
    }
    const chunks = this.#codec.encode(message, payload);
    const bytes = byteLengthOf(chunks);
    const complete = () => {
      if (!this.#unsent.delete(complete)) return;
      if (this.#unsent.size === 0) this.#unsent = new Set();
      this.#unsentBytes -= bytes;
      onSent?.();
    };
    this.#unsent.add(complete);
    this.#unsentBytes += bytes;
    this.#socket.write(chunks, complete);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#socket.close();
    for (const complete of this.#unsent) queueMicrotask(complete);
    this.#resolveClosed();
  }

  #receive(limits: FrameLimits, onMessage: Receiver<Message>['onMessage']): void {
    this.#receiver = { limits, onMessage };
    queueMicrotask(() => this.#deliver());
  }

  #onData(chunk: Buffer): void {
    this.#codec.push(chunk);
    if (this.#receiver !== undefined) this.#deliver();
    else if (this.#codec.bufferedBytes > BYTES_BEFORE_LISTEN_MAX)
      this.#fail(new Error('too much data arrived before the channel was ready'));
  }

  #deliver(): void {
    try {
      while (this.#receiver !== undefined && !this.#isClosed) {
        const frame = this.#codec.next(this.#receiver.limits);
        if (frame === undefined) return;
        // Each service checks the shape of its own messages.
        this.#receiver.onMessage(frame.message as Message, frame.payload);
      }
    } catch (error) {
      this.#fail(error);
    }
  }

  #fail(error: unknown): void {
    if (this.#isClosed) return;
    this.#log[levelOf(error)]('peer-connection-failed', {
      node: this.peer.nodeId,
      address: this.#socket.remoteAddress,
      reason: String(error),
      error,
    });
    this.close();
  }
}
