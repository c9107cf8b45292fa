// The topics that an erasure searches.
import { deviceTopicsOf, NAME_LEVEL } from '../../protocols/mapping/device-topics.ts';
import type { Hub, HubSettings, TopicView } from '../../protocols/port/index.ts';
import type { BrokerConfig } from '../config/broker-config.ts';
import { ENABLING_CONFIG } from '../features/queues/dead-letters.ts';

export const RETAINED_TOPIC = '__mqtt_retained';

/** The templates of a device's readings, status, commands, receipts and client events. */
export function erasedTemplates(settings: HubSettings): string[] {
  const { readings, status, commands } = deviceTopicsOf(settings).templates;
  const hubTopics = [settings.receiptsTopic ?? [], settings.clientEventsTopic ?? []].flat();
  const all = [...readings, ...status, ...commands, ...hubTopics.map((topic) => `${topic}/${NAME_LEVEL}`)];
  return [...new Set(all)];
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
