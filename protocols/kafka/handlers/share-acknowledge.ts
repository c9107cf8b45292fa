// ShareAcknowledge (KIP-932). Responds once the acknowledgements are durable.
import { defineApi } from '../api.ts';
import { ShareAcknowledgeRequest, ShareAcknowledgeResponse } from '../messages/share-acknowledge.ts';
import { acknowledge, currentLeaderOf, groupByTopic, sessionKeyOf } from '../requests/share-requests.ts';
import { type Failure, failure, NO_FAILURE } from '../shares/errors.ts';
import { CLOSING_EPOCH, OPENING_EPOCH, partitionKey } from '../shares/sessions.ts';

export const shareAcknowledge = defineApi({
  key: 79,
  name: 'ShareAcknowledge',
  min: 1,
  max: 2,
  request: ShareAcknowledgeRequest,
  response: ShareAcknowledgeResponse,
  async handle(request, call): Promise<ShareAcknowledgeResponse> {
    const { shareSessions } = call.kafka;
    const epoch = request.shareSessionEpoch;
    const key = sessionKeyOf(request, call);
    if (typeof key !== 'string') return refusal(key);
    const session =
      epoch === OPENING_EPOCH ? failure('INVALID_SHARE_SESSION_EPOCH') : shareSessions.advance(key, epoch);
    if ('errorCode' in session) return refusal(session);
    const { partitions, lockMs = 0 } = await acknowledge(await session.worker, request, call);
    if (epoch === CLOSING_EPOCH) await shareSessions.close(session);
    const ids = request.topics.flatMap(({ topicId, partitions }) =>
      partitions.map(({ partitionIndex }) => ({ topicId, partition: partitionIndex })),
    );
    const responses = groupByTopic(ids, (id) => {
      const { errorCode, errorMessage } = partitions.get(partitionKey(id)) ?? NO_FAILURE;
      const currentLeader = currentLeaderOf(call, id, errorCode);
      return { partitionIndex: id.partition, errorCode, errorMessage, currentLeader };
    });
    return { ...NO_FAILURE, acquisitionLockTimeoutMs: lockMs, responses, nodeEndpoints: [] };
  },
});

function refusal(problem: Failure): ShareAcknowledgeResponse {
  return { ...problem, acquisitionLockTimeoutMs: 0, responses: [], nodeEndpoints: [] };
}
