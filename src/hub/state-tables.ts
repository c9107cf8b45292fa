// Implements `StateTable`, a key-value table stored in an internal compacted topic.
import type {
  AppendRejected,
  Clock,
  Logger,
  StatePartitionState,
  StateRecord,
  StateTable,
  StateTableOptions,
} from '../../protocols/port/index.ts';
import { partitionOfKey } from '../../storage/base/murmur2.ts';
import { type PartitionLog, StateTable as StoredTable } from '../../storage/index.ts';
import type { HubPartition } from './partition.ts';
import { followLeadership } from './replicated-state.ts';
import { toAppendRejection } from './storage-errors.ts';
import type { HubTopic } from './topics/topic.ts';

/**
 * Small segments keep startup fast: a state topic is replayed in full, and the active segment is never compacted.
 * Tombstone retention is fixed, because a replay that runs during compaction must still see the tombstones of the keys
 * it has read.
 */
export const STATE_TOPIC_CONFIG: Readonly<Record<string, string>> = {
  'cleanup.policy': 'compact',
  'segment.bytes': String(1024 * 1024),
  'min.compaction.lag.ms': '0',
  'delete.retention.ms': String(24 * 3_600_000),
};

/** Resolves when every partition has been replayed or has failed to load. In a cluster, partitions load later. */
export async function openStateTable(
  topic: HubTopic,
  options: StateTableOptions,
  { clock, log }: { readonly clock: Clock; readonly log: Logger },
): Promise<HubStateTable> {
  const { apply, onState, borrowsRecords = false } = options;
  const table = new StoredTable({
    name: topic.name,
    partitions: topic.partitions.length,
    clock,
    log,
    apply,
    borrowsRecords,
    ...(onState === undefined ? {} : { onState }),
  });
  if (topic.partitions.some((handle) => handle.isReplicated)) {
    const stopFollowing = topic.partitions.map((handle) => followLeadership(table, handle, clock, log));
    return new HubStateTable(topic, table, stopFollowing);
  }
  const load = async (handle: HubPartition, partitionLog: PartitionLog | undefined): Promise<void> => {
    if (partitionLog === undefined) return; // already logged; the state stays `gone`
    try {
      await table.load(handle.partition, partitionLog);
    } catch (error) {
      // The other partitions keep serving. Clients of this one get a coordinator error.
      log.error('state-not-loaded', { table: handle.name, error });
    }
  };
  const stopListening = topic.partitions.flatMap((handle) => [
    handle.onAdvance(() => table.advance(handle.partition)),
    handle.onReopened((reopened) => void load(handle, reopened)), // never rejects
  ]);
  await Promise.all(topic.partitions.map((handle) => load(handle, handle.log)));
  return new HubStateTable(topic, table, stopListening);
}

export class HubStateTable implements StateTable {
  readonly topic: string;
  readonly partitions: number;
  readonly #handles: readonly HubPartition[];
  readonly #table: StoredTable;
  readonly #stopListening: readonly (() => void)[];

  constructor(topic: HubTopic, table: StoredTable, stopListening: readonly (() => void)[]) {
    this.topic = topic.name;
    this.partitions = topic.partitions.length;
    this.#handles = topic.partitions;
    this.#table = table;
    this.#stopListening = stopListening;
  }

  partitionOf(id: string): number {
    return partitionOfKey(Buffer.from(id, 'utf8'), this.partitions);
  }

  stateOf(partition: number): StatePartitionState {
    return this.#table.stateOf(partition);
  }

  epochOf(partition: number): number {
    return this.#handles[partition]!.leaderEpoch;
  }

  async confirm(partition: number): Promise<boolean> {
    if (this.stateOf(partition) !== 'serving') return false;
    const handle = this.#handles[partition]!;
    const { leadership } = handle;
    if (leadership === undefined) return true;
    return (
      (await leadership.confirm()) &&
      handle.leadership === leadership &&
      this.stateOf(partition) === 'serving'
    );
  }

  async write(partition: number, records: readonly StateRecord[]): Promise<undefined | AppendRejected> {
    const rejection = this.#handles[partition]?.leadership?.checkAppend(true);
    if (rejection !== undefined) return rejection;
    const error = await this.#table.write(partition, records);
    return error === undefined ? undefined : toAppendRejection(error);
  }

  async writeDeferred(
    partition: number,
    records: readonly StateRecord[],
  ): Promise<undefined | AppendRejected> {
    const handle = this.#handles[partition];
    if (handle === undefined || handle.leadership !== undefined) return this.write(partition, records);
    const error = await this.#table.write(partition, records, true);
    return error === undefined ? undefined : toAppendRejection(error);
  }

  async flush(): Promise<undefined | AppendRejected> {
    const errors = await Promise.all(
      this.#handles.map(({ log }) =>
        log !== undefined && log.flushedOffset < log.highWatermark ? log.flush() : undefined,
      ),
    );
    const error = errors.find((candidate) => candidate !== undefined);
    return error === undefined ? undefined : toAppendRejection(error);
  }

  read(partition: number, offset: number): Promise<StateRecord | undefined> {
    return this.#table.read(partition, offset);
  }

  scan(...args: Parameters<StateTable['scan']>): Promise<number> {
    return this.#table.scan(...args);
  }

  /** Names of the partitions that failed to load. */
  unloadedPartitions(): readonly string[] {
    const partitions = Array.from({ length: this.partitions }, (_, partition) => partition);
    return partitions
      .filter((partition) => {
        const { isReplicated, leadership } = this.#handles[partition]!;
        const state = this.stateOf(partition);
        return isReplicated ? leadership !== undefined && state === 'gone' : state !== 'serving';
      })
      .map((partition) => `${this.topic}-${partition}`);
  }

  close(): void {
    for (const stop of this.#stopListening) stop();
    for (let partition = 0; partition < this.partitions; partition++) this.#table.unload(partition);
  }
}
