// A Kafka client that finds leaders and coordinators through the protocol and retries what real clients retry.
import { ERROR_CODES, type ErrorName, errorName } from '../../protocols/kafka/error-codes.ts';
import type { Fields, StructInput, StructValue } from '../../protocols/kafka/wire/schema.ts';
import { committedRecords, decodeBatches, type FetchedRecord } from '../crash/record-batches.ts';
import type { ApiMessages } from '../helpers/kafka-socket.ts';
import { api, type FetchOptions, fetchOf, offsetsOf } from '../protocols/kafka/kafka-requests.ts';
import { KafkaConnection } from './kafka-connection.ts';
import type { NodeProcess } from './node.ts';
import type { World } from './world.ts';

export interface TopicPartition {
  readonly topic: string;
  readonly partition: number;
}

/** A partition's leader, a coordinator, or any node. */
export type Target = TopicPartition | { readonly key: string; readonly keyType: 0 | 1 } | 'any';

export const groupCoordinator = (key: string): Target => ({ key, keyType: 0 });
export const transactionCoordinator = (key: string): Target => ({ key, keyType: 1 });

const RETRIABLE: ReadonlySet<string> = new Set<ErrorName>([
  'UNKNOWN_TOPIC_OR_PARTITION',
  'LEADER_NOT_AVAILABLE',
  'NOT_LEADER_OR_FOLLOWER',
  'REQUEST_TIMED_OUT',
  'COORDINATOR_LOAD_IN_PROGRESS',
  'COORDINATOR_NOT_AVAILABLE',
  'NOT_COORDINATOR',
  'NOT_ENOUGH_REPLICAS',
  'NOT_ENOUGH_REPLICAS_AFTER_APPEND',
  'NOT_CONTROLLER',
  'CONCURRENT_TRANSACTIONS',
  'KAFKA_STORAGE_ERROR',
  'OFFSET_NOT_AVAILABLE',
  'UNKNOWN_LEADER_EPOCH',
  'UNKNOWN_TOPIC_ID',
  'UNSTABLE_OFFSET_COMMIT',
]);

interface Result {
  readonly errorCode: number;
}

export class KafkaClient {
  readonly #world: World;
  readonly #connections = new Map<NodeProcess, KafkaConnection>();
  readonly #routes = new Map<Target, number>();

  constructor(world: World) {
    this.#world = world;
  }

  /** Makes one attempt. Undefined if the node is down or no response arrives. */
  async send<Req extends Fields, Res extends Fields>(
    nodeId: number,
    messages: ApiMessages<Req, Res>,
    version: number,
    body: StructInput<Req>,
  ): Promise<StructValue<Res> | undefined> {
    const process = this.#world.nodes.find(({ id }) => id === nodeId)?.process;
    if (process === undefined) return undefined;
    const connection =
      this.#connections.get(process) ?? new KafkaConnection(this.#world, process.actor, process.kafka);
    this.#connections.set(process, connection);
    return connection.request(messages, version, body);
  }

  /** Repeats an attempt until it succeeds. An error that real clients treat as fatal fails the history. */
  async retry<Outcome extends Result>(
    name: string,
    target: Target,
    attempt: (nodeId: number) => Promise<Outcome | undefined>,
  ): Promise<Outcome> {
    for (let backoffMs = 20; ; backoffMs = Math.min(3 * backoffMs, 700)) {
      const nodeId = await this.locate(target);
      const result = await attempt(nodeId);
      const outcome = result === undefined ? 'no response' : errorName(result.errorCode);
      this.#world.trace(`${name} at node ${nodeId}: ${outcome}`);
      if (result?.errorCode === 0) return result;
      if (result !== undefined && !RETRIABLE.has(outcome)) throw new Error(`${name} failed with ${outcome}`);
      this.#routes.delete(target);
      await this.#world.backOff(backoffMs);
    }
  }

  /** Sends a request until the part of the response that `select` returns has no error. */
  call<Req extends Fields, Res extends Fields, Outcome extends Result>(
    target: Target,
    messages: ApiMessages<Req, Res>,
    version: number,
    body: StructInput<Req>,
    select: (response: StructValue<Res>) => Outcome | undefined,
  ): Promise<Outcome> {
    return this.retry(messages.request.name, target, async (nodeId) => {
      const response = await this.send(nodeId, messages, version, body);
      return response && select(response);
    });
  }

