// A state table that every node of a cluster applies in full. Only a partition's leader writes to it.
import type {
  AppendRejected,
  Hub,
  RecordRange,
  StatePartitionState,
  StateRecord,
  StateTable,
  StateTableOptions,
  TailerHandle,
} from '../../protocols/port/index.ts';
import { partitionOfKey } from '../../storage/base/murmur2.ts';
import { forEachStateRecord, StorageError, stateRecordAt, writeStateRecords } from '../../storage/index.ts';
import type { HubPartition } from './partition.ts';
import { toAppendRejection } from './storage-errors.ts';
import type { HubTopic } from './topics/topic.ts';

export class MirroredStateTable implements StateTable {
  readonly topic: string;
  readonly partitions: number;
  readonly #mirrors: readonly PartitionMirror[];

  constructor(topic: HubTopic, options: StateTableOptions, hub: Hub) {
    this.topic = topic.name;
    this.partitions = topic.partitions.length;
    this.#mirrors = topic.partitions.map((handle) => new PartitionMirror(handle, options, hub));
  }

  partitionOf(id: string): number {
    return partitionOfKey(Buffer.from(id, 'utf8'), this.partitions);
  }

  stateOf(partition: number): StatePartitionState {
    return this.#mirrors[partition]!.state;
  }

  epochOf(partition: number): number {
    return this.#mirrors[partition]!.handle.leaderEpoch;
  }

  async confirm(partition: number): Promise<boolean> {
    const { state, handle } = this.#mirrors[partition]!;
    return state === 'serving' && handle.confirmLeadership();
  }

  whenApplied(partition: number, endOffset: number): Promise<boolean> {
    return this.#mirrors[partition]!.whenApplied(endOffset);
  }

  write(partition: number, records: readonly StateRecord[]): Promise<undefined | AppendRejected> {
    return this.#mirrors[partition]!.write(records);
  }

  read(partition: number, offset: number): Promise<StateRecord | undefined> {
    return this.#mirrors[partition]!.read(offset, 1, (range) => stateRecordAt(range, offset));
  }

  scan(
    ...[partition, fromOffset, maxBytes, onRecord, keyFilter]: Parameters<StateTable['scan']>
  ): Promise<number> {
    const mirror = this.#mirrors[partition]!;
    const offset = Math.max(fromOffset, mirror.handle.logStartOffset);
    return mirror.read(offset, maxBytes, (range) => {
      forEachStateRecord(range, offset, onRecord, keyFilter);
      return range.nextOffset;
    });
  }

  unloadedPartitions(): readonly string[] {
    return [];
  }

  close(): void {
    for (const mirror of this.#mirrors) mirror.close();
  }
}

interface Waiter {
  readonly endOffset: number;
  resolve(isApplied: boolean): void;
}

class PartitionMirror {
  readonly handle: HubPartition;
  readonly #options: StateTableOptions;
  readonly #hub: Hub;
  readonly #tailer: TailerHandle;
  readonly #stopListening: () => void;
  /** One per caller in progress. */
  #waiters: Waiter[] = [];
  #appliedOffset = 0;

  constructor(handle: HubPartition, options: StateTableOptions, hub: Hub) {
    this.handle = handle;
    this.#options = options;
    this.#hub = hub;
    this.#tailer = hub.follow(handle, {
      fromOffset: 0,
      visibility: 'highWatermark',
      onRange: (range) => this.#apply(range),
      onSkip: (_from, to) => this.#advanceTo(to),
      onError: (refusal, message) => {
        if (refusal !== 'not-leader')
          hub.log.error('state-not-applied', { table: handle.name, error: new Error(message) });
        this.#failWaiters(0);
      },
    });
    let { leadership } = handle;
    this.#stopListening = handle.onAdvance(() => {
      // A deposed leader's uncommitted offsets may never be reached.
      if (leadership !== undefined && leadership !== handle.leadership)
        this.#failWaiters(handle.highWatermark);
      leadership = handle.leadership;
    });
  }

  get state(): StatePartitionState {
    const { leadership } = this.handle;
    if (leadership === undefined) return 'gone';
    return this.#appliedOffset >= leadership.epochStartOffset ? 'serving' : 'loading';
  }

  whenApplied(endOffset: number): Promise<boolean> {
    if (endOffset <= this.#appliedOffset) return Promise.resolve(true);
    return new Promise((resolve) => this.#waiters.push({ endOffset, resolve }));
  }

  async write(records: readonly StateRecord[]): Promise<undefined | AppendRejected> {
    const { leadership, log, name } = this.handle;
    const notLeader: AppendRejected = { refused: 'not-leader', message: `this node does not serve ${name}` };
    if (leadership === undefined || log === undefined || this.state !== 'serving') return notLeader;
    const rejection = leadership.checkAppend(true);
    if (rejection !== undefined || records.length === 0) return rejection;
    try {
      const append = log.append({}, (writer) => writeStateRecords(writer, records, this.#hub.clock.now()));
      const failure = await append.committed;
      if (failure !== undefined) return toAppendRejection(failure);
      // Under another leader, these offsets may hold other records.
      const isLeading = () => this.handle.leadership === leadership;
      return isLeading() && (await this.whenApplied(append.baseOffset + records.length)) && isLeading()
        ? undefined
        : notLeader;
    } catch (error) {
      if (error instanceof StorageError) return toAppendRejection(error);
      throw error;
    }
  }

  async read<Result>(offset: number, maxBytes: number, use: (range: RecordRange) => Result): Promise<Result> {
    const { handle } = this;
    // A new leader's high watermark can be below the applied offset. The proxy waits for it.
    const source = offset < handle.highWatermark ? handle : handle.proxy!;
    const range = await source.read({ offset, maxBytes, upTo: 'highWatermark' });
    if (range.refused === 'not-leader') throw new StorageError('closed', range.message);
    if (range.refused !== undefined) throw new Error(range.message);
    try {
      return use(range);
    } finally {
      range.release?.();
    }
  }

  close(): void {
    this.#tailer.close();
    this.#stopListening();
    this.#failWaiters(0);
  }

  #apply(range: RecordRange): void {
    const { partition, name } = this.handle;
    forEachStateRecord(range, this.#appliedOffset, (key, value, offset, timestampMs, stamp) => {
      try {
        this.#options.apply(
          partition,
          Buffer.from(key),
          value && Buffer.from(value),
          offset,
          timestampMs,
          stamp,
        );
      } catch (error) {
        this.#hub.log.error('state-record-refused', { table: name, offset, error });
      }
    });
    range.release?.();
    this.#advanceTo(range.nextOffset);
  }

  #advanceTo(offset: number): void {
    this.#appliedOffset = offset;
    this.#resolveWaiters(({ endOffset }) => endOffset <= offset, true);
  }

  #failWaiters(aboveOffset: number): void {
    this.#resolveWaiters(({ endOffset }) => endOffset > aboveOffset, false);
  }

  #resolveWaiters(isDue: (waiter: Waiter) => boolean, isApplied: boolean): void {
    for (const waiter of this.#waiters.splice(0)) {
      if (isDue(waiter)) waiter.resolve(isApplied);
      else this.#waiters.push(waiter);
    }
  }
}
