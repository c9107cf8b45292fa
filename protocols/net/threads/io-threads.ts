// Assigns listeners to I/O threads, and replaces a thread that fails. A thread runs only while it has a listener.
import type { Clock, Logger, Timer } from '../../port/index.ts';
import { bindShared, HAS_REUSE_PORT } from '../shared-port.ts';
import type { AcceptHandler, BindOptions, BoundPort, ProxyResult, SocketSource } from '../socket-source.ts';
import type { HandshakeHandler, TlsHandshaker } from '../tls-handshaker.ts';
import type { UpgradeHandler, WebSocketSettings } from '../websocket/upgrade.ts';
import { IoThread } from './io-thread.ts';
import type { ThreadSocket } from './thread-socket.ts';

const REBIND_RETRY_MS = 1000;

/** The place of one thread and of its replacements. */
interface Slot {
  thread: IoThread | undefined;
  readonly bindings: Set<Binding>;
}

/** A listener's socket on one thread. */
interface Binding {
  options: BindOptions;
  readonly handler: AcceptHandler<ThreadSocket>;
  bound: Promise<BoundPort>;
  /** False while `bound` is pending or rejected. */
  isBound: boolean;
  retry?: Timer;
}

export class IoThreads implements SocketSource<ThreadSocket> {
  /** Threads that exited unexpectedly. */
  failures = 0;
  readonly isTlsOnly: boolean;
  readonly #slots: readonly Slot[];
  readonly #clock: Clock;
  readonly #log: Logger;

  constructor(count: number, clock: Clock, log: Logger, { isTlsOnly = false } = {}) {
    this.isTlsOnly = isTlsOnly;
    this.#slots = Array.from({ length: count }, () => ({ thread: undefined, bindings: new Set() }));
    this.#clock = clock;
    this.#log = log;
  }

  get runningCount(): number {
    return this.#slots.filter(({ thread }) => thread?.isRunning).length;
  }

  async bind(options: BindOptions, handler: AcceptHandler<ThreadSocket>): Promise<BoundPort> {
    if (this.#slots.length === 1 || options.keepsOrder || !HAS_REUSE_PORT) {
      const leastUsed = this.#slots.reduce((a, b) => (b.bindings.size < a.bindings.size ? b : a));
      return this.#bindOn(leastUsed, options, handler);
    }
    const binds = this.#slots.map((slot) => this.#bindOn.bind(this, slot));
    return bindShared(binds, options, handler);
  }

  readProxyHeader(socket: ThreadSocket, onResult: (result: ProxyResult) => void): void {
    socket.readProxyHeader(onResult);
  }

  startTls(socket: ThreadSocket, handshaker: TlsHandshaker, handler: HandshakeHandler<ThreadSocket>): void {
    socket.startTls(handshaker, handler);
  }

  startWebSocket(
    socket: ThreadSocket,
    settings: WebSocketSettings,
    handler: UpgradeHandler<ThreadSocket>,
  ): void {
    socket.startWebSocket(settings, handler);
  }

  descriptorOf(socket: ThreadSocket): number | undefined {
    return socket.threadDescriptor;
  }

  reset(socket: ThreadSocket): void {
    socket.reset();
  }

  async #bindOn(slot: Slot, options: BindOptions, handler: AcceptHandler<ThreadSocket>): Promise<BoundPort> {
    const binding: Binding = {
      options,
      handler,
      bound: this.#bindThread(slot, options, handler),
      isBound: false,
    };
    slot.bindings.add(binding);
    const { port } = await binding.bound.catch((error: unknown) => {
      slot.bindings.delete(binding);
      throw error;
    });
    binding.options = { ...options, port, claimsPort: false };
    binding.isBound = true;
    const close = async (): Promise<void> => {
      slot.bindings.delete(binding);
      binding.retry?.cancel();
      await (await binding.bound.catch(() => undefined))?.close();
    };
    return { port, close };
  }

  /** Async, so that a failure to create the thread is a rejection. */
  async #bindThread(
    slot: Slot,
    options: BindOptions,
    handler: AcceptHandler<ThreadSocket>,
  ): Promise<BoundPort> {
    if (!slot.thread?.isRunning)
      slot.thread = new IoThread((error, connections) => {
        this.failures++;
        this.#log.error('io-thread-failed', { connections, error });
        for (const binding of slot.bindings) if (binding.isBound) void this.#rebind(slot, binding);
      });
    return slot.thread.bind(options, handler);
  }

  async #rebind(slot: Slot, binding: Binding): Promise<void> {
    binding.isBound = false;
    binding.bound = this.#bindThread(slot, binding.options, binding.handler);
    try {
      await binding.bound;
      binding.isBound = true;
    } catch (error) {
      if (!slot.bindings.has(binding)) return;
      binding.handler.onError(error as Error);
      binding.retry = this.#clock.setTimer(REBIND_RETRY_MS, () => void this.#rebind(slot, binding));
    }
  }
}