  /** The node that last served the target, or else a random node's view of it; -1 if unknown. */
  async locate(target: Target): Promise<number> {
    const { id } = this.#world.random.pick(this.#world.nodes);
    if (target === 'any') return id;
    const nodeId = this.#routes.get(target) ?? (await this.#lookUp(id, target)) ?? -1;
    this.#routes.set(target, nodeId);
    return nodeId;
  }

  async #lookUp(nodeId: number, target: Exclude<Target, 'any'>): Promise<number | undefined> {
    if ('key' in target) return (await this.send(nodeId, api.findCoordinator, 3, target))?.nodeId;
    const request = { topics: [{ name: target.topic }], allowAutoTopicCreation: false };
    return (await this.send(nodeId, api.metadata, 12, request))?.topics[0]?.partitions[target.partition]
      ?.leaderId;
  }

  /** Creates a topic with three replicas. Call it before faults start. */
  async createTopic(
    topic: string,
    count: number,
    config: Record<string, string> = {},
    replicationFactor = 3,
  ): Promise<TopicPartition[]> {
    await this.call(
      'any',
      api.createTopics,
      7,
      createTopicRequest(topic, count, config, replicationFactor),
      ({ topics }) => topics[0],
    );
    return Array.from({ length: count }, (_, partition) => ({ topic, partition }));
  }

  /** Fetches once, as a read_committed consumer. An outdated leader epoch yields no records. */
  async fetch(source: TopicPartition, offset: number, options: FetchOptions = {}) {
    const request = fetchOf(source.topic, offset, {
      partition: source.partition,
      isolationLevel: 1,
      ...options,
    });
    const result = await this.call(source, api.fetch, 12, request, ({ responses }) => {
      const partition = responses[0]!.partitions[0]!;
      return partition.errorCode === ERROR_CODES.FENCED_LEADER_EPOCH
        ? { ...partition, errorCode: 0 }
        : partition;
    });
    const batches = decodeBatches(result.records ?? Buffer.alloc(0));
    const records = committedRecords(batches, result.abortedTransactions ?? [], offset);
    return { records, nextOffset: batches.at(-1)?.nextOffset ?? offset };
  }

  listOffset(source: TopicPartition, position: 'earliest' | 'latest') {
    const request = offsetsOf(source.topic, position === 'latest' ? -1 : -2, source);
    return this.call(source, api.listOffsets, 7, request, ({ topics }) => topics[0]?.partitions[0]);
  }

  /** Reads all committed records. Waits for open transactions to end. */
  async readAll(source: TopicPartition): Promise<FetchedRecord[]> {
    const records: FetchedRecord[] = [];
    let { offset } = await this.listOffset(source, 'earliest');
    const end = await this.listOffset(source, 'latest');
    while (offset < end.offset) {
      const fetched = await this.fetch(source, offset, { maxWaitMs: 1_000, minBytes: 1 });
      records.push(...fetched.records);
      offset = fetched.nextOffset;
    }
    return records;
  }

  /** Makes one attempt to read a group's stable offset. */
  async fetchOffset(nodeId: number, groupId: string, { topic, partition }: TopicPartition) {
    const topics = [{ name: topic, partitionIndexes: [partition] }];
    const response = await this.send(nodeId, api.offsetFetch, 7, { groupId, topics, requireStable: true });
    return (
      response &&
      (response.topics[0]?.partitions[0] ?? { errorCode: response.errorCode, committedOffset: -1 })
    );
  }
}

export function createTopicRequest(
  topic: string,
  numPartitions: number,
  config: Record<string, string> = {},
  replicationFactor = 3,
) {
  const configs = Object.entries({ 'segment.bytes': '1024', ...config }).map(([name, value]) => ({
    name,
    value,
  }));
  const topics = [{ name: topic, numPartitions, replicationFactor, assignments: [], configs }];
  return { topics, timeoutMs: 1_000, validateOnly: false };
}
