// A node's Sparkplug births. A topic that holds Sparkplug is indexed when it is first decoded or loses records, and its
// leader then keeps up.
import type { Hub, Partition, RegistryProblem, Timer, TopicView } from '../../../../protocols/port/index.ts';
import { mapConcurrently } from '../../../../storage/base/concurrently.ts';
import { yieldIfDue } from '../../../../storage/base/scheduler.ts';
import { isQuickBirth } from '../formats/decode-payload.ts';
import { BIRTH_BYTES_MAX, reduceBirth } from '../formats/sparkplug/payload.ts';
import { type SchemaWorker, WorkerError } from '../worker/schema-worker.ts';
import type { BirthIndex } from './birth-index.ts';
import { BIRTH_TOPIC, BirthTable } from './birth-table.ts';
import { type BirthServices, TopicBirths } from './topic-births.ts';

const OWNER = 'Sparkplug births';
/** Bounds the records that a lookup has to read first, also after a restart. */
const CHECKPOINT_OFFSETS = 100_000;
const SCANS_AT_ONCE = 4;
/** Retention never removes a device's last birth, so all stored definitions share a limit. */
const STORED_BYTES_MAX = 1024 ** 3;
const STORED_BYTES_PER_BUDGET_BYTE = 4;
const RETRY_MS = 30_000;
/** Births that cannot be stored delay the removal of their records for at most this long. */
const HOLD_MS = 3_600_000;
const LOW_DISK_HOLD_MS = 60_000;

type ProblemListener = (kind: RegistryProblem['kind'], message: string) => void;

export class BirthStore {
  readonly table: BirthTable;
  readonly #hub: Hub;
  readonly #services: BirthServices;
  /** By topic ID. */
  readonly #topics = new Map<string, TopicBirths>();
  readonly #followed = new WeakSet<Partition>();
  readonly #onProblem: ProblemListener;
  /** The partitions whose last checkpoint failed, and since when they have failed. */
  readonly #failingSinceMs = new Map<Partition, number>();
  #retryTimer: Timer | undefined;
  #loading: Promise<void> | undefined;

