// One I/O thread as the main thread sees it, from its start to its exit.

import type { Worker } from 'node:worker_threads';
import { noteMissing } from '../../../storage/base/node-internals.ts';
import { startWorker } from '../../../storage/base/start-worker.ts';
import { timers } from '../../../storage/base/timers.ts';
import type { AcceptHandler, BindOptions, BoundPort } from '../socket-source.ts';
import type { SessionFinder, TlsHandshaker } from '../tls-handshaker.ts';
import { type Batch, type BatchHandler, BatchWriter, readBatch } from './batch.ts';
import { type Command, errorFrom, type IoEvent, type ServerEvent } from './messages.ts';
import { type SocketOrigin, ThreadSocket } from './thread-socket.ts';

/** The thread's garbage is short-lived, and a larger young generation would only hold more dead read buffers. */
const YOUNG_GENERATION_MB = 6;

interface Server extends SocketOrigin {
  readonly handler: AcceptHandler<ThreadSocket>;
  isClosing: boolean;
  readonly findSession: SessionFinder;
  onBound(port: number): void;
  /** Settles the pending `bind` or `close`. */
  onGone(error?: Error): void;
}

export class IoThread {
  readonly #worker: Worker;
  readonly #commands: BatchWriter<Command>;
  readonly #servers = new Map<number, Server>();
  readonly #sockets = new Map<number, ThreadSocket>();
  readonly #queuedBatches = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  #handledBatches = 0;
  #lastServer = 0;
  #isRunning = true;

  /** @param onFailed called if the thread exits while it has listening sockets, after its connections are closed */
  constructor(onFailed: (error: Error, connections: number) => void) {
    const worker = startWorker('protocols/net/threads/io.worker', {
      workerData: this.#queuedBatches,
      resourceLimits: { maxYoungGenerationSizeMb: YOUNG_GENERATION_MB },
    });
    this.#worker = worker;
    this.#commands = new BatchWriter(
      (batch, transfer) => worker.postMessage(batch, transfer),
      process.nextTick,
    );
    let failure: Error | undefined;
    worker.on('message', (batch: Batch<IoEvent>) => this.#receive(batch));
    worker.on('error', (error) => {
      failure = error as Error;
    });
    worker.on('exit', (code) => {
      const error = this.#isRunning
        ? (failure ?? new Error(`the I/O thread exited with code ${code}`))
        : undefined;
      const connections = this.#sockets.size;
      this.#isRunning = false;
      for (const socket of this.#sockets.values()) socket.onClosed(error);
      for (const server of this.#servers.values()) server.onGone(error);
      this.#sockets.clear();
      this.#servers.clear();
      if (error !== undefined) onFailed(error, connections);
    });
  }

  /** False once the thread has failed, or its last listening socket and that socket's connections have closed. */
  get isRunning(): boolean {
    return this.#isRunning;
  }

  bind(options: BindOptions, handler: AcceptHandler<ThreadSocket>): Promise<BoundPort> {
    const server = ++this.#lastServer;
    const commands = this.#commands;
    let current: TlsHandshaker | undefined;
    return new Promise((resolve, reject) => {
      this.#servers.set(server, {
        commands,
        handler,
        allowHalfOpen: options.socketOptions.allowHalfOpen ?? false,
        isClosing: false,
        useTls: (handshaker) => {
          if (handshaker !== current)
            commands.send({ type: 'tls-settings', server, settings: handshaker.settings });
          current = handshaker;
        },
        findSession: (id, onResult) => current!.findSession(id, onResult),
        onBound: (port) => resolve({ port, close: () => this.#unbind(server) }),
        onGone: reject,
      });
      commands.send({ type: 'bind', server, options });
    });
  }

  async #unbind(number: number): Promise<void> {
    const server = this.#servers.get(number);
    if (server === undefined) return;
    server.isClosing = true;
    this.#commands.send({ type: 'unbind', server: number });
    await new Promise((resolve) => {
      server.onGone = resolve;
    });
  }

  #receive(batch: Batch<IoEvent>): void {
    // Batches count as queued until the end of the iteration, so that input cannot starve timers and flushes.
    if (this.#handledBatches++ === 0) timers.setImmediate(this.#releaseBatches);
    readBatch(batch, this.#events);
  }

  readonly #releaseBatches = (): void => {
    Atomics.sub(this.#queuedBatches, 0, this.#handledBatches);
    Atomics.notify(this.#queuedBatches, 0);
    this.#handledBatches = 0;
  };

  readonly #events: BatchHandler<IoEvent> = {
    onBytes: (id, bytes) => this.#sockets.get(id)?.onBytes(bytes),
    onMessage: (event) => {
      if (event.type === 'internal-missing') return noteMissing(event.field);
      if ('server' in event) return this.#onServerEvent(event);
      const socket = this.#sockets.get(event.id);
      if (event.type === 'closed') this.#sockets.delete(event.id);
      socket?.onEvent(event);
    },
  };

  #onServerEvent(event: ServerEvent): void {
    const server = this.#servers.get(event.server)!;
    switch (event.type) {
      case 'bound':
        server.onBound(event.port);
        break;
      case 'accepted': {
        const socket = new ThreadSocket(event.id, event.endpoints, server);
        this.#sockets.set(event.id, socket);
        if (server.isClosing) socket.destroy();
        else server.handler.onSocket(socket);
        socket.watchIfWaiting();
        break;
      }
      case 'find-session':
        server.findSession(event.sessionId, (data) =>
          this.#commands.send({ type: 'session-found', server: event.server, data }),
        );
        break;
      case 'accept-failed':
        server.handler.onError(errorFrom(event.error));
        break;
      case 'bind-failed':
        void this.#remove(event.server).then(() => server.onGone(errorFrom(event.error)));
        break;
      case 'unbound':
        void this.#remove(event.server).then(() => server.onGone());
    }
  }

  async #remove(server: number): Promise<void> {
    this.#servers.delete(server);
    if (this.#servers.size > 0) return;
    this.#isRunning = false;
    await this.#worker.terminate();
  }
}
