// Appends the due messages of one target partition, exactly once and in each owner's order. Each round commits an intent, appends
// the messages with their IDs, and then deletes the messages and the intent in one batch. If a round is interrupted, a
// scan of the target from the intent's offset decides which messages remain.

import type {
  AppendRejected,
  DelayRefusal,
  DelayTarget,
  Partition,
  Published,
  Timer,
  ValueVerdict,
} from '../../../protocols/port/index.ts';
import { backOffMs } from '../../../storage/base/retry-timer.ts';
import { delay } from '../../../storage/base/timeout.ts';
import type { Entry } from './due-index.ts';
import { FairIndex } from './fair-index.ts';
import { findDelivered } from './find-delivered.ts';
import type { LoadedMessage } from './message-reader.ts';
import { LANE_WAIT_MS, type OrderedAppend, type Participant } from './ordered-append.ts';
import { formatId, type Intent, intentKey, laneName, parseId } from './records.ts';
import { type Term, tombstoneOf } from './term.ts';

/** The scheduler uses the same limits, so a lane's part of an ordered append fits in one round. */
export const ROUND_COUNT_MAX = 1000;
export const ROUND_BYTES_MAX = 512 * 1024;
const BACK_OFF = { minMs: 50, maxMs: 1000 };
const TOPIC_DELETED: DelayRefusal = {
  refused: 'invalid',
  message: 'The topic was deleted during the append.',
};

export type Address = Pick<Intent, 'topicId' | 'partition'>;
type Drop = readonly [LoadedMessage, DelayRefusal];
type Verdicts = ReadonlyMap<LoadedMessage, ValueVerdict>;

/** The result of an intent's appends, and when it became known. */
interface Outcome {
  readonly delivered: readonly LoadedMessage[];
  readonly drops: readonly Drop[];
  readonly atMs: number;
}

const NO_OUTCOME: Outcome = { delivered: [], drops: [], atMs: 0 };

interface LaneEvents {
  /** The message no longer belongs to this partition. */
  onMoved(entry: Entry): void;
  /** `isBusy` has become false. */
  onFree(): void;
  onIdle(): void;
}

export class Lane implements Participant {
  /** Why the last round failed. */
  error: string | undefined;
  isStoring = false;
  readonly #term: Term;
  readonly #address: Address;
  readonly #events: LaneEvents;
  readonly #queue = new FairIndex();
  /** The intent whose outcome is not yet stored, and its messages, which are held. */
  #open: { readonly intent: Intent; readonly entries: readonly Entry[] } | undefined;
  #round: Promise<void> | undefined;
  /** The ordered append that waits for the queued messages, and the one that waits for the current round. */
  #nextOrder: OrderedAppend | undefined;
  #order: OrderedAppend | undefined;
  #isLate = false;
  /** Set while an append is pending and not yet late. */
  #appendTimer: Timer | undefined;
  #isRunning = false;
  #isDraining = false;

  constructor(term: Term, { topicId, partition }: Address, events: LaneEvents) {
    this.#term = term;
    this.#address = { topicId, partition };
    this.#events = events;
  }

  /** Whether other lanes may wait for this one's next messages. */
  get isPrompt(): boolean {
    return this.error === undefined && !this.#isLate && this.#queue.size === 0;
  }

  /** Whether an ordered append would have to wait for this lane's partition. */
  get isBusy(): boolean {
    return this.#appendTimer !== undefined && this.isPrompt;
  }

  onLate(): void {
    this.#isLate = true;
    this.#nextOrder = undefined;
  }

  add(entries: readonly Entry[], order: OrderedAppend): void {
    for (const entry of entries) this.#enqueue(entry);
    if (order.awaits(this)) this.#nextOrder = order;
    void this.#run();
  }

  /** Takes over an intent of an earlier term. */
  resume(intent: Intent, order: OrderedAppend): void {
    this.#nextOrder = order;
    const entries = intent.ids.flatMap((id) => this.#term.pending.index.get(parseId(id)) ?? []);
    this.#term.hold(entries);
    this.#open = { intent, entries };
    void this.#run();
  }

  /** Starts no further round, and waits for the current one. */
  async drain(): Promise<void> {
    this.#isDraining = true;
    await this.#round?.catch(() => {});
  }

  get #isActive(): boolean {
    return !this.#term.isStopped && !this.#isDraining;
  }

