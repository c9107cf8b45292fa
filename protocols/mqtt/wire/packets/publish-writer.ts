// Encodes an outgoing PUBLISH (section 3.3) directly from the log's bytes into the output buffer.
import { copyBytes } from '../../copy-bytes.ts';
import type { PerClientProperties } from './per-client-properties.ts';
import { PROPERTY } from './properties.ts';
import type { QoS, Version } from './publish.ts';
import { variableByteIntegerLength, writeVariableByteInteger } from './publish.ts';

/** The parts of a PUBLISH that are the same for every recipient. */
export interface PublishParts {
  /** The topic name, with its two-byte length prefix. */
  readonly topic: Buffer;
  /** Encoded properties in `[0, propertiesLength)`, without the length prefix or subscription identifiers. */
  readonly properties: Buffer;
  readonly propertiesLength: number;
  readonly payload: Buffer;
  readonly payloadStart: number;
  readonly payloadEnd: number;
}

/** Computes Remaining Length (section 2.1.4). */
export function publishRemainingLength(
  parts: PublishParts,
  version: Version,
  qos: QoS,
  identifiers: readonly number[],
  perClient: PerClientProperties,
): number {
  const topicLength = perClient.omitsTopic ? NO_TOPIC.length : parts.topic.length;
  let length = topicLength + parts.payloadEnd - parts.payloadStart;
  if (qos > 0) length += 2;
  if (version === 5) {
    const properties = parts.propertiesLength + perClient.length + identifiersLength(identifiers);
    length += variableByteIntegerLength(properties) + properties;
  }
  return length;
}

/** Writes everything before the payload and returns the payload's position. `packetId` is 0 at QoS 0. */
export function writePublishHead(
  target: Buffer,
  start: number,
  firstByte: number,
  remainingLength: number,
  parts: PublishParts,
  version: Version,
  packetId: number,
  identifiers: readonly number[],
  perClient: PerClientProperties,
): number {
  target[start] = firstByte;
  let at = writeVariableByteInteger(target, start + 1, remainingLength);
  const topic = perClient.omitsTopic ? NO_TOPIC : parts.topic;
  copyBytes(topic, 0, topic.length, target, at);
  at += topic.length;
  if (packetId > 0) {
    target[at++] = packetId >> 8;
    target[at++] = packetId & 0xff;
  }
  return version === 5 ? writeProperties(target, at, parts, identifiers, perClient) : at;
}

function writeProperties(
  target: Buffer,
  start: number,
  parts: PublishParts,
  identifiers: readonly number[],
  perClient: PerClientProperties,
): number {
  const length = parts.propertiesLength;
  let at = writeVariableByteInteger(
    target,
    start,
    length + perClient.length + identifiersLength(identifiers),
  );
  for (let index = 0; index < identifiers.length; index++) {
    target[at++] = PROPERTY.SUBSCRIPTION_IDENTIFIER;
    at = writeVariableByteInteger(target, at, identifiers[index]!);
  }
  if (perClient.length > 0) copyBytes(perClient.bytes, 0, perClient.length, target, at);
  at += perClient.length;
  if (length > 0) copyBytes(parts.properties, 0, length, target, at);
  return at + length;
}

function identifiersLength(identifiers: readonly number[]): number {
  let length = 0;
  for (let index = 0; index < identifiers.length; index++) {
    length += 1 + variableByteIntegerLength(identifiers[index]!);
  }
  return length;
}

/** An encoded empty topic name. */
const NO_TOPIC = Buffer.alloc(2);

export const DUP = 0x08;

export function publishFirstByte(qos: QoS, retain: boolean): number {
  return 0x30 | (qos << 1) | (retain ? 1 : 0);
}

/** Total packet size, including the fixed header. */
export function packetLength(remainingLength: number): number {
  return 1 + variableByteIntegerLength(remainingLength) + remainingLength;
}

/** Encodes a complete packet into a new buffer. */
export function encodePublish(
  firstByte: number,
  parts: PublishParts,
  remainingLength: number,
  version: Version,
  packetId: number,
  identifiers: readonly number[],
  perClient: PerClientProperties,
  omitsPayload = false,
): Buffer {
  const { payload, payloadStart, payloadEnd } = parts;
  const packet = Buffer.allocUnsafe(
    packetLength(remainingLength) - (omitsPayload ? payloadEnd - payloadStart : 0),
  );
  const at = writePublishHead(
    packet,
    0,
    firstByte,
    remainingLength,
    parts,
    version,
    packetId,
    identifiers,
    perClient,
  );
  if (!omitsPayload) copyBytes(payload, payloadStart, payloadEnd, packet, at);
  return packet;
}
