// A reusable view of a record as an MQTT message, the inverse of record-mapping.ts. It points into the log's bytes and
// allocates nothing per record. Records can come from any protocol, so a property that is invalid in MQTT is omitted.

import type { Clock } from '../../../../storage/base/environment.ts';
import { RECEIVED_ATTRIBUTE, RECEIVED_BYTES } from '../../../../storage/base/received-attribute.ts';
import { messageAgeMs } from '../../../../storage/base/wall-time.ts';
import { ATTRIBUTE, nameIs } from '../../../mapping/attribute-names.ts';
import { isMqttUtf8 } from '../../../mapping/utf8.ts';
import type { RecordCursor, RecordRange } from '../../../port/index.ts';
import { DECODED_HEADERS_MAX } from '../../../records/decoded-headers.ts';
import { EXPIRY_SECONDS_MAX, parseExpirySeconds } from '../../../records/expiry-header.ts';
import { copyBytes, RECIPIENT_BYTES } from '../../copy-bytes.ts';
import { hasWildcard } from '../packets/message-properties.ts';
import { NO_CLIENT_PROPERTIES } from '../packets/per-client-properties.ts';
import { PROPERTY } from '../packets/properties.ts';
import type { QoS, Version } from '../packets/publish.ts';
import type { PublishParts } from '../packets/publish-writer.ts';
import { encodePublish, publishFirstByte, publishRemainingLength } from '../packets/publish-writer.ts';
import { type PortableProperties, portableProperties } from './portable-properties.ts';
import { RangeReferences } from './range-references.ts';
import { readReceiptId } from './receipt-request.ts';
import { isReservedName } from './record-mapping.ts';

const STRING_BYTES_MAX = 65_535;

/** Shared by all views, so that range numbers are unique. */
let rangeCount = 0;

export class MessageView implements PublishParts {
  topic: Buffer = EMPTY;
  qos: QoS = 0;
  retain = false;
  timestampMs = -1;
  /** The start of the expiry interval. It differs from `timestampMs` if an MQTT publisher chose that. */
  receivedAtMs = -1;
  /** That of the record, once {@link buildProperties} has run. */
  arrivalStamp = 0;
  /** Time until the message expires; Infinity if it does not. */
  remainingMs = Number.POSITIVE_INFINITY;
  payload: Buffer = EMPTY;
  payloadStart = 0;
  payloadEnd = 0;
  /** The message has several recipients, so its QoS 0 packet is encoded once per protocol version. */
  isShared = false;
  /** Undefined until a payload in the current range is sent by reference. */
  #references: RangeReferences | undefined;
  rangeNumber = 0;
  rangeBytes: Buffer = EMPTY;
  rangeEnd = 0;
  /** Position of the Message Expiry Interval value in {@link properties}; −1 if absent. */
  expiryAt = -1;
  /** Position of the publisher's two-byte packet ID within the record's attributes; −1 if absent. */
  packetIdAt = -1;
  /** Whether the message was read from a record that has headers. */
  hasHeaders = false;
  #namedTopic: Buffer = EMPTY;
  #topicName = '';
  /** That record, until {@link receiptId} has read it. */
  #receiptSource: RecordCursor | undefined;
  #receiptId: string | undefined;
  #sharedPayload: Buffer | undefined;
  #sharedPacket3: Buffer | undefined;
  #sharedPacket5: Buffer | undefined;

  #clientIdStart = -1;
  #clientIdEnd = -1;
  #expirySeconds = -1;
  #payloadFormat = -1;
  /** Position of the last record's attributes; −1 if it had headers or properties. */
  #reusableAttributesAt = -1;
  /** Whether there is anything for {@link buildProperties} to do. */
  #hasProperties = false;
  #propertiesBuilt = false;
  readonly #propertyBlock = new PropertyBlock();
  /** Null until {@link selectProperties} has checked the block. */
  #portable: PortableProperties | undefined | null = null;
  /** Replaces the block for the current recipient. */
  #selected: PortableProperties | undefined = undefined;
  /** Headers that are not valid MQTT strings, and so are not in the block. */
  #invalidHeaders = 0;
  /** Created by the first message that needs them, because a shared block has a view for each record. */
  #slices: Record<'contentType' | 'responseTopic' | 'correlationData', Slice> | undefined;

