// Follows the added and removed devices, and applies each change on the node that coordinates its client ID.
import { nextTurn } from '../../../../storage/base/event-loop.ts';
import { backOffMs, RetryTimer } from '../../../../storage/base/retry-timer.ts';
import { yieldIfDue } from '../../../../storage/base/scheduler.ts';
import { delay } from '../../../../storage/base/timeout.ts';
import { MqttError } from '../../errors.ts';
import { findQueueStart, type QueueStart } from '../commands/prepared-session.ts';
import { type ClearStatus, type Context, nextStep, runNextStep } from './device-changes.ts';

/** The writes of a round share their flushes. */
const ROUND_SIZE = 256;
const RETRY = { minMs: 20, maxMs: 5000 };
/** Shorter delays are normal, for example while a removed device's connection closes. */
const PROBLEM_AFTER_MS = 5000;
const SETTLE_METHOD = 'mqtt.devices.settled';
const SETTLE_TIMEOUT_MS = 10_000;
const SETTLE_POLL = { minMs: 5, maxMs: 200 };
const PEER_TIMEOUT_MS = 1000;

interface Failure {
  readonly message: string;
  readonly sinceMs: number;
  /** A limit on sessions may last, so no request waits for it. */
  readonly isLimit: boolean;
}

export class AddedDevices {
  readonly #context: Context;
  readonly #clearStatus: ClearStatus;
  /** These two have at most one entry per device. */
  readonly #due = new Set<string>();
  readonly #failed = new Map<string, Failure>();
  readonly #retry: RetryTimer;
  readonly #stopListening: (() => void)[] = [];
  #needsScan = true;
  #isRunning = false;
  #isClosed = false;

