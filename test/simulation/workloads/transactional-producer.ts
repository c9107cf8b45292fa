// The transaction requests of a producer, in the original protocol or that of KIP-890.
import { api } from '../../protocols/kafka/kafka-requests.ts';
import { groupCoordinator, type Target, type TopicPartition } from '../kafka-client.ts';
import { Producer } from '../producer.ts';
import type { World } from '../world.ts';

export class TransactionalProducer extends Producer {
  /** Also the id of the group whose offsets it commits. */
  readonly id: string;
  readonly group: Target;
  readonly #isVersion2: boolean;

  constructor(world: World, id: string, isVersion2: boolean) {
    super(world, id, isVersion2 ? 12 : 11);
    this.id = id;
    this.group = groupCoordinator(id);
    this.#isVersion2 = isVersion2;
  }

  async add(targets: readonly TopicPartition[]): Promise<void> {
    if (this.#isVersion2) return;
    const request = {
      v3AndBelowTransactionalId: this.id,
      v3AndBelowProducerId: this.identity.producerId,
      v3AndBelowProducerEpoch: this.identity.producerEpoch,
      v3AndBelowTopics: targets.map(({ topic, partition }) => ({ name: topic, partitions: [partition] })),
    };
    await this.client.call(this.coordinator, api.addPartitionsToTxn, 3, request, (response) => ({
      errorCode: response.resultsByTopicV3AndBelow[0]!.resultsByPartition[0]!.partitionErrorCode,
    }));
  }

  async commitOffset({ topic, partition }: TopicPartition, committedOffset: number): Promise<void> {
    const request = { transactionalId: this.id, groupId: this.id, ...this.identity };
    if (!this.#isVersion2)
      await this.client.call(this.coordinator, api.addOffsetsToTxn, 3, request, (result) => result);
    const topics = [
      { name: topic, partitions: [{ partitionIndex: partition, committedOffset, committedMetadata: '' }] },
    ];
    await this.client.call(
      this.group,
      api.txnOffsetCommit,
      this.#isVersion2 ? 5 : 3,
      { ...request, topics },
      (response) => response.topics[0]?.partitions[0],
    );
  }

  async end(committed: boolean): Promise<void> {
    const request = { transactionalId: this.id, ...this.identity, committed };
    const response = await this.client.call(
      this.coordinator,
      api.endTxn,
      this.#isVersion2 ? 5 : 3,
      request,
      (result) => result,
    );
    if (this.#isVersion2) this.startEpoch(response);
  }
}