  /**
   * Decodes the cursor's current record. `defaultQos` applies if it was not published over MQTT.
   * @param clock undefined to keep the original expiry interval
   */
  read(cursor: RecordCursor, topic: Buffer, clock: Clock | undefined, defaultQos: QoS = 1): void {
    this.topic = topic;
    this.qos = defaultQos;
    this.timestampMs = this.receivedAtMs = cursor.timestampMs;
    this.retain = false;
    this.remainingMs = Number.POSITIVE_INFINITY;
    this.payload = cursor.bytes;
    // A tombstone becomes an empty payload.
    this.payloadStart = cursor.valueEnd < 0 ? 0 : cursor.valueStart;
    this.payloadEnd = Math.max(cursor.valueEnd, 0);
    this.#reset();
    this.#hasProperties = this.hasHeaders = cursor.headerCount > 0;
    if (this.hasHeaders) this.#receiptSource = cursor;
    if (cursor.attributeCount > 0 || cursor.headerCount > 0) this.#readFields(cursor);
    // A timestamp in the future does not revive a message without a lifetime.
    if (this.#expirySeconds === 0) this.remainingMs = 0;
    else if (this.#expirySeconds > 0) {
      this.remainingMs =
        this.#expirySeconds * 1000 - (clock === undefined ? 0 : messageAgeMs(clock, this.receivedAtMs));
    }
    this.#reusableAttributesAt = this.#hasProperties ? -1 : cursor.attributesStart;
  }

  /**
   * Fast path for a record with no headers and the same attributes as the previous one. Returns false if the previous
   * record had properties; the caller must then use {@link read}.
   */
  readWithSameAttributes(cursor: RecordCursor): boolean {
    if (this.#reusableAttributesAt < 0) return false;
    this.timestampMs = this.receivedAtMs = cursor.timestampMs;
    const shiftBytes = cursor.attributesStart - this.#reusableAttributesAt;
    this.#reusableAttributesAt = cursor.attributesStart;
    this.payloadStart = cursor.valueEnd < 0 ? 0 : cursor.valueStart;
    this.payloadEnd = Math.max(cursor.valueEnd, 0);
    this.isShared = false;
    this.#sharedPayload = undefined;
    this.#sharedPacket3 = undefined;
    this.#sharedPacket5 = undefined;
    if (this.#clientIdStart < 0) return true;
    this.#clientIdStart += shiftBytes;
    this.#clientIdEnd += shiftBytes;
    return true;
  }

  /** Decodes all that {@link read} has left for later, so that the cursor may move on. */
  detachFrom(cursor: RecordCursor): void {
    this.buildProperties(cursor);
    this.#receiptId = this.receiptId;
  }

  /** Subtracts the time that a detached message has waited from its expiry interval [MQTT-3.3.2-6]. */
  updateExpiry(clock: Clock): void {
    if (this.#expirySeconds <= 0) return;
    this.remainingMs = this.#expirySeconds * 1000 - messageAgeMs(clock, this.receivedAtMs);
    const seconds = Math.min(Math.max(0, Math.ceil(this.remainingMs / 1000)), EXPIRY_SECONDS_MAX);
    const { bytes } = this.#propertyBlock;
    if (bytes.readUInt32BE(this.expiryAt) === seconds) return;
    bytes.writeUInt32BE(seconds, this.expiryAt);
    this.#portable = null;
    this.#selected = this.#sharedPacket5 = undefined;
  }

  /** Loads a retained message, whose properties are already encoded; see delivery/retained/retained-record.ts. */
  readStored(topic: Buffer, stored: StoredParts, clock: Clock): void {
    const { bytes, propertiesStart, propertiesEnd } = stored;
    this.topic = topic;
    this.qos = stored.qos;
    this.timestampMs = this.receivedAtMs = stored.timestampMs;
    this.retain = true;
    this.payload = bytes;
    this.payloadStart = stored.payloadStart;
    this.payloadEnd = bytes.length;
    this.beginRange(bytes, bytes.length);
    this.#reset();
    this.#hasProperties = false;
    this.#clientIdStart = stored.clientIdStart;
    this.#clientIdEnd = stored.clientIdEnd;
    this.#propertyBlock.copy(bytes, propertiesStart, propertiesEnd);
    this.expiryAt = stored.expiryAt;
    this.remainingMs = Number.POSITIVE_INFINITY;
    if (stored.expiryAt < 0) return;
    const expirySeconds = this.#propertyBlock.bytes.readUInt32BE(stored.expiryAt);
    this.remainingMs = expirySeconds * 1000 - messageAgeMs(clock, stored.timestampMs);
    const remainingSeconds = Math.min(Math.max(Math.ceil(this.remainingMs / 1000), 0), expirySeconds);
    this.#propertyBlock.bytes.writeUInt32BE(remainingSeconds, stored.expiryAt);
  }

  /** Starts a new range. `rangeBytes[0, rangeEnd)` must not change while its messages are read. */
  beginRange(rangeBytes: Buffer, rangeEnd: number): void {
    this.rangeNumber = ++rangeCount;
    this.rangeBytes = rangeBytes;
    this.rangeEnd = rangeEnd;
    this.#references = undefined;
  }

  /** Keeps the payload valid beyond {@link endRange}. See {@link RangeReferences.add}. */
  referencePayload(): () => void {
    this.#references ??= new RangeReferences();
    return this.#references.add();
  }

  /** Releases the current range's buffer for reuse, once no output refers to a payload in it. */
  endRange(range: RecordRange): void {
    if (this.#references === undefined) range.release?.();
    else this.#references.releaseWhenUnused(range);
  }

  #reset(): void {
    this.hasHeaders = false;
    this.#propertyBlock.length = 0;
    this.#portable = null;
    this.#selected = undefined;
    this.#invalidHeaders = 0;
    this.#reusableAttributesAt = -1;
    this.isShared = false;
    this.expiryAt = -1;
    this.packetIdAt = -1;
    this.#sharedPayload = undefined;
    this.#sharedPacket3 = undefined;
    this.#sharedPacket5 = undefined;
    this.#clientIdStart = -1;
    this.#clientIdEnd = -1;
    this.#expirySeconds = -1;
    this.#propertiesBuilt = false;
  }

  /** Decodes {@link topic} once for all recipients. That buffer has a two-byte length prefix, and never changes. */
  get topicName(): string {
    if (this.#namedTopic !== this.topic) {
      this.#namedTopic = this.topic;
      this.#topicName = this.topic.toString('utf8', 2);
    }
    return this.#topicName;
  }

  /** Spares {@link topicName} the decoding. */
  set topicName(name: string) {
    this.#namedTopic = this.topic;
    this.#topicName = name;
  }

  /** See {@link readReceiptId}. The cursor must still be on the record passed to {@link read}. */
  get receiptId(): string | undefined {
    if (!this.hasHeaders) return undefined;
    if (this.#receiptSource !== undefined) this.#receiptId = readReceiptId(this.#receiptSource);
    this.#receiptSource = undefined;
    return this.#receiptId;
  }

  /** Message Expiry Interval, rounded down and counted from {@link receivedAtMs}; −1 if absent. */
  get expirySeconds(): number {
    return Math.floor(this.#expirySeconds);
  }

  /** The publisher's client ID as a view into the record; undefined if not published over MQTT. */
  get clientId(): Buffer | undefined {
    if (this.#clientIdStart < 0) return undefined;
    return this.payload.subarray(this.#clientIdStart, this.#clientIdEnd);
  }

  get properties(): Buffer {
    return this.#selected?.bytes ?? this.#propertyBlock.bytes;
  }

  /** Valid after {@link buildProperties}. */
  get propertiesLength(): number {
    return this.#selected?.bytes.length ?? this.#propertyBlock.length;
  }

  /**
   * Chooses whether the next recipient gets only the portable properties, and returns how many it does not get. The
   * properties of an MQTT publish are always forwarded unaltered [MQTT-3.3.2-17].
   */
  selectProperties(portableOnly: boolean): number {
    if (this.#clientIdStart >= 0 || this.#propertyBlock.length === 0) return this.#invalidHeaders;
    if (this.#portable === null) this.#portable = portableProperties(this);
    const selected = portableOnly ? this.#portable : undefined;
    if (selected !== this.#selected) this.#sharedPacket5 = undefined;
    this.#selected = selected;
    return this.#invalidHeaders + (selected?.omittedCount ?? 0);
  }

  /** A view of the payload, which is allocated once for all recipients. */
  get sharedPayload(): Buffer {
    this.#sharedPayload ??= this.payload.subarray(this.payloadStart, this.payloadEnd);
    return this.#sharedPayload;
  }

  /** Outputs share a larger payload by itself, whatever packet it belongs to. */
  get hasSharedPacket(): boolean {
    return this.isShared && this.payloadEnd - this.payloadStart <= RECIPIENT_BYTES;
  }

  /** The immutable QoS 0 packet, without subscription identifiers. */
  sharedPacket(version: Version): Buffer {
    if (version === 5) {
      this.#sharedPacket5 ??= encodeShared(this, version);
      return this.#sharedPacket5;
    }
    this.#sharedPacket3 ??= encodeShared(this, version);
    return this.#sharedPacket3;
  }

  isFrom(clientId: Uint8Array): boolean {
    const start = this.#clientIdStart;
    if (start < 0 || this.#clientIdEnd - start !== clientId.length) return false;
    for (let at = 0; at < clientId.length; at++) {
      if (clientId[at] !== this.payload[start + at]) return false;
    }
    return true;
  }

  /** Encodes the MQTT 5 properties once. The cursor must still be on the record passed to {@link read}. */
  buildProperties(cursor: RecordCursor, omittedName?: Buffer): void {
    this.arrivalStamp = cursor.arrivalStamp;
    if (!this.#hasProperties || this.#propertiesBuilt) return;
    this.#propertiesBuilt = true;
    const block = this.#propertyBlock;
    if (this.#payloadFormat >= 0) block.byte(PROPERTY.PAYLOAD_FORMAT_INDICATOR, this.#payloadFormat);
    // Round the remaining time up, because the message has not expired (section 3.3.2.3.3).
    if (this.#expirySeconds >= 0) {
      // A resent QoS 2 message may already be past its expiry.
      const seconds = Math.max(0, Math.ceil(this.remainingMs / 1000));
      block.fourBytes(PROPERTY.MESSAGE_EXPIRY_INTERVAL, seconds);
      this.expiryAt = block.length - 4;
    }
    const bytes = cursor.bytes;
    if (this.#slices !== undefined) {
      block.slice(PROPERTY.CONTENT_TYPE, bytes, this.#slices.contentType);
      block.slice(PROPERTY.RESPONSE_TOPIC, bytes, this.#slices.responseTopic);
      block.slice(PROPERTY.CORRELATION_DATA, bytes, this.#slices.correlationData);
    }
    cursor.rewindHeaders();
    for (let count = 0; count < DECODED_HEADERS_MAX && cursor.nextHeader(); count++) {
      if (omittedName !== undefined && nameIs(omittedName, bytes, cursor.nameStart, cursor.nameEnd)) continue;
      if (!isReservedName(bytes, cursor.nameStart, cursor.nameEnd) && !block.userProperty(cursor))
        this.#invalidHeaders++;
    }
  }

  /** Records from MQTT carry these fields as attributes. Other records may set them with headers of the same names. */
  #readFields(cursor: RecordCursor): void {
    this.#payloadFormat = -1;
    this.#slices?.contentType.clear();
    this.#slices?.responseTopic.clear();
    this.#slices?.correlationData.clear();
    cursor.rewindAttributes();
    while (cursor.nextAttribute()) this.#readAttribute(cursor);
    if (this.#clientIdStart >= 0) return;
    cursor.rewindHeaders();
    for (let count = 0; count < DECODED_HEADERS_MAX && cursor.nextHeader(); count++) {
      if (this.#isRetain(cursor))
        this.retain = parseDigit(cursor.bytes, cursor.itemStart, cursor.itemEnd, 1, 0) === 1;
      else this.#readProperty(cursor);
    }
  }

  #openSlices() {
    this.#slices ??= { contentType: new Slice(), responseTopic: new Slice(), correlationData: new Slice() };
    return this.#slices;
  }

  #isRetain({ bytes, nameStart, nameEnd }: RecordCursor): boolean {
    return nameIs(ATTRIBUTE_NAME.RETAIN, bytes, nameStart, nameEnd);
  }

  #readAttribute(cursor: RecordCursor): void {
    const { bytes, nameStart, nameEnd, itemStart, itemEnd } = cursor;
    if (nameIs(ATTRIBUTE_NAME.QOS, bytes, nameStart, nameEnd)) {
      this.qos = parseDigit(bytes, itemStart, itemEnd, 2, this.qos) as QoS; // 0 to 2
    } else if (nameIs(ATTRIBUTE_NAME.CLIENT_ID, bytes, nameStart, nameEnd)) {
      this.#clientIdStart = itemStart;
      this.#clientIdEnd = itemEnd;
    } else if (nameIs(ATTRIBUTE_NAME.PACKET_ID, bytes, nameStart, nameEnd)) {
      if (itemEnd - itemStart >= 2) this.packetIdAt = itemEnd - 2 - cursor.attributesStart;
    } else if (nameIs(ATTRIBUTE_NAME.RECEIVED, bytes, nameStart, nameEnd)) {
      if (itemEnd - itemStart === RECEIVED_BYTES)
        this.receivedAtMs = bytes.readUIntBE(itemStart, RECEIVED_BYTES);
    } else if (this.#isRetain(cursor)) {
      this.retain = parseDigit(bytes, itemStart, itemEnd, 1, 0) === 1;
    } else {
      this.#readProperty(cursor);
    }
  }

  /** Reads a message property from an attribute or a header. */
  #readProperty(cursor: RecordCursor): void {
    const { bytes, nameStart, nameEnd, itemStart, itemEnd } = cursor;
    if (itemEnd < 0) return;
    if (nameIs(ATTRIBUTE_NAME.EXPIRY, bytes, nameStart, nameEnd)) {
      // The sender of an invalid value wanted some limit, so the message must not wait without one.
      const seconds = parseExpirySeconds(bytes, itemStart, itemEnd) ?? 0;
      this.#expirySeconds = itemEnd === itemStart || seconds > EXPIRY_SECONDS_MAX ? -1 : Math.max(0, seconds);
    } else if (itemEnd - itemStart > STRING_BYTES_MAX) {
      return;
    } else if (nameIs(ATTRIBUTE_NAME.PAYLOAD_FORMAT, bytes, nameStart, nameEnd)) {
      this.#payloadFormat = parseDigit(bytes, itemStart, itemEnd, 1, -1);
    } else if (nameIs(ATTRIBUTE_NAME.CORRELATION_DATA, bytes, nameStart, nameEnd)) {
      this.#openSlices().correlationData.set(itemStart, itemEnd);
    } else if (nameIs(ATTRIBUTE_NAME.CONTENT_TYPE, bytes, nameStart, nameEnd)) {
      if (isMqttUtf8(bytes, itemStart, itemEnd)) this.#openSlices().contentType.set(itemStart, itemEnd);
      else this.#invalidHeaders++;
    } else if (nameIs(ATTRIBUTE_NAME.RESPONSE_TOPIC, bytes, nameStart, nameEnd)) {
      const isTopic = isMqttUtf8(bytes, itemStart, itemEnd) && !hasWildcard(bytes, itemStart, itemEnd);
      if (isTopic) this.#openSlices().responseTopic.set(itemStart, itemEnd);
      else this.#invalidHeaders++;
    } else {
      return;
    }
    this.#hasProperties = true;
  }
}

/** A stored message, as slices of one buffer. The payload extends to its end. */
export interface StoredParts {
  readonly qos: QoS;
  /** Position of the expiry value within the properties; −1 if absent. */
  readonly expiryAt: number;
  readonly timestampMs: number;
  readonly bytes: Buffer;
  /** Both bounds are −1 if the message was not published over MQTT. */
  readonly clientIdStart: number;
  readonly clientIdEnd: number;
  readonly propertiesStart: number;
  readonly propertiesEnd: number;
  readonly payloadStart: number;
}

function encodeShared(message: MessageView, version: Version): Buffer {
  const length = publishRemainingLength(message, version, 0, NO_IDENTIFIERS, NO_CLIENT_PROPERTIES);
  return encodePublish(
    publishFirstByte(0, false),
    message,
    length,
    version,
    0,
    NO_IDENTIFIERS,
    NO_CLIENT_PROPERTIES,
  );
}

const NO_IDENTIFIERS: readonly number[] = [];

class Slice {
  start = -1;
  end = -1;

  set(start: number, end: number): void {
    this.start = start;
    this.end = end;
  }

  clear(): void {
    this.start = -1;
    this.end = -1;
  }
}

/** A reusable, growable buffer of encoded properties. */
class PropertyBlock {
  bytes: Buffer = EMPTY;
  length = 0;

  copy(source: Buffer, start: number, end: number): void {
    this.#reserve(end - start);
    copyBytes(source, start, end, this.bytes, this.length);
    this.length += end - start;
  }

  byte(id: number, value: number): void {
    this.#reserve(2);
    this.bytes[this.length++] = id;
    this.bytes[this.length++] = value;
  }

  fourBytes(id: number, value: number): void {
    this.#reserve(5);
    this.bytes[this.length++] = id;
    this.length = this.bytes.writeUInt32BE(Math.min(value, EXPIRY_SECONDS_MAX), this.length);
  }

  slice(id: number, source: Buffer, slice: Slice): void {
    if (slice.start < 0) return;
    this.#reserve(1);
    this.bytes[this.length++] = id;
    this.#writeString(source, slice.start, slice.end);
  }

  /** MQTT has no null: a header without a value is an empty string. Returns false if the header is invalid. */
  userProperty(cursor: RecordCursor): boolean {
    const { bytes, nameStart, nameEnd } = cursor;
    const valueStart = cursor.itemEnd < 0 ? 0 : cursor.itemStart;
    const valueEnd = Math.max(cursor.itemEnd, 0);
    if (!isMqttString(bytes, nameStart, nameEnd) || !isMqttString(bytes, valueStart, valueEnd)) return false;
    this.#reserve(1);
    this.bytes[this.length++] = PROPERTY.USER_PROPERTY;
    this.#writeString(bytes, nameStart, nameEnd);
    this.#writeString(bytes, valueStart, valueEnd);
    return true;
  }

  #writeString(source: Buffer, start: number, end: number): void {
    this.#reserve(2 + end - start);
    this.length = this.bytes.writeUInt16BE(end - start, this.length);
    copyBytes(source, start, end, this.bytes, this.length);
    this.length += end - start;
  }

  #reserve(bytes: number): void {
    if (this.length + bytes <= this.bytes.length) return;
    const grown = Buffer.allocUnsafe(Math.max(256, (this.length + bytes) * 2));
    this.bytes.copy(grown, 0, 0, this.length);
    this.bytes = grown;
  }
}

function isMqttString(bytes: Uint8Array, start: number, end: number): boolean {
  return end - start <= STRING_BYTES_MAX && isMqttUtf8(bytes, start, end);
}

const ATTRIBUTE_NAME = {
  CLIENT_ID: Buffer.from(ATTRIBUTE.CLIENT_ID),
  QOS: Buffer.from(ATTRIBUTE.QOS),
  RETAIN: Buffer.from(ATTRIBUTE.RETAIN),
  CONTENT_TYPE: Buffer.from(ATTRIBUTE.CONTENT_TYPE),
  RESPONSE_TOPIC: Buffer.from(ATTRIBUTE.RESPONSE_TOPIC),
  CORRELATION_DATA: Buffer.from(ATTRIBUTE.CORRELATION_DATA),
  PAYLOAD_FORMAT: Buffer.from(ATTRIBUTE.PAYLOAD_FORMAT),
  EXPIRY: Buffer.from(ATTRIBUTE.EXPIRY),
  RECEIVED: Buffer.from(RECEIVED_ATTRIBUTE),
  PACKET_ID: Buffer.from(ATTRIBUTE.PACKET_ID),
} as const;

/** Parses one decimal digit up to `highest`; returns `fallback` for anything else. */
function parseDigit(
  bytes: Uint8Array,
  start: number,
  end: number,
  highest: number,
  fallback: number,
): number {
  const digit = end - start === 1 ? bytes[start]! - 0x30 : -1;
  return digit >= 0 && digit <= highest ? digit : fallback;
}

const EMPTY = Buffer.alloc(0);