  constructor(hub: Hub, worker: SchemaWorker, isClosed: () => boolean, onProblem: ProblemListener) {
    this.#hub = hub;
    this.#onProblem = onProblem;
    this.table = new BirthTable(hub, {
      onBirth: (key, value, offset) =>
        (value ? this.#open(key[1]) : this.#topics.get(key[1]))?.onBirth(key, value, offset),
      onProgress: (key, value) =>
        (value ? this.#open(key[1]) : this.#topics.get(key[1]))?.onProgress(key, value),
    });
    this.#services = {
      hub,
      table: this.table,
      isClosed,
      isFull: (index) => this.#isFull(index),
      onFull: () => onProblem('births-lost', 'a limit was reached; see sparkplug-births-full in the log'),
      reduce: async (birth) => {
        await yieldIfDue('schemas', OWNER);
        return Buffer.from(isQuickBirth(birth) ? reduceBirth(birth) : await reduceLarge(worker, birth));
      },
    };
    hub.topics.onChange(({ kind, topic }) => {
      if (kind === 'deleted') this.#erase(topic.topicId);
      // Another node has created the table.
      else if (topic.name === BIRTH_TOPIC) this.#loading = undefined;
    });
  }

  /** Reads the stored births. Rejects if that fails. */
  load(): Promise<void> {
    this.#loading ??= this.#load().catch((error: unknown) => {
      this.#loading = undefined;
      throw error;
    });
    return this.#loading;
  }

  /** Whether the topic is known to hold Sparkplug messages. Call {@link load} first. */
  has(topicId: string): boolean {
    return this.#topics.has(topicId);
  }

  /** Guards the topic's births from now on. After a failure, only this node does so, until it stores a birth. */
  async register({ topicId, name }: TopicView): Promise<void> {
    const births = this.#open(topicId);
    try {
      await this.load();
      if (this.#topics.get(topicId) === births) await births.register();
    } catch (error) {
      this.#report(name, error);
    }
  }

  /** Indexes all committed births of the topic. Rejects if a read fails. */
  async catchUp({ topicId, partitions }: TopicView): Promise<TopicBirths> {
    await this.load();
    const births = this.#open(topicId);
    await mapConcurrently(partitions, SCANS_AT_ONCE, async (log) => {
      await births.scan(log);
      this.#follow(births, log);
    });
    return births;
  }

  /**
   * A `RemovalGuard`.
   * @param isMapped whether the mapping stores Sparkplug messages in this topic
   */
  async beforeRemoval(
    topic: TopicView,
    log: Partition,
    endOffset: number,
    isMapped: boolean,
  ): Promise<number> {
    const isGuarded = (): boolean => isMapped || this.#topics.has(topic.topicId);
    try {
      await this.load();
      if (!isGuarded()) return endOffset;
      const births = this.#open(topic.topicId);
      await births.scan(log, endOffset);
      await births.prune(topic.partitions);
      await births.save(log.partition);
      this.#failingSinceMs.delete(log);
      if (births.index.byteLength > 0) this.#follow(births, log);
      return endOffset;
    } catch (error) {
      if (!isGuarded()) return endOffset;
      this.#onFailure(log, error);
      return this.#limitRemoval(topic, log, endOffset);
    }
  }

  close(): void {
    this.#retryTimer?.cancel();
  }

  /** Keeps the records of unstored births for a limited time, because retention must be able to free the disk. */
  async #limitRemoval({ config }: TopicView, log: Partition, endOffset: number): Promise<number> {
    const { cacheSpace, clock, cluster } = this.#hub;
    const holdMs = (await cacheSpace?.hasRoom(0)) === false ? LOW_DISK_HOLD_MS : HOLD_MS;
    if (log.deleted || this.#services.isClosed()) return 0;
    const isFollower = cluster.leaderOf(log.topic, log.partition) !== cluster.nodeId;
    // The leader has already removed these records. Only compaction is up to each replica.
    if (isFollower && !config.cleanupPolicy.includes('compact')) return endOffset;
    const births = this.#open(log.topicId);
    const storedEnd = births.storedEnd(log.partition);
    if (storedEnd >= endOffset) return endOffset;
    const sinceMs = this.#failingSinceMs.get(log);
    if (sinceMs === undefined || clock.monotonic() - sinceMs < holdMs) return storedEnd;
    if (isFollower) return endOffset;
    births.abandon(log.partition, endOffset);
    this.#hub.log.warn('sparkplug-births-lost', { topic: log.topic, partition: log.partition, endOffset });
    this.#onProblem('births-lost', 'they could not be stored in time; request a rebirth');
    return endOffset;
  }

  /** A topic may take half of the memory and storage that the others leave. */
  #isFull({ byteLength, storedBytes }: BirthIndex): boolean {
    const { bytesMax } = this.#hub.memory.buffers;
    const indexes = [...this.#topics.values()].map(({ index }) => index);
    return (
      indexes.reduce((sum, index) => sum + index.byteLength, byteLength) > bytesMax / 2 ||
      indexes.reduce((sum, index) => sum + index.storedBytes, storedBytes) >
        Math.min(STORED_BYTES_MAX, STORED_BYTES_PER_BUDGET_BYTE * bytesMax)
    );
  }

  /** Stores the partition's births and progress. Never rejects. */
  async #checkpoint(log: Partition): Promise<void> {
    try {
      await this.load();
      const births = this.#topics.get(log.topicId);
      await births?.scan(log);
      await births?.save(log.partition);
      this.#failingSinceMs.delete(log);
    } catch (error) {
      this.#onFailure(log, error);
    }
  }

  #onFailure(log: Partition, error: unknown): void {
    if (!this.#failingSinceMs.has(log)) this.#failingSinceMs.set(log, this.#hub.clock.monotonic());
    this.#report(log.topic, error);
    this.#onProblem('births-failing', 'see sparkplug-births-not-stored in the log');
    this.#scheduleRetry();
  }

  #scheduleRetry(): void {
    if (this.#failingSinceMs.size > 0 && !this.#services.isClosed())
      this.#retryTimer ??= this.#hub.clock.setTimer(RETRY_MS, () => void this.#retry());
  }

  async #retry(): Promise<void> {
    await mapConcurrently([...this.#failingSinceMs.keys()], SCANS_AT_ONCE, (log) => this.#checkpoint(log));
    this.#retryTimer = undefined;
    this.#scheduleRetry();
  }

  async #load(): Promise<void> {
    const { cluster, topics } = this.#hub;
    await this.table.sync();
    const stored = [...this.#topics];
    const isCurrent =
      stored.some(([topicId]) => topics.getById(topicId) === undefined) && (await cluster.sync());
    for (const [topicId, births] of stored) {
      const topic = topics.getById(topicId);
      if (topic === undefined && isCurrent) this.#erase(topicId);
      if (births.index.byteLength > 0) for (const log of topic?.partitions ?? []) this.#follow(births, log);
    }
  }

  #open(topicId: string): TopicBirths {
    if (!this.#topics.has(topicId)) this.#topics.set(topicId, new TopicBirths(this.#services, topicId));
    return this.#topics.get(topicId)!;
  }

  #follow(births: TopicBirths, log: Partition): void {
    if (this.#followed.has(log)) return;
    this.#followed.add(log);
    let dueOffset = births.savedOffset(log.partition) + CHECKPOINT_OFFSETS;
    const check = (): void => {
      const endOffset = log.lastStableOffset;
      if (endOffset < dueOffset || !log.isLeader || log.deleted || this.#services.isClosed()) return;
      dueOffset = Number.POSITIVE_INFINITY;
      void this.#checkpoint(log).then(() => {
        dueOffset = endOffset + CHECKPOINT_OFFSETS;
      });
    };
    log.onAdvance(check);
    check();
  }

  /** After a failure, the next start tries again. */
  #erase(topicId: string): void {
    this.#topics
      .get(topicId)
      ?.erase()
      .catch((error: unknown) => this.#report(topicId, error));
    this.#topics.delete(topicId);
  }

  #report(topic: string, error: unknown): void {
    if (!this.#services.isClosed())
      this.#hub.log.warn('sparkplug-births-not-stored', { topic, reason: String(error) });
  }
}

async function reduceLarge(worker: SchemaWorker, birth: Buffer): Promise<Uint8Array> {
  if (birth.length > BIRTH_BYTES_MAX) return new Uint8Array();
  try {
    return await worker.run({ owner: OWNER }, 'reduceBirth', Buffer.from(birth));
  } catch (error) {
    // A retry would fail too, and block the topic's retention.
    if (error instanceof WorkerError && error.code === 'memory') return new Uint8Array();
    throw error;
  }
}