  get #partition(): Partition | undefined {
    return this.#term.services.hub.topics.getById(this.#address.topicId)?.partitions[this.#address.partition];
  }

  async #run(): Promise<void> {
    if (this.#isRunning) return;
    this.#isRunning = true;
    const { hub, statistics } = this.#term.services;
    let retries = 0;
    while (this.#isActive && (this.#open !== undefined || this.#queue.size > 0)) {
      const isSettling = this.#open !== undefined;
      try {
        if (isSettling) this.#round = this.#settle();
        // The lanes of an ordered append wait for each other, so they must not wait for permits.
        else if (this.#nextOrder !== undefined) this.#round = this.#deliver(false);
        else this.#round = this.#term.lanePermits.run(() => this.#deliver(true));
        await this.#round;
        if (!isSettling) this.error = undefined;
      } catch (error) {
        this.#leaveOrders();
        if (!this.#isActive) break;
        const name = `${this.#partition?.topic ?? this.#address.topicId}/${this.#address.partition}`;
        const reason = `Cannot append to ${name}: ${(error as Error).message}`;
        statistics.onFailure(reason, this.error);
        retries = this.error === undefined ? 0 : retries + 1;
        this.error = reason;
        await delay(hub.clock, backOffMs(BACK_OFF, retries));
      }
    }
    this.#isRunning = false;
    this.#leaveOrders();
    this.#events.onIdle();
  }

  #leaveOrders(): void {
    this.#order?.leave(this);
    this.#nextOrder?.leave(this);
    this.#order = this.#nextOrder = undefined;
  }

  /** Runs rounds until no message is queued, or another lane needs the permit. */
  async #deliver(hasPermit: boolean): Promise<void> {
    if (!this.#isActive) return;
    const { lanePermits, services } = this.#term;
    const partition = this.#partition;
    if (partition === undefined) return this.#move(this.#take());
    // While the partition is offline, its messages can still be cancelled.
    if (services.hub.cluster.leaderOf(partition.topic, partition.partition) < 0)
      throw new Error('the partition has no leader');
    let outcome: Outcome | undefined;
    for (let entries = this.#take(); entries.length > 0;) {
      outcome = await this.#runRound(partition, entries, outcome);
      this.error = undefined;
      const continues = this.#nextOrder !== undefined || (hasPermit && !lanePermits.hasWaiters);
      entries = this.#isActive && continues ? this.#take() : [];
    }
    if (outcome !== undefined) this.#move(await this.#commit(outcome, null));
  }

  /** The intent is stored in one batch with the outcome of the previous round, which saves a flush. */
  async #runRound(partition: Partition, entries: readonly Entry[], previous = NO_OUTCOME): Promise<Outcome> {
    const term = this.#term;
    const { cluster } = term.services.hub;
    const intent: Intent = {
      ...this.#address,
      fromOffset: partition.highWatermark,
      nodeId: cluster.nodeId,
      brokerEpoch: cluster.multiNode?.dataPlane.brokerEpoch,
      ids: entries.map(formatId),
    };
    term.hold(entries);
    let messages: LoadedMessage[];
    let verdicts: Verdicts | undefined;
    try {
      messages = await term.reader.load(entries, { caches: false });
      verdicts = await this.#validate(partition, messages);
      this.#move(await this.#commit(previous, intent));
      this.#checkLeadership(intent);
    } catch (error) {
      for (const entry of term.release(entries)) this.#enqueue(entry);
      throw error;
    }
    this.#open = { intent, entries };
    return this.#append(partition, intent, messages, verdicts);
  }

  /** Valid only in this tick. */
  #checkLeadership(intent: Intent): void {
    const { isStopped, services, epoch } = this.#term;
    if (isStopped || !services.barrier.allows(intent, epoch))
      throw new Error('this node may no longer lead the delay topic');
  }

  /** Validation can wait, so it precedes the appends. Rejects if the registry is unavailable. */
  async #validate(partition: Partition, messages: readonly LoadedMessage[]): Promise<Verdicts> {
    const verdicts = new Map<LoadedMessage, ValueVerdict>();
    for (const loaded of messages) {
      let verdict = this.#targetOf(loaded, partition)?.check?.();
      while (verdict instanceof Promise) {
        await verdict;
        if (!this.#isActive) throw new Error('delivery has stopped');
        verdict = this.#targetOf(loaded, partition)?.check?.();
      }
      if (verdict?.refused === 'unavailable') throw new Error(verdict.message);
      if (verdict !== undefined) verdicts.set(loaded, verdict);
    }
    return verdicts;
  }

  /** Undefined if the message must be routed again. */
  #targetOf(loaded: LoadedMessage, partition: Partition): DelayTarget | undefined {
    const target = this.#term.resolve(loaded);
    if (target instanceof Promise || target.refused !== undefined) return undefined;
    return target.partition === partition ? target : undefined;
  }

  async #append(
    partition: Partition,
    intent: Intent,
    messages: readonly LoadedMessage[],
    verdicts: Verdicts | undefined,
  ): Promise<Outcome> {
    const { hub, barrier } = this.#term.services;
    const appended: LoadedMessage[] = [];
    const drops: Drop[] = [];
    const writes = new Set<Promise<Published | AppendRejected>>();
    let failure: unknown;
    const append = (loaded: LoadedMessage): void => {
      if (failure !== undefined) return;
      try {
        this.#checkLeadership(intent);
        const target = this.#targetOf(loaded, partition);
        const verdict = target?.check && verdicts?.get(loaded);
        // Validation may have been turned on since the round began.
        if (target === undefined || (target.check !== undefined && verdict === undefined)) return;
        const write = target.append(formatId(loaded.entry), verdict);
        if (write instanceof Promise) {
          writes.add(write);
          appended.push(loaded);
        } else drops.push([loaded, write]);
      } catch (error) {
        failure = error;
      }
    };
    const results = await new Promise<(Published | AppendRejected)[]>((resolve) => {
      const finish = (): Promise<unknown> => {
        const written = Promise.all(writes);
        barrier.track(partition, written);
        this.#appendTimer = hub.clock.setTimer(LANE_WAIT_MS, () => this.#endAppendWait(true));
        resolve(written);
        return written.catch(() => {});
      };
      const steps = messages.map((loaded) => ({ entry: loaded.entry, append: () => append(loaded) }));
      if (this.#order?.offer(this, { partition, steps, finish })) return;
      for (const loaded of messages) append(loaded);
      void finish();
    }).finally(() => this.#endAppendWait(false));
    if (failure !== undefined) throw failure;
    for (const result of results) if (result.refused !== undefined) throw new Error(result.message);
    const atMs = hub.clock.now();
    if (drops.length > 0) await Promise.all(drops.map(([, { kept }]) => kept));
    return { delivered: appended, drops, atMs };
  }

  #endAppendWait(isLate: boolean): void {
    if (this.#appendTimer === undefined) return;
    this.#appendTimer.cancel();
    this.#appendTimer = undefined;
    this.#isLate = isLate;
    this.#events.onFree();
  }

  async #settle(): Promise<void> {
    const term = this.#term;
    const { hub, barrier } = term.services;
    const { intent, entries } = this.#open!;
    if (this.#partition === undefined && !(await hub.cluster.sync()))
      throw new Error('the metadata is unavailable');
    const partition = this.#partition;
    const messages = await term.reader.load(entries, { caches: false });
    if (partition === undefined) {
      const drops = messages.map((loaded): Drop => [loaded, TOPIC_DELETED]);
      await this.#commit({ ...NO_OUTCOME, drops }, null);
      return;
    }
    const endOffset = await barrier.endOffset(partition, intent, term.epoch);
    if (endOffset === undefined) throw new Error('the outcome of an earlier append is not known yet');
    const found = await findDelivered(hub, partition, intent, endOffset);
    const delivered = messages.filter(({ entry }) => found.has(formatId(entry)));
    const outcome = { delivered, drops: [], atMs: hub.clock.now() };
    for (const entry of await this.#commit(outcome, null)) this.#enqueue(entry);
  }

  /**
   * Atomically deletes the outcome's messages, and replaces or deletes the open intent. Returns the messages of that
   * intent that are still pending.
   */
  async #commit({ delivered, drops, atMs }: Outcome, next: Intent | null): Promise<Entry[]> {
    const term = this.#term;
    const tombstones = [...delivered, ...drops.map(([loaded]) => loaded)].map(tombstoneOf);
    const key = intentKey(laneName(this.#address));
    this.isStoring = true;
    const rejection = await term.write([
      ...tombstones,
      { key, value: next && Buffer.from(JSON.stringify(next)) },
    ]);
    this.isStoring = false;
    if (rejection !== undefined) throw new Error(rejection.message);
    for (const loaded of delivered) term.services.statistics.onDelivered(loaded, atMs);
    for (const drop of drops) term.services.statistics.onDropped(...drop);
    const entries = this.#open?.entries ?? [];
    this.#open = undefined;
    return term.release(entries);
  }

  #enqueue(entry: Entry): void {
    this.#queue.add(entry, this.#term.times.dueMsOf(entry));
  }

  #take(): Entry[] {
    this.#order?.leave(this);
    this.#order = this.#nextOrder;
    this.#nextOrder = undefined;
    return this.#queue
      .take(ROUND_COUNT_MAX, ROUND_BYTES_MAX)
      .filter((entry) => this.#term.isAvailable(entry));
  }

  #move(entries: readonly Entry[]): void {
    for (const entry of entries) this.#events.onMoved(entry);
  }
}
