// Checks the MQTT topics and filters that users type, with the hub's own rules.
import { isTopicFilter, isTopicName } from '../../../protocols/mapping/topic-filter.ts';

export function checkTopicName(text: string): void {
  if (!isTopicName(text)) throw new Error(`"${text}" is a filter. A topic must not contain + or #.`);
}

export function checkTopicFilter(text: string): void {
  if (!isTopicFilter(text))
    throw new Error(`"${text}" is not a filter. + and # must each occupy a whole level, and # must be last.`);
}
