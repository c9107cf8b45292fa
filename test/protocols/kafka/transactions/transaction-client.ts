// A low-level transactional producer. Each method sends one request and returns the error name or the new epoch.

import { errorName } from '../../../../protocols/kafka/error-codes.ts';
import type { KafkaSocket } from '../../../helpers/kafka-socket.ts';
import type { TestKafka } from '../kafka-fixture.ts';
import { api, fetchOf } from '../kafka-requests.ts';
import { type RawBatch, rawBatch, simpleRecord } from '../records/raw-batch.ts';

export function transactionalBatch(
  producer: { readonly producerId: number; readonly producerEpoch: number },
  baseSequence: number,
  fields: RawBatch = {},
): Buffer {
  const { producerId, producerEpoch } = producer;
  return rawBatch([simpleRecord(0, null, Buffer.from('v'))], {
    attributes: 0x10,
    producerId: BigInt(producerId),
    producerEpoch,
    baseSequence,
    ...fields,
  });
}

export interface OffsetOptions {
  readonly version?: number;
  readonly groupId?: string;
  readonly generation?: number;
  readonly memberId?: string;
  readonly topic?: string;
  readonly partition?: number;
}

export class TransactionalClient {
  readonly socket: KafkaSocket;
  readonly id: string;
  producerId = -1;
  producerEpoch = -1;

  constructor(socket: KafkaSocket, id: string) {
    this.socket = socket;
    this.id = id;
  }

  /** Returns a client with the same producer identity. */
  copy(changes: { readonly producerId?: number; readonly producerEpoch?: number } = {}): TransactionalClient {
    return Object.assign(new TransactionalClient(this.socket, this.id), {
      producerId: this.producerId,
      producerEpoch: this.producerEpoch,
      ...changes,
    });
  }

  /** @param expected whether to send the current identity (KIP-360) */
  async init(
    options: { readonly expected?: boolean; readonly timeoutMs?: number; readonly version?: number } = {},
  ): Promise<string> {
    const { expected = false, timeoutMs = 60_000, version = 5 } = options;
    const { producerId, producerEpoch } = expected ? this : { producerId: -1, producerEpoch: -1 };
    const response = await this.socket.request(api.initProducerId, version, {
      transactionalId: this.id,
      transactionTimeoutMs: timeoutMs,
      producerId,
      producerEpoch,
    });
    return this.#take(response);
  }

  /** Retries on CONCURRENT_TRANSACTIONS. */
  async begin(options: { readonly timeoutMs?: number } = {}): Promise<string> {
    for (;;) {
      const returned = await this.init(options);
      if (returned !== 'CONCURRENT_TRANSACTIONS') return returned;
    }
  }

  async add(topic: string, partitions: readonly number[] = [0], version = 3): Promise<string> {
    const response = await this.socket.request(api.addPartitionsToTxn, version, {
      v3AndBelowTransactionalId: this.id,
      v3AndBelowProducerId: this.producerId,
      v3AndBelowProducerEpoch: this.producerEpoch,
      v3AndBelowTopics: [{ name: topic, partitions: [...partitions] }],
    });
    const [results] = response.resultsByTopicV3AndBelow;
    return results!.resultsByPartition.map(({ partitionErrorCode }) => errorName(partitionErrorCode)).join();
  }

  async addBatched(topic: string, verifyOnly: boolean, version = 4): Promise<string> {
    const { id: transactionalId, producerId, producerEpoch } = this;
    const topics = [{ name: topic, partitions: [0] }];
    const transactions = [{ transactionalId, producerId, producerEpoch, verifyOnly, topics }];
    const response = await this.socket.request(api.addPartitionsToTxn, version, { transactions });
    const [result] = response.resultsByTransaction;
    return errorName(result!.topicResults[0]!.resultsByPartition[0]!.partitionErrorCode);
  }

  async produce(topic: string, sequence: number, version = 12, partition = 0): Promise<string> {
    return (await this.produceTo(topic, [partition], sequence, version))[0]!;
  }

  async produceTo(
    topic: string,
    partitions: readonly number[],
    sequence: number,
    version = 12,
  ): Promise<string[]> {
    const response = await this.socket.request(api.produce, version, {
      transactionalId: this.id,
      acks: -1,
      timeoutMs: 10_000,
      topicData: [
        {
          name: topic,
          partitionData: partitions.map((index) => ({ index, records: transactionalBatch(this, sequence) })),
        },
      ],
    });
    return response.responses[0]!.partitionResponses.map(({ errorCode }) => errorName(errorCode));
  }

