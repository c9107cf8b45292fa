// Encodes CONNACK, SUBACK and UNSUBACK (sections 3.2, 3.9 and 3.11). Many clients need one of them for each message.
import { PACKET_TYPE } from './framing.ts';
import { PROPERTY } from './properties.ts';
import { type Version, variableByteIntegerLength, writeVariableByteInteger } from './publish.ts';
import { packetLength } from './publish-writer.ts';

/** CONNACK properties (section 3.2.2.3). Absent ones take the protocol default. */
export interface ConnackProperties {
  readonly receiveMaximum?: number;
  readonly topicAliasMaximum?: number | undefined;
  readonly retainAvailable?: boolean;
  readonly maximumPacketSize?: number;
  readonly sharedSubscriptionAvailable?: boolean;
  readonly sessionExpiryInterval?: number | undefined;
  readonly responseInformation?: string | undefined;
  readonly userProperties?: Record<string, string> | undefined;
  readonly assignedClientIdentifier?: string | undefined;
  readonly serverKeepAlive?: number | undefined;
  readonly authenticationMethod?: string | undefined;
  readonly authenticationData?: Buffer | undefined;
  readonly reasonString?: string;
}

const FIELD_BYTES_MAX = 0xffff;

/** @param code an MQTT 5 reason code or an MQTT 3 return code. */
export function encodeConnack(
  version: Version,
  code: number,
  sessionPresent: boolean,
  values: ConnackProperties = {},
): Buffer {
  const block: number[] = [];
  addInteger(block, PROPERTY.RECEIVE_MAXIMUM, 2, values.receiveMaximum);
  addInteger(block, PROPERTY.TOPIC_ALIAS_MAXIMUM, 2, values.topicAliasMaximum);
  addInteger(block, PROPERTY.RETAIN_AVAILABLE, 1, values.retainAvailable);
  addInteger(block, PROPERTY.MAXIMUM_PACKET_SIZE, 4, values.maximumPacketSize);
  addInteger(block, PROPERTY.SHARED_SUBSCRIPTION_AVAILABLE, 1, values.sharedSubscriptionAvailable);
  addInteger(block, PROPERTY.SESSION_EXPIRY_INTERVAL, 4, values.sessionExpiryInterval);
  addFields(block, PROPERTY.RESPONSE_INFORMATION, values.responseInformation);
  for (const name in values.userProperties)
    addFields(block, PROPERTY.USER_PROPERTY, name, values.userProperties[name]);
  addFields(block, PROPERTY.ASSIGNED_CLIENT_IDENTIFIER, values.assignedClientIdentifier);
  addInteger(block, PROPERTY.SERVER_KEEP_ALIVE, 2, values.serverKeepAlive);
  addFields(block, PROPERTY.AUTHENTICATION_METHOD, values.authenticationMethod);
  addFields(block, PROPERTY.AUTHENTICATION_DATA, values.authenticationData);
  addFields(block, PROPERTY.REASON_STRING, values.reasonString);
  return encode(PACKET_TYPE.CONNACK, version, (Number(sessionPresent) << 8) | code, block, []);
}

/** @param codes one per requested filter, in order [MQTT-3.8.4-6]. */
export function encodeSuback(
  version: Version,
  packetId: number,
  codes: readonly number[],
  reasonString?: string,
): Buffer {
  const block: number[] = [];
  addFields(block, PROPERTY.REASON_STRING, reasonString);
  return encode(PACKET_TYPE.SUBACK, version, packetId, block, codes);
}

/** MQTT 3 omits the codes (3.1.1 section 3.11.3). */
export function encodeUnsuback(version: Version, packetId: number, codes: readonly number[]): Buffer {
  return encode(PACKET_TYPE.UNSUBACK, version, packetId, [], version < 5 ? [] : codes);
}

/** Each packet has a two-byte head, a property block in MQTT 5, and a list of codes. */
function encode(
  type: number,
  version: Version,
  head: number,
  block: readonly number[],
  codes: readonly number[],
): Buffer {
  const blockBytes = version < 5 ? 0 : variableByteIntegerLength(block.length) + block.length;
  const remainingLength = 2 + blockBytes + codes.length;
  const packet = Buffer.allocUnsafe(packetLength(remainingLength));
  packet[0] = type << 4;
  const at = packet.writeUInt16BE(head, writeVariableByteInteger(packet, 1, remainingLength));
  if (version === 5) packet.set(block, writeVariableByteInteger(packet, at, block.length));
  packet.set(codes, at + blockBytes);
  return packet;
}

function addInteger(
  block: number[],
  id: number,
  bytes: 1 | 2 | 4,
  value: number | boolean | undefined,
): void {
  if (value === undefined) return;
  block.push(id);
  for (let shift = 8 * (bytes - 1); shift >= 0; shift -= 8) block.push((Number(value) >>> shift) & 0xff);
}

/** Adds a string, binary data or a string pair. Text that quotes a client's input can be too long, and is omitted. */
function addFields(block: number[], id: number, first: string | Buffer | undefined, second?: string): void {
  if (first === undefined) return;
  const fields = second === undefined ? [Buffer.from(first)] : [Buffer.from(first), Buffer.from(second)];
  if (fields.some(({ length }) => length > FIELD_BYTES_MAX)) return;
  block.push(id);
  for (const field of fields) {
    block.push(field.length >> 8, field.length & 0xff);
    for (const byte of field) block.push(byte);
  }
}
