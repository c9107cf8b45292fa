// Reference model for transaction-program.ts. An unacknowledged operation is `in-doubt`; after a crash it is resolved
// from the recovered state.

export class Transaction {
  readonly id: string;
  readonly startedAtMs: number;
  readonly timeoutMs: number;
  /** `in-doubt` until the coordinator confirms that the transaction has begun. */
  state: 'in-doubt' | 'open' | 'commit' | 'abort' = 'in-doubt';
  /** Topic-partitions that the coordinator has confirmed as part of the transaction. */
  readonly topicPartitions = new Set<string>();
  /** Possible offsets to commit with the transaction. Undefined means none; a null entry means possibly none. */
  pending: readonly (number | null)[] | undefined;

  constructor(id: string, startedAtMs: number, timeoutMs: number) {
    this.id = id;
    this.startedAtMs = startedAtMs;
    this.timeoutMs = timeoutMs;
  }

  get isOpen(): boolean {
    return this.state === 'open' || this.state === 'in-doubt';
  }
}

export interface ModelRecord {
  readonly text: string;
  readonly topicPartition: string;
  readonly transaction: Transaction | undefined;
  readonly by: Producer | undefined;
  readonly createdAtMs: number;
  state: 'in-doubt' | 'stored' | 'absent';
  /** Valid only in state `stored`. */
  offset: number;
  /** The record was deleted before it became stable. */
  isLost: boolean;
}

export interface Producer {
  /** The transactional ID; undefined for a producer that is only idempotent. */
  readonly id: string | undefined;
  /** Transaction protocol version; 2 is KIP-890. */
  readonly kind: 1 | 2;
  producerId: number;
  epoch: number;
  timeoutMs: number;
  /** Next sequence number, by topic-partition. */
  readonly sequences: Map<string, number>;
  /** The unacknowledged batch, by topic-partition. */
  readonly unacknowledged: Map<string, ModelRecord[]>;
}

export class TransactionalId {
  readonly id: string;
  /** Producer ID from the latest response, or -1. */
  producerId = -1;
  epoch = -1;
  owner: Producer | undefined;
  readonly fenced: Producer[] = [];
  transaction: Transaction | undefined;
  /** The request in flight. A crash leaves its outcome in doubt. */
  inFlight: 'init' | 'commit' | 'abort' | 'other' | undefined;
  /** Possible values of the group's committed offset. */
  offsets: readonly number[] = [-1];

  constructor(id: string) {
    this.id = id;
  }
}

export class Partition {
  readonly topicPartition: string;
  readonly topic: string;
  readonly partition: number;
  readonly isCompacted: boolean;
  /** A power failure may lose acknowledged records (`flush.messages` > 1). */
  readonly defersFlush: boolean;
  readonly records: ModelRecord[] = [];
  /** Flushed offset at the time of the last crash. */
  flushedOffset = 0;
  start = 0;
  /** Log start offset requested by a deletion that may not have completed. */
  requestedStart = 0;
  /** Payloads delivered to the MQTT subscriber. */
  readonly delivered: string[] = [];

  constructor(topic: string, partition: number, kind: 'plain' | 'compacted' | 'deferred-flush') {
    this.topicPartition = `${topic}-${partition}`;
    this.topic = topic;
    this.partition = partition;
    this.isCompacted = kind === 'compacted';
    this.defersFlush = kind === 'deferred-flush';
  }

  /** Appended records in offset order, including deleted ones. */
  get stored(): readonly ModelRecord[] {
    return this.records.filter(({ state }) => state === 'stored').sort((a, b) => a.offset - b.offset);
  }

  /** First offset at or after `from` that belongs to an open transaction, or Infinity. */
  firstUnstableOffset(from: number): number {
    const first = this.stored.find(
      ({ offset, transaction }) => offset >= from && transaction?.isOpen === true,
    );
    return first?.offset ?? Number.POSITIVE_INFINITY;
  }

  /** Committed and non-transactional records below `offset`. */
  committedBelow(offset: number): readonly ModelRecord[] {
    return this.stored.filter((record) => record.offset < offset && isCommitted(record));
  }
}

function isCommitted({ transaction }: ModelRecord): boolean {
  return transaction === undefined || transaction.state === 'commit';
}
