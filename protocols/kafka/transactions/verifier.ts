// Asks a transaction's coordinator, on this node or a peer, whether a producer may write to partitions led here.

import type { Hub, Partition } from '../../port/index.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { syncMetadata } from '../metadata-sync.ts';
import type { VerificationGuards } from './guards.ts';
import type { TopicPartition, TransactionalProducer } from './transaction.ts';
import type { TransactionVerification } from './verification.ts';

interface VerifyRequest {
  readonly producer: TransactionalProducer;
  readonly partitions: readonly (TopicPartition & { readonly topicId: string })[];
  readonly mode: 'add' | 'verify';
  readonly groups: readonly string[];
}

interface VerifyReply {
  readonly code: ErrorCode;
  readonly coordinatorEpoch: number;
}

export interface Verified extends VerifyReply {
  /** Whether the result still holds. Check it in the tick of the append. */
  isCurrent(): boolean;
}

const METHOD = 'kafka.verify';
const REQUEST_TIMEOUT_MS = 2_000;
const UNAVAILABLE: VerifyReply = { code: ERROR_CODES.COORDINATOR_NOT_AVAILABLE, coordinatorEpoch: -1 };

export class TransactionVerifier {
  readonly #hub: Hub;
  readonly #coordinator: TransactionVerification;
  readonly #guards: VerificationGuards;
  readonly #stopServing: (() => void) | undefined;

  constructor(hub: Hub, coordinator: TransactionVerification, guards: VerificationGuards) {
    this.#hub = hub;
    this.#coordinator = coordinator;
    this.#guards = guards;
    const peers = hub.cluster.multiNode?.peers;
    this.#stopServing = peers?.handle(METHOD, (request: VerifyRequest) => this.#receive(request));
  }

  close(): void {
    this.#stopServing?.();
  }

  /** Adds the partitions and groups to the transaction, or verifies that it has all of the partitions. */
  async check(
    { transactionalId, producerId, producerEpoch }: TransactionalProducer,
    partitions: readonly Partition[],
    mode: VerifyRequest['mode'],
    groups: readonly string[] = [],
  ): Promise<Verified> {
    const request: VerifyRequest = {
      producer: { transactionalId, producerId, producerEpoch },
      partitions: partitions.map(({ topic, topicId, partition }) => ({ topic, topicId, partition })),
      mode,
      groups,
    };
    let isCurrent = this.#guards.take(producerId, partitions);
    let reply = await this.#send(request);
    // The previous transaction's markers often arrive during the first request.
    if (reply.code === ERROR_CODES.NONE && !isCurrent()) {
      isCurrent = this.#guards.take(producerId, partitions);
      reply = await this.#send({ ...request, mode: 'verify' });
    }
    return { ...reply, isCurrent };
  }

  async #send(request: VerifyRequest): Promise<VerifyReply> {
    const { cluster } = this.#hub;
    if (cluster.multiNode === undefined) return this.#askCoordinator(request);
    const nodeId = cluster.coordinatorOf('transaction', request.producer.transactionalId);
    if (nodeId === cluster.nodeId) return this.#askCoordinator(request);
    if (nodeId < 0) return UNAVAILABLE;
    const result = await cluster.multiNode.peers.request<VerifyRequest, VerifyReply>(
      nodeId,
      METHOD,
      request,
      REQUEST_TIMEOUT_MS,
    );
    return result.failed === undefined ? result.reply : UNAVAILABLE;
  }

  /** Transactions name their topics, so a coordinator unaware of a recreation would send markers to the old topic. */
  async #receive(request: VerifyRequest): Promise<VerifyReply> {
    const knowsTopics = (): boolean =>
      request.partitions.every(({ topicId }) => this.#hub.topics.getById(topicId) !== undefined);
    if (!knowsTopics()) await syncMetadata(this.#hub);
    return knowsTopics() ? this.#askCoordinator(request) : UNAVAILABLE;
  }

  async #askCoordinator({ producer, partitions, mode, groups }: VerifyRequest): Promise<VerifyReply> {
    const coordinatorEpoch = this.#coordinator.coordinatorEpochOf(producer.transactionalId);
    const codes =
      mode === 'add'
        ? [await this.#coordinator.add(producer, partitions, 2, groups)]
        : await this.#coordinator.verify(producer, partitions);
    return { code: codes.find((code) => code !== ERROR_CODES.NONE) ?? ERROR_CODES.NONE, coordinatorEpoch };
  }
}

/** NONE if the write may be appended in this tick. */
export function verifiedCode({ code, isCurrent }: Verified): ErrorCode {
  return code === ERROR_CODES.NONE && !isCurrent() ? ERROR_CODES.CONCURRENT_TRANSACTIONS : code;
}