  constructor(context: Context, clearStatus: ClearStatus) {
    const { hub, sessions } = context;
    this.#context = context;
    this.#clearStatus = clearStatus;
    this.#retry = new RetryTimer(hub.clock, RETRY);
    if (!hub.access.enforced) return;
    this.#stopListening.push(
      hub.users.devices.onChange((names) => {
        this.#retry.reset();
        this.#enqueue(names);
      }),
    );
    const stopServing = hub.cluster.multiNode?.peers.handle(SETTLE_METHOD, (names: readonly string[]) =>
      this.#settledHere(names),
    );
    if (stopServing !== undefined) this.#stopListening.push(stopServing);
    sessions.onCoordinationChange?.(() => {
      this.#needsScan = true;
      this.#enqueue([]);
    });
    this.#enqueue([]);
  }

  get pendingCount(): number {
    return this.#due.size + this.#failed.size;
  }

  /** Why some changes have not been applied for a while. */
  get problem(): string | undefined {
    const [[name, failure] = []] = this.#failed;
    if (failure === undefined) return undefined;
    if (!failure.isLimit && this.#context.hub.clock.monotonic() - failure.sinceMs < PROBLEM_AFTER_MS)
      return undefined;
    return `${this.#failed.size}, such as ${JSON.stringify(name)}. ${failure.message}`;
  }

  /** See `MqttDeviceAdmin.settle`. */
  async settle(
    names: readonly string[],
    onLimit?: (name: string, message: string) => void,
  ): Promise<boolean> {
    const { clock, users } = this.#context.hub;
    const waiting = new Set(
      names.filter((name) => users.devices.added.has(name) || users.devices.removed.has(name)),
    );
    const endMs = clock.monotonic() + SETTLE_TIMEOUT_MS;
    for (let polls = 0; waiting.size > 0; polls++) {
      if (this.#isClosed || clock.monotonic() >= endMs) return false;
      await delay(clock, backOffMs(SETTLE_POLL, polls));
      // A coordinator that has yet to see the change reports the previous state.
      for (const [name, isAdded, limit] of await this.#askCoordinators([...waiting])) {
        if (isAdded !== users.devices.added.has(name)) continue;
        waiting.delete(name);
        if (limit) onLimit?.(name, limit);
      }
    }
    return true;
  }

  close(): void {
    this.#isClosed = true;
    this.#retry.cancel();
    for (const stop of this.#stopListening.splice(0)) stop();
  }

  async #askCoordinators(names: readonly string[]): Promise<Settled> {
    const { cluster } = this.#context.hub;
    const { multiNode } = cluster;
    if (multiNode === undefined) return this.#settledHere(names);
    const replies = cluster.nodes().map(async ({ nodeId }) => {
      const own = names.filter((name) => cluster.coordinatorOf('session', name) === nodeId);
      if (own.length === 0) return [];
      const result = await multiNode.peers.request<string[], Settled>(
        nodeId,
        SETTLE_METHOD,
        own,
        PEER_TIMEOUT_MS,
      );
      return result.failed === undefined ? result.reply : [];
    });
    return (await Promise.all(replies)).flat();
  }

  #settledHere(names: readonly string[]): Settled {
    const { hub, sessions } = this.#context;
    const { added, removed } = hub.users.devices;
    return names
      .filter((name) => (added.has(name) || removed.has(name)) && sessions.storeOf(name) !== undefined)
      .flatMap((name): Settled => {
        if (!this.#hasWork(name)) return [[name, added.has(name)]];
        const failure = this.#failed.get(name);
        return failure?.isLimit && added.has(name) ? [[name, true, failure.message]] : [];
      });
  }

  #hasWork(name: string): boolean {
    const { sessions } = this.#context;
    const store = sessions.storeOf(name);
    return store === undefined
      ? sessions.coordinates(name)
      : nextStep(this.#context, store, name) !== undefined;
  }

  #enqueue(names: Iterable<string>): void {
    for (const name of names) this.#due.add(name);
    if (!this.#isRunning) void this.#run();
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    this.#isRunning = true;
    await nextTurn();
    while (!this.#isClosed && (this.#needsScan || this.#due.size > 0)) {
      if (this.#needsScan) this.#scan();
      await this.#runRound(await this.#takeRound());
    }
    this.#isRunning = false;
    if (this.#failed.size > 0 && !this.#isClosed) this.#retry.schedule(() => this.#retryFailed());
  }

  /** A limit can last, so only one round tries it. A success makes the next retry prompt. */
  #retryFailed(): void {
    let limitedCount = 0;
    for (const [name, { isLimit }] of this.#failed)
      if (!isLimit || limitedCount++ < ROUND_SIZE) this.#due.add(name);
    this.#enqueue([]);
  }

  #scan(): void {
    const { hub, sessions } = this.#context;
    const { added, removed } = hub.users.devices;
    this.#needsScan = false;
    for (const names of [added, removed, ...sessions.stores().map(({ applied }) => applied)])
      for (const name of names.keys()) this.#due.add(name);
  }

  async #takeRound(): Promise<string[]> {
    const names = new Set<string>();
    for (const name of this.#due) {
      this.#due.delete(name);
      if (this.#hasWork(name)) names.add(name);
      else this.#failed.delete(name);
      if (names.size === ROUND_SIZE) break;
      if (this.#due.size % ROUND_SIZE === 0) await yieldIfDue('maintenance');
    }
    return [...names];
  }

  async #runRound(names: readonly string[]): Promise<void> {
    if (names.length === 0) return;
    const { hub } = this.#context;
    // The previous coordinator may have applied a change that this node has yet to see.
    const isCurrent = await hub.cluster.sync();
    if (this.#isClosed) return;
    let start: Promise<QueueStart> | undefined;
    const findStart = () => (start ??= findQueueStart(hub, names));
    const apply = async (name: string): Promise<void> => {
      if (!isCurrent) throw new Error('The metadata store is unreachable');
      await runNextStep(this.#context, name, findStart, this.#clearStatus);
      if (this.#failed.delete(name)) this.#retry.reset();
      if (this.#hasWork(name)) this.#due.add(name);
    };
    await Promise.all(
      names.map((name) => apply(name).catch((error: Error) => this.#noteFailure(name, error))),
    );
  }

  #noteFailure(name: string, error: Error): void {
    const sinceMs = this.#failed.get(name)?.sinceMs ?? this.#context.hub.clock.monotonic();
    const isLimit = error instanceof MqttError && error.code === 'sessions';
    // Moves the name to the end, so that the others get their turn.
    this.#failed.delete(name);
    this.#failed.set(name, { message: error.message, sinceMs, isLimit });
  }
}

type Settled = (readonly [name: string, isAdded: boolean, limit?: string])[];
