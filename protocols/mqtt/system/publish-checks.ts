// The checks that a client's PUBLISH shares with a direct publish. They allocate only to reject.

import type { Hub, Partition, Principal } from '../../port/index.ts';
import type { PublishRejection, Route } from '../publish/routes.ts';
import { REASON, REASON_BY_ERROR } from '../reason-codes.ts';
import { authorizeAutoCreate, authorizePublish } from '../security/topic-access.ts';

type Verdict = PublishRejection | undefined;

/** Checks the topic name and the access rules. With `namesUser`, a denial says who was denied. */
export function checkTopic(hub: Hub, principal: Principal, route: Route, namesUser = false): Verdict {
  if (route.rejectionCode !== 0) {
    const message =
      route.delay === undefined
        ? `Topic "${route.key}" is reserved, too long or has no inbound mapping`
        : `Topic "${route.key}" must have the form $delayed/<seconds>/<topic>`;
    return { reasonCode: route.rejectionCode, message };
  }
  if (authorizePublish(hub, principal, route)) return undefined;
  const denial = namesUser ? `${principal.name} is not authorized` : 'Not authorized';
  return { reasonCode: REASON.NOT_AUTHORIZED, message: `${denial} to publish to "${route.key}"` };
}

export function checkSize(route: Route, partition: Partition, sizeBytes: number): Verdict {
  if (sizeBytes <= route.messageBytesMax) return undefined;
  const message = `Message exceeds max.message.bytes of topic "${partition.topic}"`;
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
    return { reasonCode, message: result.message, isRetriable: reasonCode !== REASON.TOPIC_NAME_INVALID };
  });
}
