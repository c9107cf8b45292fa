// An idempotent or transactional producer that sends one record per batch.
import { api, produceOf } from '../protocols/kafka/kafka-requests.ts';
import { rawBatch, simpleRecord } from '../protocols/kafka/records/raw-batch.ts';
import { KafkaClient, type Target, type TopicPartition, transactionCoordinator } from './kafka-client.ts';
import type { World } from './world.ts';

const TRANSACTIONAL_ATTRIBUTE = 0x10;

export interface ProducedRecord {
  readonly key?: string;
  readonly value: string | null;
}

export class Producer {
  readonly client: KafkaClient;
  readonly coordinator: Target;
  /** Version 12 adds partitions to a transaction implicitly. */
  readonly produceVersion: number;
  identity = { producerId: -1, producerEpoch: -1 };
  readonly #world: World;
  readonly #transactionalId: string | null;
  readonly #sequences = new Map<TopicPartition, number>();

  constructor(world: World, transactionalId: string | null = null, produceVersion = 11) {
    this.client = new KafkaClient(world);
    this.coordinator = transactionalId === null ? 'any' : transactionCoordinator(transactionalId);
    this.produceVersion = produceVersion;
    this.#world = world;
    this.#transactionalId = transactionalId;
  }

  async init(): Promise<this> {
    const request = { transactionalId: this.#transactionalId, transactionTimeoutMs: 600_000 };
    this.startEpoch(
      await this.client.call(this.coordinator, api.initProducerId, 4, request, (result) => result),
    );
    return this;
  }

  startEpoch({ producerId, producerEpoch }: Producer['identity']): void {
    this.identity = { producerId, producerEpoch };
    this.#sequences.clear();
  }

  /** Gives the last sequence number to the next record, as librdkafka does when it aborts with a batch unanswered. */
  rewind(target: TopicPartition): void {
    this.#sequences.set(target, this.#sequences.get(target)! - 1);
  }

  /** Pipelines up to five records, retries until all are acknowledged, and returns their offsets. */
  async send(target: TopicPartition, ...records: ProducedRecord[]): Promise<number[]> {
    const requests = records.map((record) => this.nextRequest(target, record));
    const offsets: number[] = [];
    await this.client.retry(`Produce to ${target.topic}-${target.partition}`, target, async (nodeId) => {
      const responses = requests
        .slice(offsets.length)
        .map((request) => this.client.send(nodeId, api.produce, this.produceVersion, request));
      for (const response of await Promise.all(responses)) {
        const result = response?.responses[0]?.partitionResponses[0];
        if (result?.errorCode !== 0) return result;
        offsets.push(result.baseOffset);
      }
      return { errorCode: 0 };
    });
    return offsets;
  }

  /** Builds a request with the next sequence number. */
  nextRequest(target: TopicPartition, { key = 'key', value }: ProducedRecord) {
    const baseSequence = this.#sequences.get(target) ?? 0;
    this.#sequences.set(target, baseSequence + 1);
    const timestamp = BigInt(this.#world.clock.now());
    const batch = rawBatch([simpleRecord(0, Buffer.from(key), value === null ? null : Buffer.from(value))], {
      attributes: this.#transactionalId === null ? 0 : TRANSACTIONAL_ATTRIBUTE,
      producerId: BigInt(this.identity.producerId),
      producerEpoch: this.identity.producerEpoch,
      baseSequence,
      baseTimestamp: timestamp,
    });
    return {
      ...produceOf(target.topic, batch, target),
      transactionalId: this.#transactionalId,
      timeoutMs: 1_000,
    };
  }
}
