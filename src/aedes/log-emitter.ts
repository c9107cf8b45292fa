// Implements mqemitter on the hub's log. Messages are stored before listeners receive them, and listeners also receive
// records from other producers.
import { setImmediate } from 'node:timers';
import { inProcessPrincipal } from '../../protocols/access/principals.ts';
import type { MessagingDirectory } from '../../protocols/port/index.ts';
import { AedesStoreError } from './aedes-state.ts';
import type { Deliveries } from './deliveries.ts';
import { type FilterSyntax, FilterTree, MQTT_SYNTAX } from './filter-tree.ts';
import { toHubMessage } from './message.ts';
import type { Emission, PublishPipeline } from './publish-pipeline.ts';

export interface EmittedMessage {
  readonly topic: string;
  readonly payload?: unknown;
  readonly [field: string]: unknown;
}

export type Listener = (this: LogEmitter, message: EmittedMessage, done: () => void) => void;

export interface EmitterOptions extends Partial<FilterSyntax> {
  /** Maximum concurrent deliveries; 0 = unlimited. */
  readonly concurrency?: number;
}

export interface EmitterTarget {
  readonly messaging: MessagingDirectory;
  readonly deliveries: Deliveries;
  readonly pipeline: PublishPipeline | undefined;
  /** Whether the message is local to this broker or already in the log. */
  skipsLog(message: EmittedMessage): boolean;
  /** Marks this emitter's records, so that they are not delivered twice. */
  readonly origin: Buffer;
  /** Stops reading the log. Resolves when the publishes that have begun are stored or have failed. */
  close(): Promise<void>;
}

const PRINCIPAL = inProcessPrincipal('aedes');

type Done = (error?: Error) => void;

export class LogEmitter {
  /** The number of deliveries in progress. */
  current = 0;
  closed = false;
  readonly concurrency: number;
  readonly #target: EmitterTarget;
  readonly #listeners: FilterTree<Listener>;
  readonly #queue: (() => void)[] = [];
  readonly #pendingAppends = new Set<Promise<unknown>>();

  constructor(target: EmitterTarget, options: EmitterOptions = {}) {
    const { concurrency = 0, ...syntax } = options;
    this.#target = target;
    this.concurrency = concurrency;
    this.#listeners = new FilterTree({ ...MQTT_SYNTAX, ...syntax });
  }

  /** The number of messages delayed by the concurrency limit. */
  get length(): number {
    return this.#queue.length;
  }

  on(topic: string, listener: Listener, done?: () => void): this {
    this.#listeners.add(topic, listener);
    if (done !== undefined) setImmediate(done);
    return this;
  }

  removeListener(topic: string, listener: Listener, done?: () => void): this {
    this.#listeners.remove(topic, (candidate) => candidate === listener);
    if (done !== undefined) setImmediate(done);
    return this;
  }

  removeAllListeners(topic: string, done?: () => void): this {
    this.#listeners.remove(topic, undefined);
    if (done !== undefined) setImmediate(done);
    return this;
  }

  /**
   * Calls `done` when the message is stored and all listeners have finished, or with the storage error. If a listener
   * throws, the others still run and `done` receives the first error.
   */
  emit(message: EmittedMessage, done: Done = () => undefined): this {
    if (this.#target.pipeline?.emit(message, this.#createEmission(message, done))) return this;
    if (this.closed) {
      done(new AedesStoreError('closed', 'mqemitter is closed'));
    } else if (this.#target.skipsLog(message)) {
      this.#schedule(message, done);
    } else {
      const appending = this.#append(message);
      this.#pendingAppends.add(appending);
      void appending.then((error) => {
        this.#pendingAppends.delete(appending);
        if (error === undefined) this.#schedule(message, done);
        else done(error);
      });
    }
    return this;
  }

  /** Calls `done` when all emitted messages are stored. */
  close(done: () => void = () => undefined): this {
    this.closed = true;
    void Promise.all([...this.#pendingAppends, this.#target.close()]).then(() => setImmediate(done));
    return this;
  }

  #createEmission(message: EmittedMessage, done: Done): Emission {
    return {
      append: async () => {
        const error = this.#target.skipsLog(message) ? undefined : await this.#append(message);
        if (error !== undefined) throw error;
      },
      deliver: (origin, onStart) => this.#schedule({ ...message, ...origin }, done, onStart),
      fail: (error) => done(asError(error)),
    };
  }

  /** Resolves when the message is stored, or with the error. Never rejects. */
  async #append(message: EmittedMessage): Promise<Error | undefined> {
    const { messaging, origin } = this.#target;
    try {
      const published = await messaging.publisher.publish(PRINCIPAL, { ...toHubMessage(message), origin });
      if (published.refused === undefined) return undefined;
      return new AedesStoreError(published.refused, published.message);
    } catch (error) {
      // The payload could not be serialized as JSON.
      return asError(error);
    }
  }

  #schedule(message: EmittedMessage, done: Done, onStart?: () => void): void {
    const start = (): void => {
      onStart?.();
      this.#deliver(message, done);
    };
    if (this.concurrency > 0 && this.current >= this.concurrency) this.#queue.push(start);
    else start();
  }

  #deliver(emitted: EmittedMessage, done: Done): void {
    const { deliveries } = this.#target;
    const listeners = this.#listeners.match(emitted.topic);
    const message = deliveries.begin(emitted);
    let pendingListeners = listeners.length;
    let firstError: Error | undefined;
    let isFinished = false;
    this.current++;
    const finish = (): void => {
      isFinished = true;
      this.current--;
      deliveries.end(message);
      try {
        done(firstError);
      } finally {
        this.#queue.shift()?.();
      }
    };
    if (pendingListeners === 0) finish();
    for (const listener of listeners) {
      let isDone = false;
      const onListenerDone = (): void => {
        if (isDone) return;
        isDone = true;
        if (--pendingListeners === 0) finish();
      };
      try {
        listener.call(this, message, onListenerDone);
      } catch (error) {
        // `done` has already run, so an error from it or from the last listener can only be rethrown.
        if (isFinished) throw error;
        firstError ??= asError(error);
        onListenerDone();
      }
    }
  }
}

function asError(error: unknown): Error {
  return error instanceof Error ? error : new Error(String(error));
}
