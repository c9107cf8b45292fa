// Collects the mapping's settings from their sections.
import type { MappingSettings } from '../../protocols/mapping/mappings.ts';
import type { BrokerConfig } from './broker-config.ts';

export function mappingSettingsOf({ mqtt, topics }: BrokerConfig): Omit<MappingSettings, 'history'> {
  const { mappings: rules, copiedHeaders, portableMessages, topicLevelsMax, topicBytesMax } = mqtt;
  const { clientEventsTopic, receiptsTopic } = topics;
  return {
    rules,
    copiedHeaders,
    portableMessages,
    topicLevelsMax,
    topicBytesMax,
    clientEventsTopic,
    receiptsTopic,
  };
}
