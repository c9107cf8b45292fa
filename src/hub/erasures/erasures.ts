// Implements the port's `Erasures`, and changes their stored state.

import type {
  ErasedMessages,
  Erasures,
  Hub,
  PayloadBytes,
  SecurityError,
} from '../../../protocols/port/index.ts';
import type { MetaStore } from '../../../storage/index.ts';
import { StoredMap } from '../stored-map.ts';
import { type Cutoff, ERASED_TOPIC_PREFIX, ErasureRecords, type ErasureRequest } from './records.ts';
import { Selection, type Target } from './selection.ts';
import { ErasedTails, type TailedTopics } from './tails.ts';
import { WithheldReadings } from './withheld.ts';

type Host = { readonly topics: TailedTopics } & Pick<
  Hub,
  'access' | 'arrivals' | 'clock' | 'cluster' | 'rules' | 'settings' | 'topics' | 'users'
>;
type Outcome = Promise<SecurityError | undefined>;

export class StoredErasures implements Erasures {
  readonly withheld: WithheldReadings;
  readonly #hub: Host;
  readonly #listeners = new Set<(messages: ErasedMessages) => Promise<void>>();
  // Set by `open`.
  records!: ErasureRecords;
  tails!: ErasedTails;
  #topics: StoredMap<number> | undefined;
  #pendingSelection: Selection | undefined;

  constructor(hub: Host) {
    this.#hub = hub;
    this.withheld = new WithheldReadings(hub);
  }

  /** Call before the hub accepts a record. @throws StorageError */
  async open(metaStore: MetaStore): Promise<void> {
    const { arrivals, cluster } = this.#hub;
    const records = await ErasureRecords.open(metaStore);
    this.records = records;
    this.tails = await ErasedTails.open(metaStore, this.#hub.topics);
    const entriesMax = Number.POSITIVE_INFINITY;
    this.#topics = await StoredMap.open({
      metaStore,
      prefix: ERASED_TOPIC_PREFIX,
      entriesMax,
      parse: Number,
    });
    const observe = (names: Iterable<string>): void => {
      this.#pendingSelection = undefined;
      // New records must lie beyond the cutoffs, even if this node's clock is behind.
      for (const name of names) {
        arrivals.observe(records.requests.entries.get(name)?.cutoff?.stamp ?? 0);
        arrivals.observe(records.progressOf(name)?.receiptStamp ?? 0);
      }
      arrivals.advance();
    };
    records.onChange(observe);
    observe(records.requests.entries.keys());
    // After a crash, this keeps the records of the new run out of the erasure.
    const uncut = cluster.multiNode === undefined ? this.withoutCutoff() : undefined;
    if (uncut?.size) await this.setCutoff(uncut, this.now());
  }

  versionOf(topicId: string): number | undefined {
    return this.#topics?.entries.get(topicId);
  }

  coversDelayed(mqttTopic: () => string, acceptedAtMs: number): boolean {
    if (this.records.pending.size === 0) return false;
    // A cutoff may have been taken before it is stored, and the message would get a later stamp.
    const uncut = ([name, { templates }]: [string, ErasureRequest]): Target => {
      return { name, templates, stamp: 0, receiptStamp: 0, timeMs: Number.MAX_SAFE_INTEGER };
    };
    this.#pendingSelection ??= new Selection(this.#hub, [
      ...this.targets(),
      ...Array.from(this.withoutCutoff(), uncut),
    ]);
    return this.#pendingSelection.includesDelayed(mqttTopic(), acceptedAtMs);
  }

  withholds(mqttTopic: string, timestampMs: number | undefined, payload: PayloadBytes): boolean {
    return this.withheld.withholds(mqttTopic, timestampMs, payload);
  }

  onErased(listener: (messages: ErasedMessages) => Promise<void>): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async notifyErased(messages: ErasedMessages): Promise<void> {
    for (const listener of this.#listeners) await listener(messages);
  }

  /** A cutoff after every record that this node has stored so far, and before every later one. */
  now(): Cutoff {
    const { arrivals, clock } = this.#hub;
    const stamp = arrivals.next();
    arrivals.advance();
    return { stamp, timeMs: clock.now() };
  }

  /** The pending erasures that have a cutoff. `receiptStamp` is 0 until the waiting commands are cancelled. */
  targets(): Target[] {
    const { records } = this;
    return [...records.pending].flatMap((name) => {
      const { templates, cutoff } = records.requests.entries.get(name)!;
      const receiptStamp = records.progressOf(name)?.receiptStamp ?? 0;
      return cutoff === undefined ? [] : { name, templates, ...cutoff, receiptStamp };
    });
  }

  withoutCutoff(): Map<string, ErasureRequest> {
    const { pending, requests } = this.records;
    const entries = [...pending].map((name) => [name, requests.entries.get(name)!] as const);
    return new Map(entries.filter(([, { cutoff }]) => cutoff === undefined));
  }

  /** A request replaces the earlier one of its device. */
  request(names: readonly string[], templates: readonly string[]): Outcome {
    const { requests } = this.records;
    const next = (previous: ErasureRequest | undefined): ErasureRequest => ({
      atMs: this.#nextVersionMs(previous),
      templates,
    });
    return requests.update(() => new Map(names.map((name) => [name, next(requests.entries.get(name))])));
  }

  /** Skips a request that has been replaced, because the cutoff may precede its replacement. */
  setCutoff(uncut: ReadonlyMap<string, ErasureRequest>, cutoff: Cutoff): Outcome {
    const { requests } = this.records;
    return requests.update(() => {
      const current = [...uncut].filter(([name, { atMs }]) => requests.entries.get(name)?.atMs === atMs);
      return new Map(
        current.map(([name, request]) => [name, { ...request, atMs: this.#nextVersionMs(request), cutoff }]),
      );
    });
  }

  /** Skips the targets whose request has been replaced. */
  setProgress(targets: readonly Target[], change: { receiptStamp: number } | { doneAtMs: number }): Outcome {
    const { requests, progress } = this.records;
    return progress.update(() => {
      const current = targets.filter(
        ({ name, stamp }) => requests.entries.get(name)?.cutoff?.stamp === stamp,
      );
      return new Map(
        current.map(({ name, stamp, receiptStamp }) => [name, { stamp, receiptStamp, ...change }]),
      );
    });
  }

  /** Adds to the versions of topics, and forgets the deleted topics. */
  raiseVersions(topicIds: readonly string[], step: 0 | 1): Outcome {
    const stored = this.#topics!;
    return stored.update(() => {
      const changes = new Map<string, number | undefined>();
      for (const topicId of topicIds) changes.set(topicId, (stored.entries.get(topicId) ?? 0) + step);
      for (const topicId of stored.entries.keys())
        if (this.#hub.topics.getById(topicId) === undefined) changes.set(topicId, undefined);
      return changes;
    });
  }

  close(): void {
    this.records?.close();
    this.tails?.close();
    this.#topics?.close();
  }

  /** A restore keeps the version with the higher time, so it increases even if the clock is behind. */
  #nextVersionMs(previous: ErasureRequest | undefined): number {
    return Math.max(Math.floor(this.#hub.clock.now()), (previous?.atMs ?? 0) + 1);
  }
}
