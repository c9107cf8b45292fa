// Encodes aedes packets for the state table. All fields except the payload are stored as JSON:
//
//   version = 1 | payload kind | JSON length (4 bytes) | JSON | payload

/** An aedes packet. Additional fields are preserved. */
export interface AedesPacket {
  cmd?: string | undefined;
  brokerId?: string | undefined;
  brokerCounter?: number | undefined;
  messageId?: number | undefined;
  topic?: string | undefined;
  payload?: string | Buffer | undefined;
  qos?: 0 | 1 | 2 | undefined;
  retain?: boolean | undefined;
  dup?: boolean | undefined;
  clientId?: string | undefined;
  nl?: boolean | undefined;
  properties?: PacketProperties | undefined;
  /** Milliseconds since the epoch. */
  messageExpiry?: number | undefined;
}

/** The MQTT 5 properties that are forwarded with a message. */
export interface PacketProperties {
  payloadFormatIndicator?: boolean;
  messageExpiryInterval?: number;
  contentType?: string;
  responseTopic?: string;
  correlationData?: Buffer;
  userProperties?: Record<string, string | string[]>;
  subscriptionIdentifier?: number;
  willDelayInterval?: number;
}

const VERSION = 1;
const PAYLOAD = { NONE: 0, BYTES: 1, TEXT: 2 } as const;
const HEADER_BYTES = 6;

/** Copies a packet for queueing, with exactly the fields that aedes-packet sets. */
export function copyForQueue(original: AedesPacket): AedesPacket {
  const packet: AedesPacket = {};
  if (Object.hasOwn(original, 'clientId')) packet.clientId = original.clientId;
  if (Object.hasOwn(original, 'nl')) packet.nl = original.nl;
  if (Object.hasOwn(original, 'properties')) packet.properties = original.properties;
  if (Object.hasOwn(original, 'messageExpiry')) packet.messageExpiry = original.messageExpiry;
  packet.cmd = original.cmd ?? 'publish';
  packet.brokerId = original.brokerId;
  packet.brokerCounter = original.brokerCounter ?? 0;
  packet.topic = original.topic;
  packet.payload = original.payload ?? Buffer.alloc(0);
  packet.qos = original.qos ?? 0;
  packet.retain = original.retain ?? false;
  packet.dup = original.dup ?? false;
  if (packet.qos > 0 || packet.cmd !== 'publish') packet.messageId = undefined;
  return packet;
}

export function encodePacket(packet: AedesPacket): Buffer {
  const { payload, ...fields } = packet;
  const json = Buffer.from(JSON.stringify(fields));
  const bytes = payload === undefined ? Buffer.alloc(0) : Buffer.from(payload);
  const header = Buffer.alloc(HEADER_BYTES);
  header[0] = VERSION;
  header[1] =
    payload === undefined ? PAYLOAD.NONE : typeof payload === 'string' ? PAYLOAD.TEXT : PAYLOAD.BYTES;
  header.writeUInt32BE(json.length, 2);
  return Buffer.concat([header, json, bytes]);
}

/** @throws Error if the value is truncated or has an unknown version */
export function decodePacket(value: Buffer): AedesPacket {
  const jsonEnd = value.length < HEADER_BYTES ? 0 : HEADER_BYTES + value.readUInt32BE(2);
  if (value[0] !== VERSION || jsonEnd > value.length || jsonEnd < HEADER_BYTES) {
    throw new Error(`a stored packet of ${value.length} bytes is corrupt or has an unknown version`);
  }
  const packet = JSON.parse(value.toString('utf8', HEADER_BYTES, jsonEnd), reviveBytes) as AedesPacket;
  const payload = value.subarray(jsonEnd);
  if (value[1] === PAYLOAD.TEXT) packet.payload = payload.toString('utf8');
  else if (value[1] === PAYLOAD.BYTES) packet.payload = payload;
  return packet;
}

/** Sets `messageId` as aedes-packet does: except on a QoS 0 PUBLISH, the property exists even if undefined. */
export function withMessageId(packet: AedesPacket, messageId: number | undefined): AedesPacket {
  const needsId = (packet.qos ?? 0) > 0 || packet.cmd !== 'publish';
  if (needsId || messageId !== undefined) packet.messageId = messageId;
  return packet;
}

/** User properties named `type` and `data` can look like a Buffer. */
function reviveBytes(key: string, value: unknown): unknown {
  return key !== 'userProperties' && isBufferJson(value) ? Buffer.from(value.data) : value;
}

/** Recognizes the output of Buffer.toJSON. */
function isBufferJson(value: unknown): value is { readonly type: 'Buffer'; readonly data: number[] } {
  return (
    typeof value === 'object' &&
    value !== null &&
    'type' in value &&
    value.type === 'Buffer' &&
    'data' in value &&
    Array.isArray(value.data)
  );
}
