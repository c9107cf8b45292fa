// Writes an outgoing PUBLISH, with its per-client properties, to a client's output.

import { COPY_BYTES_MAX, LOOP_BYTES_MAX } from '../../copy-bytes.ts';
import { CACHED_TOPIC_BYTES_MAX } from '../limits/client-caches.ts';
import { NO_CLIENT_PROPERTIES, PerClientProperties } from '../packets/per-client-properties.ts';
import { PROPERTY } from '../packets/properties.ts';
import type { QoS, Version } from '../packets/publish.ts';
import { packetLength, publishFirstByte, writePublishHead } from '../packets/publish-writer.ts';
import type { KeptTime } from '../records/arrival-time.ts';
import type { MessageView } from '../records/message-view.ts';
import type { Output } from './output.ts';
import { TopicAliases } from './topic-aliases.ts';

/** User property that reports how many offsets were skipped because of retention or a queue limit. */
const SKIPPED_PROPERTY = 'polylog.skipped';
export const DELIVERY_COUNT_PROPERTY = 'polylog.delivery-count';
/** The time of a message, from its publisher or, in history, from its record. */
export const TIMESTAMP_PROPERTY = 'polylog.timestamp';
/** Carries a record's timestamp to a bridge. The name is reserved, so no message has such a property of its own. */
export const RECORD_TIME_PROPERTY = 'mqtt.timestamp';
/** Carries {@link KeptTime.waitedMs}. A hub stores no property with a reserved name, even one that it does not know. */
export const WAITED_PROPERTY = 'mqtt.waited';

/** The start of a user property of that name. */
const TIMESTAMP_START = Buffer.from([
  PROPERTY.USER_PROPERTY,
  0,
  TIMESTAMP_PROPERTY.length,
  ...Buffer.from(TIMESTAMP_PROPERTY),
]);

/** Reused across packets. */
const SCRATCH = new PerClientProperties();

export class PerClientState {
  /** Skipped offsets not yet reported to the client. */
  skippedOffsets = 0;
  /** Whether further messages may have been skipped. */
  hasUnknownSkips = false;
  /** Set while a queue's record is sent. */
  deliveryCount = 0;
  /** Set for a bridge. It returns the values of a message's {@link RECORD_TIME_PROPERTY} and {@link WAITED_PROPERTY}. */
  recordTimeOf: ((message: MessageView) => KeptTime | undefined) | undefined;
  readonly #version: Version;
  readonly #aliases: TopicAliases | undefined;

  /** @param topicAliasMaximum the client's Topic Alias Maximum; 0 in MQTT 3. */
  constructor(version: Version, topicAliasMaximum: number) {
    this.#version = version;
    this.#aliases = topicAliasMaximum > 0 ? new TopicAliases(topicAliasMaximum) : undefined;
  }

  get hasUnreportedSkips(): boolean {
    return this.#version === 5 && (this.hasUnknownSkips || this.skippedOffsets > 0);
  }

  /** Whether a message from the log may get properties of this client. */
  get addsProperties(): boolean {
    return this.#aliases !== undefined || this.recordTimeOf !== undefined || this.hasUnreportedSkips;
  }

  /**
   * The result is valid until the next call. Call {@link noteSent} if the packet is sent.
   * @param isHistory whether to add the record's time, unless the message states one
   */
  buildProperties(message: MessageView, isHistory = false): PerClientProperties {
    const addsTime =
      isHistory && this.recordTimeOf === undefined && message.timestampMs >= 0 && !statesTime(message);
    const kept = this.recordTimeOf && message.timestampMs > 0 ? this.recordTimeOf(message) : undefined;
    const hasUserProperties =
      addsTime || kept !== undefined || this.hasUnknownSkips || this.skippedOffsets + this.deliveryCount > 0;
    if (this.#aliases === undefined && (!hasUserProperties || this.#version < 5)) return NO_CLIENT_PROPERTIES;
    SCRATCH.clear();
    if (this.#aliases !== undefined && mayHaveAlias(message)) {
      const existingAlias = this.#aliases.aliasOf(topicKey(message));
      const alias = existingAlias || this.#aliases.next;
      if (alias > 0) SCRATCH.topicAlias(alias, existingAlias > 0);
    }
    if (this.hasUnknownSkips) SCRATCH.userProperty(SKIPPED_PROPERTY, 'unknown');
    else if (this.skippedOffsets > 0) SCRATCH.userProperty(SKIPPED_PROPERTY, String(this.skippedOffsets));
    if (this.deliveryCount > 0) SCRATCH.userProperty(DELIVERY_COUNT_PROPERTY, String(this.deliveryCount));
    if (addsTime) SCRATCH.userProperty(TIMESTAMP_PROPERTY, String(message.timestampMs));
    if (kept?.timeMs !== undefined) SCRATCH.userProperty(RECORD_TIME_PROPERTY, String(kept.timeMs));
    if (kept?.waitedMs !== undefined) SCRATCH.userProperty(WAITED_PROPERTY, String(kept.waitedMs));
    return SCRATCH;
  }

  noteSent(message: MessageView, perClient: PerClientProperties): void {
    this.skippedOffsets = 0;
    this.hasUnknownSkips = false;
    if (this.#aliases === undefined || perClient.omitsTopic || this.#aliases.next === 0) return;
    if (mayHaveAlias(message)) this.#aliases.assign(topicKey(message));
  }
}

function statesTime({ properties, propertiesLength }: MessageView): boolean {
  return (
    propertiesLength > TIMESTAMP_START.length &&
    properties.subarray(0, propertiesLength).includes(TIMESTAMP_START)
  );
}

function mayHaveAlias({ topic }: MessageView): boolean {
  return topic.length <= 2 + CACHED_TOPIC_BYTES_MAX;
}

/** A unique map key for the topic. It is not decoded as UTF-8. */
function topicKey({ topic }: MessageView): string {
  return topic.toString('latin1', 2);
}

/**
 * Copies small payloads and references large ones. Positional arguments avoid an allocation per message.
 * @param length the packet's Remaining Length
 * @param packetId 0 at QoS 0
 */
export function writeMessage(
  output: Output,
  message: MessageView,
  length: number,
  version: Version,
  qos: QoS,
  retain: boolean,
  packetId: number,
  identifiers: readonly number[],
  perClient: PerClientProperties,
): void {
  const { payload, payloadStart, payloadEnd } = message;
  const payloadLength = payloadEnd - payloadStart;
  const isLarge = payloadLength > COPY_BYTES_MAX;
  const start = output.reserve(packetLength(length) - (isLarge ? payloadLength : 0));
  const firstByte = publishFirstByte(qos, retain);
  const at = writePublishHead(
    output.bytes,
    start,
    firstByte,
    length,
    message,
    version,
    packetId,
    identifiers,
    perClient,
  );
  if (isLarge) {
    output.commit(at - start);
    output.writeReference(payload.subarray(payloadStart, payloadEnd), message.referencePayload());
    return;
  }
  if (message.isShared && payloadLength >= LOOP_BYTES_MAX) output.bytes.set(message.sharedPayload, at);
  else output.copy(message, at);
  output.commit(at + payloadLength - start);
}
