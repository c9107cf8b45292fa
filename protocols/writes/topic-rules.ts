// The rules of a topic for one kind of writer. Every write to a user's topic starts here; see src/README.md.
import { plausibleTimes } from '../../storage/base/wall-time.ts';
import type { Clock, HubSettings, TopicView } from '../port/index.ts';
import { DELAY_TOPIC } from '../records/delay-topic.ts';

/** The most headers that a writer may give one record. The hub adds a few to a copy or a delayed record. */
export const HEADERS_MAX = 65_535;

/**
 * - `client`: any write on behalf of a client, a bridge or the embedding process.
 * - `produce`: a client's Kafka batch, which may also go to the delay topic.
 * - `side-copy`: a dead letter or a rejected message. Its value is not validated, so a validated topic is closed to it.
 * - `client-event`: the hub's own record of a connection, or a receipt. No topic config may make the hub lose one.
 */
export type WriterKind = 'client' | 'produce' | 'side-copy' | 'client-event';

/** Each front end maps `refused` to its own codes in one table. */
export interface WriteRefusal {
  readonly refused: 'closed' | 'forbidden' | 'no-key' | 'too-large' | 'too-many-headers';
  /** A clause in lower case that names the topic and the rule. */
  readonly message: string;
}

export function toSentence({ message }: { readonly message: string }): string {
  return `${message.charAt(0).toUpperCase()}${message.slice(1)}.`;
}

export interface WriteRules {
  readonly topic: TopicView;
  /** Set if the writer may write nothing to the topic. */
  readonly closed: WriteRefusal | undefined;
  readonly requiresKey: boolean;
  /** Limit on a Kafka batch, an MQTT message or a plain record. */
  readonly bytesMax: number;
  /** Whether each value must pass `checkValue`. */
  readonly isValidated: boolean;
  /** Whether a record must pass `checkValue` if its key or header may select the MQTT topic of another Kafka topic. */
  readonly validatesRedirects: boolean;
}

type Settings = Pick<HubSettings, 'clientEventsTopic' | 'receiptsTopic' | 'schemaBindings'>;

/** The result stays valid as long as the view and the settings do. */
export function topicRules(settings: Settings, topic: TopicView, writer: WriterKind): WriteRules {
  const { cleanupPolicy, maxMessageBytes, validation } = topic.config;
  const isEvent = writer === 'client-event';
  return {
    topic,
    closed: closedTopic(settings, topic.name, topic, writer),
    requiresKey: cleanupPolicy === 'compact' || cleanupPolicy === 'compact,delete',
    bytesMax: isEvent ? Number.POSITIVE_INFINITY : maxMessageBytes,
    isValidated: validation !== undefined && !isEvent,
    validatesRedirects: (settings.schemaBindings?.length ?? 0) > 0,
  };
}

/** Like {@link WriteRules.closed}, for a topic that may not exist yet. */
export function closedTopic(
  { clientEventsTopic, receiptsTopic }: Settings,
  name: string,
  topic: TopicView | undefined,
  writer: WriterKind,
): WriteRefusal | undefined {
  if (topic?.internal === true && !(writer === 'produce' && name === DELAY_TOPIC))
    return { refused: 'closed', message: `only the hub writes to topic "${name}", which is internal` };
  if ((name === clientEventsTopic || name === receiptsTopic) && writer !== 'client-event') {
    const key = name === receiptsTopic ? 'receipts_topic' : 'client_events_topic';
    const message = `only the hub writes to topic "${name}", which is the mqtt.${key}`;
    return { refused: 'closed', message };
  }
  if (writer === 'side-copy' && topic?.config.validation !== undefined)
    return { refused: 'closed', message: `topic "${name}" must not set polylog.schema.validation=true` };
  return undefined;
}

export function checkHeaderCount(count: number): WriteRefusal | undefined {
  if (count <= HEADERS_MAX) return undefined;
  return {
    refused: 'too-many-headers',
    message: `a record has ${count} headers; the limit is ${HEADERS_MAX}`,
  };
}

/** The rule for timestamps that a client chooses. All other records get the hub's time. */
export interface TimestampRules {
  /** The timestamp of a record that has none. */
  readonly nowMs: number;
  /** Replaces every record's timestamp, unless it is -1. */
  readonly logAppendTimeMs: number;
  readonly earliestTimestampMs: number;
  readonly latestTimestampMs: number;
}

export function timestampRules({ topic: { config } }: WriteRules, clock: Clock): TimestampRules {
  const nowMs = clock.now();
  const { earliestMs, latestMs } = plausibleTimes(clock, nowMs);
  return {
    nowMs,
    logAppendTimeMs: config.messageTimestampType === 'LogAppendTime' ? nowMs : -1,
    earliestTimestampMs: earliestMs - config.messageTimestampBeforeMaxMs,
    latestTimestampMs: latestMs + config.messageTimestampAfterMaxMs,
  };
}
