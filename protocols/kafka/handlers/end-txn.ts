// EndTxn responds once the decision is durable. Markers are written afterwards, and the producer's next request waits
// for them. Version 5 returns the bumped epoch, or a new producer id if the epoch is exhausted (KIP-890).

import { authorize, defineApi } from '../api.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { EndTxnRequest, EndTxnResponse } from '../messages/end-txn.ts';
import { downgradeProducerFenced } from '../transactions/fence-codes.ts';

const FENCED_VERSION_MIN = 2;
const EPOCH_BUMP_VERSION_MIN = 5;

export const endTxn = defineApi({
  key: 26,
  name: 'EndTxn',
  min: 0,
  max: 5,
  request: EndTxnRequest,
  response: EndTxnResponse,
  async handle(request, call): Promise<EndTxnResponse> {
    const { transactionalId, producerId, producerEpoch, committed } = request;
    if (!authorize(call, 'write', 'transactional-id', transactionalId))
      return { errorCode: ERROR_CODES.TRANSACTIONAL_ID_AUTHORIZATION_FAILED };
    const bumpsEpoch = call.version >= EPOCH_BUMP_VERSION_MIN;
    const result = await call.kafka.transactions.end(transactionalId, {
      producerId,
      producerEpoch,
      outcome: committed ? 'commit' : 'abort',
      clientVersion: bumpsEpoch ? 2 : 0,
    });
    const errorCode = downgradeProducerFenced(result.errorCode, call.version, FENCED_VERSION_MIN);
    return bumpsEpoch ? { ...result, errorCode } : { errorCode };
  },
});
