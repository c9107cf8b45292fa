// FindCoordinator for groups and transactions, batched from version 4 (KIP-699).

import { authorize, type Call, CLOSE_CONNECTION, defineApi, type Reply } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { FindCoordinatorRequest, FindCoordinatorResponse } from '../messages/find-coordinator.ts';
import { brokers, isIsolatedSelf } from '../requests/nodes.ts';

const GROUP_KEY_TYPE = 0;
const TRANSACTION_KEY_TYPE = 1;
const BATCHED_VERSION_MIN = 4;

type Coordinator = NonNullable<FindCoordinatorResponse['coordinators']>[number];

export const findCoordinator = defineApi({
  key: 10,
  name: 'FindCoordinator',
  min: 0,
  max: 6,
  request: FindCoordinatorRequest,
  response: FindCoordinatorResponse,
  handle(request, call): Reply<FindCoordinatorResponse> {
    const isBatched = call.version >= BATCHED_VERSION_MIN;
    const keys = isBatched ? request.coordinatorKeys : [request.key];
    const coordinators = keys.map((key) => authorizeAndLookUp(call, request.keyType, key));
    if (!call.isFirstRequest && coordinators.some(({ nodeId }) => isIsolatedSelf(call, nodeId)))
      return CLOSE_CONNECTION;
    if (isBatched) return { coordinators };
    const { key: _key, ...coordinator } = coordinators[0]!;
    return coordinator;
  },
});

function authorizeAndLookUp(call: Call, keyType: number, key: string): Coordinator {
  switch (keyType) {
    case GROUP_KEY_TYPE:
      return authorize(call, 'describe', 'group', key)
        ? lookUpCoordinator(call, 'group', key)
        : failure(key, ERROR_CODES.GROUP_AUTHORIZATION_FAILED, 'Group authorization failed.');
    case TRANSACTION_KEY_TYPE:
      return authorize(call, 'describe', 'transactional-id', key)
        ? lookUpCoordinator(call, 'transaction', key)
        : failure(
            key,
            ERROR_CODES.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
            'Transactional Id authorization failed.',
          );
    default:
      return failure(key, ERROR_CODES.INVALID_REQUEST, `Unsupported coordinator type ${keyType}.`);
  }
}

function lookUpCoordinator(call: Call, kind: 'group' | 'transaction', key: string): Coordinator {
  const nodeId = call.kafka.hub.cluster.coordinatorOf(kind, key);
  const broker = brokers(call).find((candidate) => candidate.nodeId === nodeId);
  if (broker === undefined || (call.isFirstRequest && isIsolatedSelf(call, nodeId)))
    return failure(key, ERROR_CODES.COORDINATOR_NOT_AVAILABLE, `The ${kind} coordinator is not available.`);
  return {
    key,
    nodeId,
    host: broker.host,
    port: broker.port,
    errorCode: ERROR_CODES.NONE,
    errorMessage: null,
  };
}

function failure(key: string, errorCode: ErrorCode, errorMessage: string): Coordinator {
  return { key, nodeId: -1, host: '', port: -1, errorCode, errorMessage };
}
