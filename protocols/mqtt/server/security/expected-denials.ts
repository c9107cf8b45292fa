// Recognises the denied subscriptions that are no sign of a missing rule.
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import { kafkaTopicsOf } from '../../../mapping/overlap.ts';
import { filterPattern } from '../../../mapping/reach.ts';
import type { ConnectedClient } from '../../client.ts';

/** Home Assistant's birth message, which only its user may publish. */
const HOME_ASSISTANT_STATUS = 'homeassistant/status';

/**
 * A JWT's holder is usually a web page, whose visitor can ask for anything. Home Assistant subscribes to the discovery
 * topics of every make that it knows, and misses nothing where no topic exists. An added device is neither.
 */
export function isExpectedDenial(
  { context, session, authentication }: ConnectedClient,
  filter: string,
): boolean {
  const { hub } = context;
  const { principal } = session;
  if (hub.users.devices.added.has(principal.name)) return false;
  if (authentication.mechanism === 'jwt') return true;
  const { mappings } = mappingOf(hub);
  const statusTopic = mappings.map(HOME_ASSISTANT_STATUS).kafkaTopic;
  if (!hub.access.allowsMqtt(principal, 'write', HOME_ASSISTANT_STATUS, statusTopic)) return false;
  const topics = kafkaTopicsOf(filterPattern(filter), mappings.rules);
  return topics?.every((name) => hub.topics.get(name) === undefined) === true;
}