  async end(outcome: 'commit' | 'abort', version = 5): Promise<string> {
    const { id: transactionalId, producerId, producerEpoch } = this;
    const committed = outcome === 'commit';
    const response = await this.socket.request(api.endTxn, version, {
      transactionalId,
      producerId,
      producerEpoch,
      committed,
    });
    return version < 5 ? errorName(response.errorCode) : this.#take(response);
  }

  async addOffsets(groupId = 'g', version = 3): Promise<string> {
    const { id: transactionalId, producerId, producerEpoch } = this;
    const request = { transactionalId, producerId, producerEpoch, groupId };
    return errorName((await this.socket.request(api.addOffsetsToTxn, version, request)).errorCode);
  }

  async commitOffset(offset: number, options: OffsetOptions = {}): Promise<string> {
    const {
      version = 5,
      groupId = 'g',
      generation = -1,
      memberId = '',
      topic = 't',
      partition = 0,
    } = options;
    const { id: transactionalId, producerId, producerEpoch } = this;
    const partitions = [{ partitionIndex: partition, committedOffset: offset, committedMetadata: 'm' }];
    const response = await this.socket.request(api.txnOffsetCommit, version, {
      transactionalId,
      groupId,
      producerId,
      producerEpoch,
      ...(version < 3 ? {} : { generationIdOrMemberEpoch: generation, memberId }),
      topics: [{ name: topic, partitions }],
    });
    return errorName(response.topics[0]!.partitions[0]!.errorCode);
  }

  /** Returns the distinct error names. */
  async commitOffsets(
    groupId: string,
    topic: string,
    partitionIndexes: readonly number[],
    committedOffset: number,
  ): Promise<string[]> {
    const { id: transactionalId, producerId, producerEpoch } = this;
    const partitions = partitionIndexes.map((partitionIndex) => ({
      partitionIndex,
      committedOffset,
      committedMetadata: '',
    }));
    const response = await this.socket.request(api.txnOffsetCommit, 5, {
      transactionalId,
      groupId,
      producerId,
      producerEpoch,
      generationIdOrMemberEpoch: -1,
      memberId: '',
      topics: [{ name: topic, partitions }],
    });
    return [...new Set(response.topics[0]!.partitions.map(({ errorCode }) => errorName(errorCode)))];
  }

  async described(): Promise<{ state: string; epoch: number; partitions: string }> {
    const response = await this.socket.request(api.describeTransactions, 0, { transactionalIds: [this.id] });
    const { errorCode, transactionState, producerEpoch, topics } = response.transactionStates[0]!;
    const partitions = topics.map(({ topic, partitions: ofTopic }) => `${topic}:${ofTopic.join('+')}`).join();
    const state = errorCode === 0 ? transactionState : errorName(errorCode);
    return { state, epoch: producerEpoch, partitions };
  }

  /** Polls until the transaction is complete. */
  async completed(): Promise<string> {
    for (;;) {
      const { state } = await this.described();
      if (state.startsWith('Complete')) return state;
    }
  }

  #take(response: {
    readonly errorCode: number;
    readonly producerId: number;
    readonly producerEpoch: number;
  }): string {
    if (response.errorCode !== 0) return errorName(response.errorCode);
    this.producerId = response.producerId;
    this.producerEpoch = response.producerEpoch;
    return `epoch ${response.producerEpoch}`;
  }
}

let lastId = 0;

export async function clientOn(kafka: TestKafka, id = `id-${++lastId}`): Promise<TransactionalClient> {
  return new TransactionalClient(await kafka.connect(), id);
}

/** Returns the committed offset or the error name. */
export async function fetchOffset(
  client: KafkaSocket,
  options: { readonly stable?: boolean; readonly groupId?: string; readonly topic?: string } = {},
): Promise<number | string> {
  const { stable = true, groupId = 'g', topic = 't' } = options;
  const response = await client.request(api.offsetFetch, 8, {
    groups: [{ groupId, topics: [{ name: topic, partitionIndexes: [0] }] }],
    requireStable: stable,
  });
  const { errorCode, committedOffset } = response.groups[0]!.topics[0]!.partitions[0]!;
  return errorCode === 0 ? committedOffset : errorName(errorCode);
}

/** The end offset and aborted transactions that a read_committed consumer sees. */
export async function committedView(client: KafkaSocket, topic: string, partition = 0) {
  const response = await client.request(api.fetch, 11, {
    ...fetchOf(topic, 0, { partition, isolationLevel: 1 }),
  });
  const { lastStableOffset, highWatermark, abortedTransactions } = response.responses[0]!.partitions[0]!;
  return { lastStableOffset, highWatermark, aborted: abortedTransactions?.length ?? 0 };
}
