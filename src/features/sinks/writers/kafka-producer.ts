// An idempotent producer that copies one source partition to one topic of the target, one request per broker at a time.
//
// Within a call, a batch whose outcome is unknown is repeated with the same sequence, so the broker stores it once.
// A failed call raises the epoch. Once the next batch is stored, the broker refuses any delayed request of the failed
// call, which could otherwise put an old value after a newer one.
import { setTimeout as delay } from 'node:timers/promises';
import {
  type Compression,
  dataByteLength,
  encodeProducerBatch,
  type ProducerRecord,
} from '../../../../protocols/kafka/client/producer-batch.ts';
import { ERROR_CODES, errorName } from '../../../../protocols/kafka/error-codes.ts';
import type { Clock } from '../../../../protocols/port/index.ts';
import { partitionOfKey } from '../../../../storage/base/murmur2.ts';
import { DestinationMissing, RecordRejected, TargetOutage } from '../writer.ts';
import type { KafkaCluster, ProduceResult } from './kafka-cluster.ts';

/** Below Kafka's default `max.message.bytes`, even if the records do not compress. */
const BATCH_BYTES_MAX = 1_000_000;
/** A record's length, attributes, timestamp delta and offset delta. */
const RECORD_OVERHEAD_BYTES = 16;
/** After a rejection has halved the batches, each full batch that is accepted enlarges the next by this factor. */
const BATCH_GROWTH = 1.1;
/** Long enough for a change of leader. A longer failure is left to the engine. */
const RETRY_DELAYS_MS = [50, 100, 200, 400, 800];
const METADATA_AGE_MAX_MS = 300_000;
const EPOCH_MAX = 0x7fff;
const SEQUENCE_MODULUS = 2 ** 31;

const STORED: readonly number[] = [ERROR_CODES.NONE, ERROR_CODES.DUPLICATE_SEQUENCE_NUMBER];
const REJECTED: readonly number[] = [
  ERROR_CODES.MESSAGE_TOO_LARGE,
  ERROR_CODES.RECORD_LIST_TOO_LARGE,
  ERROR_CODES.INVALID_RECORD,
  ERROR_CODES.INVALID_TIMESTAMP,
];
const PRODUCER_LOST: readonly number[] = [
  ERROR_CODES.OUT_OF_ORDER_SEQUENCE_NUMBER,
  ERROR_CODES.INVALID_PRODUCER_EPOCH,
  ERROR_CODES.UNKNOWN_PRODUCER_ID,
];

export interface OutgoingRecord extends ProducerRecord {
  /** In the source partition. */
  readonly offset: number;
}

export interface ProducerOptions {
  readonly cluster: KafkaCluster;
  readonly clock: Clock;
  readonly topic: string;
  readonly sourcePartition: number;
  /** Writes to the partition with the source's number, whatever the keys. */
  readonly keepsPartition: boolean;
  readonly compression: Compression;
}

interface Route {
  readonly clusterId: string | null;
  readonly leaders: readonly (string | undefined)[];
  readonly fetchedAtMs: number;
}

/** The records of one call for one partition of the target. */
interface Queue {
  readonly partition: number;
  readonly records: OutgoingRecord[];
  storedCount: number;
  /** The batch whose outcome is not known yet. */
  pending: { readonly bytes: Buffer; readonly count: number } | undefined;
}

export class PartitionProducer {
  readonly #options: ProducerOptions;
  #route: Route | undefined;
  #isRouteStale = true;
  #producerId: number | undefined;
  #epoch = 0;
  readonly #sequences = new Map<number, number>();
  #batchRecordsMax = Number.POSITIVE_INFINITY;
  /** Offsets that failed calls did store. Otherwise, one unavailable partition would fill the others with duplicates. */
  readonly #storedOffsets = new Set<number>();

  constructor(options: ProducerOptions) {
    this.#options = options;
  }

