// Appends the due messages of one target partition, in order and exactly once. Each round commits an intent, appends
// the messages with their IDs, and then deletes the messages and the intent in one batch. If a round is interrupted, a
// scan of the target from the intent's offset decides which messages remain.
import { delay } from '../../storage/base/timeout.ts';
import type { AppendRejected, DelayRefusal, Partition, Published } from '../port/index.ts';
import { DueIndex, type Entry } from './due-index.ts';
import { findDelivered } from './find-delivered.ts';
import type { LoadedMessage } from './message-reader.ts';
import { formatId, type Intent, intentKey, laneName, parseId } from './records.ts';
import { type Term, tombstoneOf } from './term.ts';

const ROUND_COUNT_MAX = 1000;
const ROUND_BYTES_MAX = 512 * 1024;
const RETRY_MIN_MS = 50;
const RETRY_MAX_MS = 1000;
const TOPIC_DELETED: DelayRefusal = {
  refused: 'invalid',
  message: 'The topic was deleted during the append.',
};

type Address = Pick<Intent, 'topicId' | 'partition'>;
type Drop = readonly [LoadedMessage, DelayRefusal];

interface LaneEvents {
  /** The message no longer belongs to this partition. */
  onMoved(entry: Entry): void;
  onIdle(): void;
}

export class Lane {
  /** Why the last round failed. */
  error: string | undefined;
  readonly #term: Term;
  readonly #address: Address;
  readonly #events: LaneEvents;
  readonly #queue = new DueIndex();
  /** The intent whose outcome is not yet stored, and its messages, which are held. */
  #open: { readonly intent: Intent; readonly entries: readonly Entry[] } | undefined;
  #round: Promise<void> | undefined;
  #isRunning = false;
  #isDraining = false;

  constructor(term: Term, { topicId, partition }: Address, events: LaneEvents) {
    this.#term = term;
    this.#address = { topicId, partition };
    this.#events = events;
  }

  add(entry: Entry): void {
    this.#queue.add(entry);
    void this.#run();
  }

  /** Takes over an intent of an earlier term. */
  resume(intent: Intent): void {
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
    let retryMs = RETRY_MIN_MS;
    while (this.#isActive && (this.#open !== undefined || this.#queue.size > 0)) {
      const isSettling = this.#open !== undefined;
      try {
        this.#round = isSettling ? this.#settle() : this.#term.lanePermits.run(() => this.#deliver());
        await this.#round;
        if (isSettling) continue;
        this.error = undefined;
        retryMs = RETRY_MIN_MS;
      } catch (error) {
        if (!this.#isActive) break;
        const name = `${this.#partition?.topic ?? this.#address.topicId}/${this.#address.partition}`;
        const reason = `Cannot append to ${name}: ${(error as Error).message}`;
        statistics.onFailure(reason, this.error);
        this.error = reason;
        await delay(hub.clock, retryMs);
        retryMs = Math.min(2 * retryMs, RETRY_MAX_MS);
      }
    }
    this.#isRunning = false;
    this.#events.onIdle();
  }

  async #deliver(): Promise<void> {
    if (!this.#isActive) return;
    const term = this.#term;
    const { cluster } = term.services.hub;
    const partition = this.#partition;
    // While the partition is offline, its messages can still be cancelled.
    if (partition !== undefined && cluster.leaderOf(partition.topic, partition.partition) < 0)
      throw new Error('the partition has no leader');
    const entries = this.#queue
      .take(ROUND_COUNT_MAX, ROUND_BYTES_MAX)
      .filter((entry) => term.isAvailable(entry));
    if (partition === undefined) for (const entry of entries) this.#events.onMoved(entry);
    if (partition === undefined || entries.length === 0) return;
    const intent: Intent = {
      ...this.#address,
      fromOffset: partition.highWatermark,
      nodeId: cluster.nodeId,
      brokerEpoch: cluster.multiNode?.dataPlane.brokerEpoch,
      ids: entries.map(formatId),
    };
    term.hold(entries);
    let messages: LoadedMessage[];
    try {
      messages = await term.reader.load(entries, { caches: false });
      await this.#write([], intent);
      if (term.isStopped || !term.services.barrier.allows(intent, term.epoch))
        throw new Error('this node may no longer lead the delay topic');
    } catch (error) {
      this.#requeue(entries);
      throw error;
    }
    this.#open = { intent, entries };
    await this.#append(partition, messages);
  }

  /** The appends are made in the caller's tick. */
  async #append(partition: Partition, messages: readonly LoadedMessage[]): Promise<void> {
    const term = this.#term;
    const appended: LoadedMessage[] = [];
    const drops: Drop[] = [];
    const writes = new Set<Promise<Published | AppendRejected>>();
    let results: Promise<(Published | AppendRejected)[]>;
    try {
      for (const loaded of messages) {
        const target = term.resolve(loaded);
        if (target instanceof Promise || target.refused !== undefined || target.partition !== partition)
          continue;
        const write = target.append(formatId(loaded.entry));
        if (write instanceof Promise) {
          writes.add(write);
          appended.push(loaded);
        } else drops.push([loaded, write]);
      }
    } finally {
      results = Promise.all(writes);
      term.services.barrier.track(partition, results);
      await results;
    }
    for (const result of await results) if (result.refused !== undefined) throw new Error(result.message);
    for (const entry of await this.#finish(appended, drops)) this.#events.onMoved(entry);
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
      await this.#finish([], drops);
      return;
    }
    const endOffset = await barrier.endOffset(partition, intent, term.epoch);
    if (endOffset === undefined) throw new Error('the outcome of an earlier append is not known yet');
    const found = await findDelivered(hub, partition, intent, endOffset);
    const delivered = messages.filter(({ entry }) => found.has(formatId(entry)));
    for (const entry of await this.#finish(delivered, [])) this.#queue.add(entry);
  }

  /** Closes the open intent. Returns its messages that are still pending. */
  async #finish(delivered: readonly LoadedMessage[], drops: readonly Drop[]): Promise<Entry[]> {
    const { hub, statistics } = this.#term.services;
    const atMs = hub.clock.now();
    await this.#write([...delivered, ...drops.map(([loaded]) => loaded)], null);
    for (const loaded of delivered) statistics.onDelivered(loaded, atMs);
    for (const drop of drops) statistics.onDropped(...drop);
    const { entries } = this.#open!;
    this.#open = undefined;
    return this.#term.release(entries);
  }

  /** Deletes messages, and stores or deletes the intent, atomically. */
  async #write(deleted: readonly LoadedMessage[], intent: Intent | null): Promise<void> {
    const key = intentKey(laneName(this.#address));
    const value = intent && Buffer.from(JSON.stringify(intent));
    const rejection = await this.#term.write([...deleted.map(tombstoneOf), { key, value }]);
    if (rejection !== undefined) throw new Error(rejection.message);
  }

  #requeue(entries: readonly Entry[]): void {
    for (const entry of this.#term.release(entries)) this.#queue.add(entry);
  }
}
