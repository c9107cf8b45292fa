// TxnOffsetCommit stores offsets that take effect when the transaction commits (KIP-98). Version 3 validates group
// membership (KIP-447), and version 5 adds the group to the transaction implicitly (KIP-890).

import { authorize, defineApi } from '../api.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { TxnOffsetCommitRequest, TxnOffsetCommitResponse } from '../messages/txn-offset-commit.ts';
import { namesUnknownPartition } from '../metadata-sync.ts';
import { commitOffsets, rejectCommit } from '../requests/offset-commits.ts';

export const txnOffsetCommit = defineApi({
  key: 28,
  name: 'TxnOffsetCommit',
  min: 0,
  max: 5,
  request: TxnOffsetCommitRequest,
  response: TxnOffsetCommitResponse,
  needsSync: namesUnknownPartition,
  async handle(request, call): Promise<TxnOffsetCommitResponse> {
    const { transactionalId, groupId } = request;
    if (!authorize(call, 'write', 'transactional-id', transactionalId))
      return rejectCommit(request, ERROR_CODES.TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    if (!authorize(call, 'read', 'group', groupId))
      return rejectCommit(request, ERROR_CODES.GROUP_AUTHORIZATION_FAILED);
    const { transactionalOffsets, transactions } = call.kafka;
    return commitOffsets(request, call, (identity, items) =>
      transactionalOffsets.commit(request, groupId, identity, items, transactions.verifier),
    );
  },
});
