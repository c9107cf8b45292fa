// Syntax of topic names and filters (section 4.7). The strings have already been validated by utf8.ts.

/** `$share/{name}/{filter}` (section 4.8.2). */
export const SHARE_PREFIX = '$share/';
/** `$queue/{group}/{filter}`, if `mqtt.queues` is set. */
export const QUEUE_PREFIX = '$queue/';

export function levelCount(topic: string): number {
  let count = 1;
  for (let at = topic.indexOf('/'); at >= 0; at = topic.indexOf('/', at + 1)) count++;
  return count;
}

/** The position of the slash after the level that starts at `start`, or the topic's length. */
export function levelEnd(topic: string, start: number): number {
  const slash = topic.indexOf('/', start);
  return slash < 0 ? topic.length : slash;
}

/** Like `topic.split('/')[depth]`, without the other levels. */
export function levelAt(topic: string, depth: number): string | undefined {
  let start = 0;
  for (let skipped = 0; skipped < depth; skipped++) start = levelEnd(topic, start) + 1;
  return start > topic.length ? undefined : topic.slice(start, levelEnd(topic, start));
}

export function wildcardCount(filter: string): number {
  let count = 0;
  for (let at = 0; at < filter.length; at++) {
    const character = filter.charCodeAt(at);
    if (character === PLUS || character === HASH) count++;
  }
  return count;
}

/** A topic name is non-empty and has no wildcards [MQTT-3.3.2-2] [MQTT-4.7.3-1]. */
export function isTopicName(topic: string): boolean {
  return topic !== '' && !topic.includes('+') && !topic.includes('#');
}

/** `+` and `#` must each occupy a whole level, and `#` must be last [MQTT-4.7.1-1] [MQTT-4.7.1-2]. */
export function isTopicFilter(filter: string): boolean {
  for (let at = 0; at < filter.length; at++) {
    const character = filter.charCodeAt(at);
    if (character !== PLUS && character !== HASH) continue;
    if (at > 0 && filter.charCodeAt(at - 1) !== SLASH) return false;
    const isLast = at === filter.length - 1;
    if (character === HASH ? !isLast : !isLast && filter.charCodeAt(at + 1) !== SLASH) return false;
  }
  return filter !== '';
}

/** Whether the topic is one of the hub's `$` topics or filter prefixes (section 4.7.2). */
export function isSystemTopic(topic: string): boolean {
  return topic.startsWith('$') && /^\$(SYS|share|replay)(\/|$)/.test(topic);
}

export function isShared(filter: string): boolean {
  return filter.startsWith(SHARE_PREFIX);
}

/** Strips the `$share/<name>/` prefix. */
export function stripSharePrefix(filter: string): string {
  return filter.slice(filter.indexOf('/', SHARE_PREFIX.length) + 1);
}

/** Requires a non-empty share name without wildcards, followed by a filter [MQTT-4.8.2-1] [MQTT-4.8.2-2]. */
export function isValidSharedFilter(filter: string): boolean {
  const nameEnd = filter.indexOf('/', SHARE_PREFIX.length);
  if (nameEnd <= SHARE_PREFIX.length) return false;
  const name = filter.slice(SHARE_PREFIX.length, nameEnd);
  return isTopicName(name) && isTopicFilter(filter.slice(nameEnd + 1));
}

/** Splits a valid topic filter that starts with {@link QUEUE_PREFIX}. Undefined if it lacks a group or a filter. */
export function parseQueueFilter(
  text: string,
): { readonly queue: string; readonly filter: string } | undefined {
  const nameEnd = text.indexOf('/', QUEUE_PREFIX.length);
  const queue = text.slice(QUEUE_PREFIX.length, nameEnd);
  const filter = text.slice(nameEnd + 1);
  const isValid = nameEnd > 0 && isTopicName(queue) && isTopicFilter(filter) && !isSystemTopic(filter);
  return isValid ? { queue, filter } : undefined;
}

export const PLUS = 0x2b;
export const HASH = 0x23;
export const SLASH = 0x2f;

/** Topic matching as defined in section 4.7. */
export function matchesFilter(filter: string, topic: string): boolean {
  const first = filter.charCodeAt(0);
  // [MQTT-4.7.2-1]
  if ((first === PLUS || first === HASH) && topic.startsWith('$')) return false;
  let at = 0;
  for (let index = 0; index < filter.length; index++) {
    const code = filter.charCodeAt(index);
    if (code === HASH) return true;
    if (code === PLUS) {
      at = levelEnd(topic, at);
    } else if (at === topic.length)
      return code === SLASH && filter.endsWith('#') && index === filter.length - 2;
    else if (code !== topic.charCodeAt(at++)) return false;
  }
  return at === topic.length;
}

export function matchesAny(filters: readonly string[], topic: string): boolean {
  return filters.some((filter) => matchesFilter(filter, topic));
}
