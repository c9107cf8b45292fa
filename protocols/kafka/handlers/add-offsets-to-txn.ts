// AddOffsetsToTxn adds a group's offsets partition to a transaction, so that it receives a marker. KIP-890 clients rely
// on TxnOffsetCommit instead.

import { authorize, defineApi } from '../api.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { AddOffsetsToTxnRequest, AddOffsetsToTxnResponse } from '../messages/add-offsets-to-txn.ts';
import { downgradeProducerFenced } from '../transactions/fence-codes.ts';

const FENCED_VERSION_MIN = 2;

export const addOffsetsToTxn = defineApi({
  key: 25,
  name: 'AddOffsetsToTxn',
  min: 0,
  max: 4,
  request: AddOffsetsToTxnRequest,
  response: AddOffsetsToTxnResponse,
  async handle(request, call): Promise<AddOffsetsToTxnResponse> {
    const { transactionalId, groupId } = request;
    if (!authorize(call, 'write', 'transactional-id', transactionalId))
      return { errorCode: ERROR_CODES.TRANSACTIONAL_ID_AUTHORIZATION_FAILED };
    if (!authorize(call, 'read', 'group', groupId))
      return { errorCode: ERROR_CODES.GROUP_AUTHORIZATION_FAILED };
    const { transactions, transactionalOffsets } = call.kafka;
    const code = await transactions.add(request, [transactionalOffsets.offsetsPartitionOf(groupId)], 0, [
      groupId,
    ]);
    return { errorCode: downgradeProducerFenced(code, call.version, FENCED_VERSION_MIN) };
  },
});
