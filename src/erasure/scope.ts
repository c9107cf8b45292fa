// The topics that an erasure searches.
import { WITHHELD_PREFIX } from '../../protocols/mapping/withheld-topic.ts';
import type { Hub, TopicView } from '../../protocols/port/index.ts';
import type { BrokerConfig } from '../config/broker-config.ts';
import { ENABLING_CONFIG } from '../features/queues/dead-letters.ts';
import { ownTemplates } from '../hub/erasures/templates.ts';

export const RETAINED_TOPIC = '__mqtt_retained';

/** The templates of the devices' own topics. A device that has moved may also have withheld readings. */
export function erasedTemplates(hub: Hub, names: readonly string[]): readonly string[] {
  const { certain } = ownTemplates(hub);
  const hasMoved = names.some((name) => hub.users.deviceLogins?.customers.formerTimeOf(name));
  return hasMoved ? [...certain, ...certain.map((template) => WITHHELD_PREFIX + template)] : certain;
}

/** The Kafka topics that can hold a record of the filters, or a dead letter or reject of one. */
export function searchedTopics(
  { topics, mapping }: Hub,
  { sinks = [] }: Pick<BrokerConfig, 'sinks'>,
  filters: readonly string[],
): TopicView[] {
  const names = new Set<string | undefined>(sinks.map(({ deadLetterTopic }) => deadLetterTopic));
  for (const filter of filters) for (const { topic } of mapping.topicsFor(filter)) names.add(topic);
  for (const { name, config } of topics.list()) {
    names.add(config.validation?.rejectsTopic);
    const enabling = topics.describeConfig(name)?.find((entry) => entry.name === ENABLING_CONFIG);
    if (enabling?.value.toLowerCase() === 'true') names.add(name);
  }
  return topics.list().filter(({ name, internal }) => !internal && names.has(name));
}