  /** Finds the topic's leaders and obtains a producer ID if necessary. Returns the target's cluster ID. */
  async prepare(signal: AbortSignal): Promise<string | null> {
    const { cluster, clock, topic, sourcePartition, keepsPartition } = this.#options;
    if (clock.monotonic() - (this.#route?.fetchedAtMs ?? 0) > METADATA_AGE_MAX_MS) this.#isRouteStale = true;
    for (let attempt = 0; ; attempt++) {
      let errorCode = this.#isRouteStale ? await this.#fetchRoute(signal) : ERROR_CODES.NONE;
      if (errorCode === ERROR_CODES.NONE && this.#producerId === undefined) {
        const response = await cluster.newProducerId(signal);
        errorCode = response.errorCode;
        if (errorCode === ERROR_CODES.NONE) this.#setIdentity(response.producerId, 0);
      }
      if (errorCode === ERROR_CODES.NONE) break;
      const message = `Topic ${topic}: ${errorName(errorCode)}`;
      // Waiting here would take one of the sink's permits from the other topics.
      if (errorCode === ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION)
        throw new DestinationMissing(`${message}; create it on the target`);
      if (errorCode === ERROR_CODES.TOPIC_AUTHORIZATION_FAILED) throw new TargetOutage(message);
      await backOff(attempt, new TargetOutage(message), signal);
    }
    const { leaders, clusterId } = this.#route!;
    if (keepsPartition && sourcePartition >= leaders.length) {
      this.#isRouteStale = true;
      throw new TargetOutage(
        `Topic ${topic} has fewer partitions on the target (${leaders.length}) than here. keep_partitions needs as many; add them on the target.`,
      );
    }
    return clusterId;
  }

  /** Requires {@link prepare}. Resolves when all in-sync replicas have every record. */
  async send(records: readonly OutgoingRecord[], signal: AbortSignal): Promise<void> {
    const queues = this.#partition(records);
    try {
      await this.#drain(queues, signal);
    } catch (error) {
      for (const queue of queues)
        for (const { offset } of queue.records.slice(0, queue.storedCount)) this.#storedOffsets.add(offset);
      this.#setIdentity(this.#epoch < EPOCH_MAX ? this.#producerId : undefined, this.#epoch + 1);
      throw error;
    }
    if (this.#storedOffsets.size > 0) for (const { offset } of records) this.#storedOffsets.delete(offset);
  }

  /** Keys are hashed as by the Java client. Records without a key keep their order in one partition. */
  #partition(records: readonly OutgoingRecord[]): Queue[] {
    const count = this.#route!.leaders.length;
    const { sourcePartition, keepsPartition } = this.#options;
    const queues = new Map<number, Queue>();
    for (const record of records) {
      if (this.#storedOffsets.has(record.offset)) continue;
      const partition =
        keepsPartition || record.key === null ? sourcePartition % count : partitionOfKey(record.key, count);
      const queue = queues.get(partition);
      if (queue !== undefined) queue.records.push(record);
      else queues.set(partition, { partition, records: [record], storedCount: 0, pending: undefined });
    }
    return [...queues.values()];
  }

  async #drain(queues: readonly Queue[], signal: AbortSignal): Promise<void> {
    for (let failures = 0; ;) {
      const unstored = queues.filter(({ records, storedCount }) => storedCount < records.length);
      const byLeader = Map.groupBy(unstored, ({ partition }) => this.#route!.leaders[partition]);
      if (byLeader.size === 0) return;
      const results = await Promise.allSettled(
        [...byLeader].map(([leader, led]) => this.#produce(leader, led, signal)),
      );
      const errors = results.flatMap((result): unknown[] =>
        result.status === 'rejected' ? [result.reason] : [],
      );
      if (errors.length === 0) continue;
      const rejection = errors.find((error) => error instanceof RecordRejected);
      if (rejection !== undefined) throw rejection;
      this.#isRouteStale = true;
      if (this.#producerId === undefined) throw errors[0];
      await backOff(failures++, errors[0], signal);
      await this.#fetchRoute(signal);
      if (this.#producerId === undefined) throw errors[0];
    }
  }

  /** Sends the next batch of each queue. All results are applied before the first failure is thrown. */
  async #produce(leader: string | undefined, queues: readonly Queue[], signal: AbortSignal): Promise<void> {
    const { cluster, topic } = this.#options;
    if (leader === undefined)
      throw new TargetOutage(`Partition ${topic}:${queues[0]!.partition} has no leader.`);
    const batches = await Promise.all(
      queues.map(async (queue) => [queue.partition, await this.#nextBatch(queue)] as const),
    );
    const results = await cluster.produce(leader, topic, new Map(batches), signal);
    const errors = queues.map((queue) => this.#applyResult(queue, results.get(queue.partition)));
    const error = errors.find((found) => found !== undefined);
    if (error !== undefined) throw error;
  }

  async #nextBatch(queue: Queue): Promise<Buffer> {
    if (queue.pending !== undefined) return queue.pending.bytes;
    const { records, storedCount: start, partition } = queue;
    const endMax = Math.min(records.length, start + this.#batchRecordsMax);
    let end = start;
    for (let byteLength = 0; end < endMax; end++) {
      byteLength += RECORD_OVERHEAD_BYTES + dataByteLength(records[end]!);
      if (byteLength > BATCH_BYTES_MAX && end > start) break;
    }
    const sequence = {
      producerId: this.#producerId!,
      producerEpoch: this.#epoch,
      baseSequence: this.#sequences.get(partition) ?? 0,
    };
    const bytes = await encodeProducerBatch(records.slice(start, end), sequence, this.#options.compression);
    queue.pending = { bytes, count: end - start };
    return bytes;
  }

  #applyResult(queue: Queue, result: ProduceResult | undefined): Error | undefined {
    const { partition } = queue;
    const { count } = queue.pending!;
    const { errorCode, detail } = result ?? { errorCode: ERROR_CODES.UNKNOWN_SERVER_ERROR, detail: null };
    if (STORED.includes(errorCode)) {
      queue.pending = undefined;
      queue.storedCount += count;
      this.#sequences.set(partition, ((this.#sequences.get(partition) ?? 0) + count) % SEQUENCE_MODULUS);
      if (count === this.#batchRecordsMax) this.#batchRecordsMax = Math.ceil(count * BATCH_GROWTH);
      return undefined;
    }
    const message = `Partition ${this.#options.topic}:${partition}: ${errorName(errorCode)}`;
    if (PRODUCER_LOST.includes(errorCode)) this.#producerId = undefined;
    if (!REJECTED.includes(errorCode)) return new TargetOutage(message);
    if (count === 1) {
      const { offset } = queue.records[queue.storedCount]!;
      return new RecordRejected(`${message}${detail ? ` (${detail})` : ''}`, offset, errorName(errorCode));
    }
    queue.pending = undefined;
    this.#batchRecordsMax = Math.ceil(count / 2);
    return undefined;
  }

  /** Returns the topic's error code, and keeps the previous route if there is an error. */
  async #fetchRoute(signal: AbortSignal): Promise<number> {
    const { cluster, clock, topic } = this.#options;
    const { clusterId, topics } = await cluster.metadata([topic], true, signal);
    // Another cluster may have given this producer ID to someone else.
    if (clusterId !== this.#route?.clusterId) this.#producerId = undefined;
    const { errorCode = ERROR_CODES.UNKNOWN_SERVER_ERROR, leaders = [] } = topics[0] ?? {};
    if (errorCode !== ERROR_CODES.NONE) return errorCode;
    if (leaders.length === 0) return ERROR_CODES.LEADER_NOT_AVAILABLE;
    this.#route = { clusterId, leaders, fetchedAtMs: clock.monotonic() };
    this.#isRouteStale = false;
    return errorCode;
  }

  #setIdentity(producerId: number | undefined, epoch: number): void {
    this.#producerId = producerId;
    this.#epoch = epoch;
    this.#sequences.clear();
  }
}

/** Waits before the next attempt, or throws `error` if none is left. */
async function backOff(attempt: number, error: unknown, signal: AbortSignal): Promise<void> {
  const delayMs = RETRY_DELAYS_MS[attempt];
  if (delayMs === undefined || signal.aborted) throw error;
  await delay(delayMs, undefined, { signal });
}
