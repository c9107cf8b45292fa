// Matches an `mqtt` rule with a topic name in place. Every publish can need this, so it allocates nothing
// but the name at a `{device}` level.
import { belongsTo, DEVICE_LEVEL } from '../../../protocols/access/customers.ts';
import { HASH, PLUS, SLASH } from '../../../protocols/mapping/topic-filter.ts';
import type { Principal } from '../../../protocols/port/index.ts';
import { placeholderValue } from '../../config/definitions/access-rule.ts';
import type { Arrival, DeviceOwners } from '../service.ts';

const BRACE = 0x7b;
const USER = '{user}';
const CLIENT_ID = '{client_id}';

/** Whether the valid filter `name`, with its placeholders filled in, matches the topic (section 4.7). */
export function matchesTopic(
  name: string,
  principal: Principal,
  topic: string,
  ownerOf?: DeviceOwners['ownerOf'],
  arrival?: Arrival,
): boolean {
  const first = name.charCodeAt(0);
  // [MQTT-4.7.2-1]
  if ((first === PLUS || first === HASH) && topic.startsWith('$')) return false;
  let topicAt = 0;
  for (let at = 0; at < name.length;) {
    const code = name.charCodeAt(at);
    if (code === HASH) return true;
    const placeholder = code === BRACE ? placeholderAt(name, at) : undefined;
    if (placeholder === DEVICE_LEVEL) {
      const slash = topic.indexOf('/', topicAt);
      const end = slash < 0 ? topic.length : slash;
      if (!belongsTo(principal, ownerOf?.(topic.slice(topicAt, end), arrival))) return false;
      topicAt = end;
      at += placeholder.length;
      continue;
    }
    if (placeholder !== undefined) {
      const value = placeholderValue(placeholder, at, principal);
      if (value === undefined || !topic.startsWith(value, topicAt)) return false;
      topicAt += value.length;
      at += placeholder.length;
      continue;
    }
    if (code === PLUS) {
      while (topicAt < topic.length && topic.charCodeAt(topicAt) !== SLASH) topicAt++;
    } else if (topicAt === topic.length) {
      // `a/#` matches `a` too (section 4.7.1.2).
      return code === SLASH && name.startsWith('#', at + 1);
    } else if (code !== topic.charCodeAt(topicAt++)) return false;
    at++;
  }
  return topicAt === topic.length;
}

function placeholderAt(name: string, at: number): string | undefined {
  if (name.startsWith(USER, at)) return USER;
  if (name.startsWith(DEVICE_LEVEL, at)) return DEVICE_LEVEL;
  return name.startsWith(CLIENT_ID, at) ? CLIENT_ID : undefined;
}
