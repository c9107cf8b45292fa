// The checks that a client's PUBLISH shares with a direct publish. They allocate only to reject.

import type { Hub, Principal } from '../../../port/index.ts';
import { isRetriableCreation } from '../../../writes/error-classes.ts';
import { toSentence } from '../../../writes/topic-rules.ts';
import { REASON, REASON_BY_ERROR } from '../../reason-codes.ts';
import type { PublishRejection, Route } from '../../sessions/publish/routes.ts';
import { authorizeAutoCreate, authorizePublish } from '../security/topic-access.ts';

type Verdict = PublishRejection | undefined;

/**
 * Checks the topic name and the access rules, for a `$delayed/` topic also those of its target. With `namesUser`, a
 * denial says who was denied.
 */
export function checkTopic(
  hub: Hub,
  principal: Principal,
  namedRoute: Route,
  hasPayload: boolean,
  namesUser = false,
): Verdict {
  const route = namedRoute.target;
  if (route.rejectionCode !== 0) {
    const message =
      route.delay === undefined
        ? `Topic "${route.key}" is reserved, too long or has no inbound mapping`
        : `Topic "${route.key}" must have the form $delayed/<seconds>/<topic>`;
    return { reasonCode: route.rejectionCode, message, isInvalidDelay: route.delay !== undefined };
  }
  if (authorizePublish(hub, principal, namedRoute, hasPayload)) return undefined;
  const denial = namesUser ? `${principal.name} is not authorized` : 'Not authorized';
  return { reasonCode: REASON.NOT_AUTHORIZED, message: `${denial} to publish to "${namedRoute.key}"` };
}

/**
 * Checks the rules of the Kafka topic, once `route.partition` has found it. A message always has a key,
 * and `mqtt.user_properties_max` cannot exceed the limit on headers.
 */
export function checkMessage({ rules }: Route, sizeBytes: number): Verdict {
  const { topic, closed, bytesMax } = rules!;
  if (closed !== undefined) return { reasonCode: REASON.TOPIC_NAME_INVALID, message: toSentence(closed) };
  if (sizeBytes <= bytesMax) return undefined;
  const message = `Message exceeds max.message.bytes of topic "${topic.name}"`;
  return { reasonCode: REASON_BY_ERROR['too-large'], message, isTooLarge: true };
}

/** Auto-creates the route's Kafka topic. A denial is returned synchronously. */
export function createTopic(
  hub: Hub,
  principal: Principal,
  route: Route,
): PublishRejection | Promise<Verdict> {
  if (!authorizeAutoCreate(hub, principal, route))
    return {
      reasonCode: REASON.NOT_AUTHORIZED,
      message: `Not authorized to create topic "${route.kafkaTopic}"`,
    };
  return route.ensureTopic(principal).then((result) => {
    if (!('error' in result)) return undefined;
    const reasonCode = REASON_BY_ERROR[result.error];
    if (isRetriableCreation(result.error)) return { reasonCode, message: result.message, isRetriable: true };
    return { reasonCode, message: result.message, isTopicRefused: reasonCode !== REASON.TOPIC_NAME_INVALID };
  });
}
