// Keys of the aedes state table. Records are partitioned by client ID, and retained messages by topic. A key is a kind
// byte, the client ID with a 2-byte length prefix, and a suffix:
//
//   f  subscription (JSON); suffix: the filter
//   w  will; no suffix
//   e  expiry of an MQTT 5 session (JSON); no suffix
//   i  incoming QoS 2 message awaiting PUBREL; suffix: the packet identifier (2 bytes)
//   o  queued or in-flight outgoing message; suffix: the sequence number (6 bytes)
//   s  legacy subscription list, or one subscription with its filter as suffix; migrated to `f` on open
//   r  retained message; the topic directly follows the kind byte
//   p  the next offset to read (6 bytes); `topicId/partition` directly follows the kind byte. The kind byte alone
//      marks that the broker has run. All are in the partition of the empty ID
export const KIND = {
  SUBSCRIPTION: 0x66,
  LEGACY_SUBSCRIPTIONS: 0x73,
  WILL: 0x77,
  EXPIRY: 0x65,
  INCOMING: 0x69,
  OUTGOING: 0x6f,
  RETAINED: 0x72,
  OFFSET: 0x70,
} as const;
export type Kind = (typeof KIND)[keyof typeof KIND];

const CLIENT_ID_BYTES_MAX = 65_535;
const OFFSET_BYTES = 6;
const EMPTY = Buffer.alloc(0);
const NUMBER_BYTES = { [KIND.INCOMING]: 2, [KIND.OUTGOING]: 6 } as const;

export function retainedKey(topic: string): Buffer {
  return Buffer.concat([Buffer.from([KIND.RETAINED]), Buffer.from(topic)]);
}

export function offsetKey(id: string): Buffer {
  return Buffer.concat([Buffer.from([KIND.OFFSET]), Buffer.from(id)]);
}

export function encodeOffset(offset: number): Buffer {
  const bytes = Buffer.alloc(OFFSET_BYTES);
  bytes.writeUIntBE(offset, 0, OFFSET_BYTES);
  return bytes;
}

export function decodeOffset(value: Buffer): number {
  return value.readUIntBE(0, OFFSET_BYTES);
}

export function willKey(clientId: string): Buffer {
  return clientKey(KIND.WILL, clientId, EMPTY);
}

export function expiryKey(clientId: string): Buffer {
  return clientKey(KIND.EXPIRY, clientId, EMPTY);
}

export function subscriptionKey(clientId: string, filter: string): Buffer {
  return clientKey(KIND.SUBSCRIPTION, clientId, Buffer.from(filter));
}

/** `number` is an incoming message's packet identifier or an outgoing message's sequence number. */
export function messageKey(
  kind: typeof KIND.INCOMING | typeof KIND.OUTGOING,
  clientId: string,
  number: number,
): Buffer {
  const bytes = Buffer.alloc(NUMBER_BYTES[kind]);
  bytes.writeUIntBE(number, 0, bytes.length);
  return clientKey(kind, clientId, bytes);
}

function clientKey(kind: Kind, clientId: string, suffix: Buffer): Buffer {
  const id = Buffer.from(clientId);
  if (id.length > CLIENT_ID_BYTES_MAX) throw new RangeError(`client ID exceeds ${CLIENT_ID_BYTES_MAX} bytes`);
  const header = Buffer.alloc(3);
  header[0] = kind;
  header.writeUInt16BE(id.length, 1);
  return Buffer.concat([header, id, suffix]);
}

export interface ClientKey {
  readonly clientId: string;
  /** A filter, a number or empty. */
  readonly suffix: Buffer;
}

export function readClientKey(key: Buffer): ClientKey {
  const idEnd = 3 + key.readUInt16BE(1);
  return { clientId: key.toString('utf8', 3, idEnd), suffix: key.subarray(idEnd) };
}

export function readKeyNumber({ suffix }: ClientKey): number {
  return suffix.readUIntBE(0, suffix.length);
}

/** The text after the kind byte of a retained message or an offset. */
export function readKeyText(key: Buffer): string {
  return key.toString('utf8', 1);
}

export interface Expiry {
  /** The Session Expiry Interval. */
  readonly seconds: number;
  /** The hub's time at the end of the last connection. Absent while the client is connected. */
  readonly sinceMs?: number;
}

export interface AedesSubscription {
  readonly topic: string;
  readonly qos: 0 | 1 | 2;
  /** The MQTT 5 Retain Handling option. */
  readonly rh?: number | undefined;
  /** The MQTT 5 Retain As Published option. */
  readonly rap?: boolean | undefined;
  /** The MQTT 5 No Local option. */
  readonly nl?: boolean | undefined;
  readonly subscriptionIdentifier?: number | undefined;
}

export function serializeSubscription(subscription: AedesSubscription): string {
  const { topic, qos, rh, rap, nl, subscriptionIdentifier } = subscription;
  return JSON.stringify({ topic, qos, rh, rap, nl, subscriptionIdentifier });
}
