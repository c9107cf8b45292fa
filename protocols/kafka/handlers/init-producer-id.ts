// InitProducerId (KIP-98). As in Kafka, an idempotent producer always gets a new id with epoch 0; it bumps its epoch
// locally (KIP-360). For a transactional id, the coordinator fences the previous producer and aborts its open
// transaction, returning CONCURRENT_TRANSACTIONS meanwhile.

import { authorize, authorizeCluster, type Call, defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { reportInternalError } from '../internal-errors.ts';
import { InitProducerIdRequest, InitProducerIdResponse } from '../messages/init-producer-id.ts';
import { downgradeProducerFenced } from '../transactions/fence-codes.ts';

/** First version that supports PRODUCER_FENCED. */
const FENCED_VERSION_MIN = 4;

export const initProducerId = defineApi({
  key: 22,
  name: 'InitProducerId',
  min: 0,
  max: 5,
  request: InitProducerIdRequest,
  response: InitProducerIdResponse,
  async handle(request, call): Promise<InitProducerIdResponse> {
    const { transactions } = call.kafka;
    const { transactionalId, transactionTimeoutMs, producerId, producerEpoch } = request;
    if (transactionalId !== null && !authorize(call, 'write', 'transactional-id', transactionalId))
      return failure(ERROR_CODES.TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    if (transactionalId === null && !mayProduceIdempotently(call))
      return failure(ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED);
    if (producerId === -1 ? producerEpoch !== -1 : producerEpoch === -1)
      return failure(ERROR_CODES.INVALID_REQUEST);
    if (transactionalId === null) return initIdempotentProducer(call);
    const expected = producerId === -1 ? undefined : { producerId, producerEpoch };
    const result = await transactions.initProducerId(
      { transactionalId, timeoutMs: transactionTimeoutMs, expected },
      call.owner,
    );
    return {
      ...result,
      errorCode: downgradeProducerFenced(result.errorCode, call.version, FENCED_VERSION_MIN),
    };
  },
});

/** Permission to write to any topic is enough (KIP-679). */
function mayProduceIdempotently(call: Call): boolean {
  return (
    call.kafka.hub.access.allowsAny(call.principal, 'write', 'topic') ||
    authorizeCluster(call, 'idempotent-write')
  );
}

async function initIdempotentProducer({ kafka: { hub } }: Call): Promise<InitProducerIdResponse> {
  try {
    const producerId = await hub.cluster.allocateProducerId();
    return { errorCode: ERROR_CODES.NONE, producerId, producerEpoch: 0 };
  } catch (error) {
    const code = reportInternalError(hub, 'InitProducerId', error);
    // In a cluster, ids run out while the metadata store is down, and the producer should retry.
    return failure(hub.cluster.multiNode === undefined ? code : ERROR_CODES.COORDINATOR_LOAD_IN_PROGRESS);
  }
}

function failure(errorCode: ErrorCode): InitProducerIdResponse {
  return { errorCode, producerId: -1, producerEpoch: -1 };
}
