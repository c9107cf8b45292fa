// DeleteShareGroupOffsets (KIP-932) deletes the progress of a group without members in whole topics.
import { authorize, defineApi } from '../api.ts';
import {
  DeleteShareGroupOffsetsRequest,
  DeleteShareGroupOffsetsResponse,
} from '../messages/delete-share-group-offsets.ts';
import { auditItem } from '../security/audit.ts';
import { failure, GROUP_DENIED, NO_FAILURE, queueFailure, TOPIC_DENIED } from '../shares/errors.ts';
import { ZERO_UUID } from '../wire/reader.ts';

export const deleteShareGroupOffsets = defineApi({
  key: 92,
  name: 'DeleteShareGroupOffsets',
  min: 0,
  max: 0,
  request: DeleteShareGroupOffsetsRequest,
  response: DeleteShareGroupOffsetsResponse,
  needsSync: () => true,
  audit({ groupId }, { responses }, call) {
    for (const result of responses)
      auditItem(call, 'queue-offsets-deleted', result, { queue: groupId, topic: result.topicName });
  },
  async handle({ groupId, topics }, call): Promise<DeleteShareGroupOffsetsResponse> {
    const { hub } = call.kafka;
    if (!authorize(call, 'delete', 'group', groupId)) return { ...GROUP_DENIED, responses: [] };
    if (groupId === '') return { ...failure('INVALID_GROUP_ID'), responses: [] };
    const targets = topics.map(({ topicName }) => {
      const isAllowed = authorize(call, 'read', 'topic', topicName);
      return { topicName, isAllowed, topicId: isAllowed ? hub.topics.get(topicName)?.topicId : undefined };
    });
    const reply = await hub.queues.ask('forget', groupId, {
      topicIds: targets.flatMap(({ topicId }) => topicId ?? []),
    });
    if ('error' in reply) return { ...queueFailure(reply), responses: [] };
    const deleted = new Set(reply.topicIds);
    const unknown = failure('UNKNOWN_TOPIC_OR_PARTITION', 'The group has no offsets in this topic.');
    const responses = targets.map(({ topicName, isAllowed, topicId = ZERO_UUID }) =>
      deleted.has(topicId)
        ? { topicName, topicId, ...NO_FAILURE }
        : { topicName, topicId: ZERO_UUID, ...(isAllowed ? unknown : TOPIC_DENIED) },
    );
    return { ...NO_FAILURE, responses };
  },
});
