// The default mapping from MQTT topics to Kafka topics.
import { createHash } from 'node:crypto';
import { isBridgeStateTopic } from './bridge-names.ts';
import { isSystemTopic, SLASH } from './topic-filter.ts';

/** Kafka's topic name limit. */
export const NAME_BYTES_MAX = 249;
const DIGEST_DIGITS = 32;
const VALID_NAME = /^[A-Za-z0-9._-]{1,249}$/;

/**
 * Returns the default Kafka topic: the first non-empty level. If that is not a valid name, each UTF-8 byte outside
 * `[A-Za-z0-9.-]`, including `_`, becomes `_` and two hex digits. So `a b` shares a Kafka topic with `a_20b`; the key
 * and `mqtt.topic` distinguish them. A topic with only empty levels maps to `_2f`.
 */
export function kafkaTopicOf(mqttTopic: string): string {
  const level = firstLevel(mqttTopic);
  if (level === '') return '_2f';
  if (VALID_NAME.test(level) && level !== '.' && level !== '..') return level;
  const isOnlyDots = level === '.' || level === '..';
  let name = '';
  for (const byte of Buffer.from(level)) {
    const character = String.fromCharCode(byte);
    const isSafe = /[A-Za-z0-9.-]/.test(character) && !isOnlyDots;
    name += isSafe ? character : `_${byte.toString(16).padStart(2, '0')}`;
  }
  return truncateTopicName(name, level);
}

function firstLevel(mqttTopic: string): string {
  const start = firstLevelStart(mqttTopic);
  const end = mqttTopic.indexOf('/', start);
  return end < 0 ? mqttTopic.slice(start) : mqttTopic.slice(start, end);
}

function firstLevelStart(mqttTopic: string): number {
  let start = 0;
  while (mqttTopic.charCodeAt(start) === SLASH) start++;
  return start;
}

/** Truncates an overlong name and appends a digest of `original`. */
export function truncateTopicName(name: string, original: string): string {
  if (name.length <= NAME_BYTES_MAX) return name;
  const digest = createHash('sha256').update(original).digest('hex').slice(0, DIGEST_DIGITS);
  return `${name.slice(0, NAME_BYTES_MAX - DIGEST_DIGITS - 1)}_${digest}`;
}

/** System topics, except a bridge's state, and topics starting with `__` (internal state) are closed to publishers. */
export function isReservedTopic(mqttTopic: string): boolean {
  return (
    (isSystemTopic(mqttTopic) && !isBridgeStateTopic(mqttTopic)) ||
    mqttTopic.startsWith('__', firstLevelStart(mqttTopic))
  );
}
