// DeleteTopics, by name or, from version 6, by topic id (KIP-516). A topic listed more than once is not deleted.

import { withDeadline } from '../../../storage/base/timeout.ts';
import type { TopicView } from '../../port/index.ts';
import { authorize, type Call, defineApi, hasClusterRule } from '../api.ts';
import { ERROR_CODES, type ErrorCode, TOPIC_ERROR_CODES } from '../error-codes.ts';
import { reportInternalError } from '../internal-errors.ts';
import { DeleteTopicsRequest, DeleteTopicsResponse } from '../messages/delete-topics.ts';
import { auditItem } from '../security/audit.ts';
import { ZERO_UUID } from '../wire/reader.ts';

const BY_ID_VERSION_MIN = 6;

type TopicResult = DeleteTopicsResponse['responses'][number];

interface TopicRef {
  readonly name: string | null;
  readonly topicId: string;
}

export const deleteTopics = defineApi({
  key: 20,
  name: 'DeleteTopics',
  min: 1,
  max: 6,
  request: DeleteTopicsRequest,
  response: DeleteTopicsResponse,
  audit(_request, { responses }, call) {
    for (const result of responses) auditItem(call, 'topic-deleted', result, { topic: result.name });
  },
  needsSync: () => true,
  async handle(request, call): Promise<DeleteTopicsResponse> {
    const refs: readonly TopicRef[] =
      call.version >= BY_ID_VERSION_MIN
        ? request.topics
        : request.topicNames.map((name) => ({ name, topicId: ZERO_UUID }));
    const byTopic = Map.groupBy(refs, (ref) => findTopic(call, ref)?.topicId ?? `${ref.topicId}/${ref.name}`);
    const responses = await Promise.all(
      [...byTopic.values()].map((duplicates) => deleteUnlessDuplicated(request, call, duplicates)),
    );
    return { responses };
  },
});

/** @param duplicates all references to one topic; at least one */
async function deleteUnlessDuplicated(
  request: DeleteTopicsRequest,
  call: Call,
  duplicates: readonly TopicRef[],
): Promise<TopicResult> {
  const ref = mergeRefs(duplicates);
  return duplicates.length > 1
    ? failure(ref, ERROR_CODES.INVALID_REQUEST, 'Duplicate topic name or id.')
    : deleteTopic(request, call, ref);
}

function mergeRefs(refs: readonly TopicRef[]): TopicRef {
  return {
    name: refs.find(({ name }) => name !== null)?.name ?? null,
    topicId: refs.find(({ topicId }) => topicId !== ZERO_UUID)?.topicId ?? ZERO_UUID,
  };
}

function findTopic(call: Call, { name, topicId }: TopicRef): TopicView | undefined {
  const { topics } = call.kafka.hub;
  return name === null ? topics.getById(topicId) : topics.get(name);
}

async function deleteTopic(request: DeleteTopicsRequest, call: Call, ref: TopicRef): Promise<TopicResult> {
  const { hub } = call.kafka;
  const view = findTopic(call, ref);
  const problem = checkRef(ref);
  if (problem !== undefined) return failure(ref, ERROR_CODES.INVALID_REQUEST, problem);
  const name = view?.name ?? ref.name;
  if (name !== null && !mayDelete(call, name, view !== undefined))
    return failure(ref, ERROR_CODES.TOPIC_AUTHORIZATION_FAILED, 'Topic authorization failed.');
  if (view === undefined) {
    const code = ref.name === null ? ERROR_CODES.UNKNOWN_TOPIC_ID : ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION;
    return failure(ref, code, 'This server does not host this topic.');
  }
  try {
    const deleteError = await withDeadline(hub.clock, request.timeoutMs, hub.topics.delete(view.name));
    if (deleteError === 'deadline')
      return failure(ref, ERROR_CODES.REQUEST_TIMED_OUT, 'The request timed out; it may still take effect.');
    if (deleteError !== undefined)
      return failure(ref, TOPIC_ERROR_CODES[deleteError.error], deleteError.message);
    return { name: view.name, topicId: view.topicId, errorCode: ERROR_CODES.NONE };
  } catch (error) {
    return failure(ref, reportInternalError(hub, `DeleteTopics of ${view.name}`, error), null);
  }
}

/** A client that may describe a topic learns that it is missing, even without permission to delete it. */
function mayDelete(call: Call, name: string, exists: boolean): boolean {
  if (hasClusterRule(call, 'delete')) return true;
  return (!exists || authorize(call, 'delete', 'topic', name)) && authorize(call, 'describe', 'topic', name);
}

function checkRef({ name, topicId }: TopicRef): string | undefined {
  if (name !== null && topicId !== ZERO_UUID) return 'You may not specify both topic name and topic id.';
  return name === null && topicId === ZERO_UUID ? 'Neither topic name nor id were specified.' : undefined;
}

function failure(
  { name, topicId }: TopicRef,
  errorCode: ErrorCode,
  errorMessage: string | null,
): TopicResult {
  return { name, topicId, errorCode, errorMessage };
}
