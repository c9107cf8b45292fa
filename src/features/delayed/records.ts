// The records of the delay topic; storage/state/README.md describes them. A null value deletes a key.

import type { Owner } from '../../../protocols/access/owners.ts';
import type { StoredPrincipals } from '../../../protocols/access/principals.ts';
import type { DelayedMessage, DelayedRecord } from '../../../protocols/port/index.ts';
import { DELAY_TOPIC } from '../../../protocols/records/delay-topic.ts';
import { murmur2 } from '../../../storage/base/murmur2.ts';

const MESSAGE_KIND = 0x6d; // m
const INTENT_KIND = 0x69; // i
const VERSION = 1;
const ID_BYTES = 16;
const SEQUENCE_LOW_RANGE = 2 ** 48;
export const INSTANCE_RANGE = 2 ** 24;

/** Identifies a message. Messages are delivered in the order of these fields. */
export interface MessageId {
  readonly dueMs: number;
  /** Increases with each message that a process accepts. */
  readonly sequence: number;
  /** Random for each process. */
  readonly instance: number;
}

export type TimedMessage = DelayedMessage & {
  /** A Kafka record's due time moves with `acceptedAtMs` when the clock is corrected, as an MQTT delay does. */
  readonly isRelative?: true;
  /** A Kafka record's due time had passed when it was accepted, but only by a time that the hub doubted. */
  readonly awaitsClock?: true;
};

export type StoredMessage = TimedMessage & { readonly acceptedAtMs: number };

/** Stored before messages are appended to a partition, and deleted together with them afterwards. */
export interface Intent {
  readonly topicId: string;
  readonly partition: number;
  /** At or below the offsets of the appended records. */
  readonly fromOffset: number;
  /** The node that appends. The broker epoch is absent on a single node. */
  readonly nodeId: number;
  readonly brokerEpoch?: number | undefined;
  readonly ids: readonly string[];
}

type Key =
  | { readonly kind: 'message'; readonly id: MessageId; readonly owner: Owner }
  | { readonly kind: 'intent'; readonly lane: string };

function writeId(bytes: Buffer, at: number, { dueMs, sequence, instance }: MessageId): Buffer {
  bytes.writeUIntBE(dueMs, at, 6);
  bytes.writeUInt8(Math.floor(sequence / SEQUENCE_LOW_RANGE), at + 6);
  bytes.writeUIntBE(sequence % SEQUENCE_LOW_RANGE, at + 7, 6);
  bytes.writeUIntBE(instance, at + 13, 3);
  return bytes;
}

function readId(bytes: Buffer, at: number): MessageId {
  return {
    dueMs: bytes.readUIntBE(at, 6),
    sequence: bytes.readUInt8(at + 6) * SEQUENCE_LOW_RANGE + bytes.readUIntBE(at + 7, 6),
    instance: bytes.readUIntBE(at + 13, 3),
  };
}

export function formatId(id: MessageId): string {
  return writeId(Buffer.allocUnsafe(ID_BYTES), 0, id).toString('hex');
}

/** Requires 32 hex digits. */
export function parseId(text: string): MessageId {
  return readId(Buffer.from(text, 'hex'), 0);
}

/** The key names the owner, so that a tombstone releases the right user's bytes without a read. */
export function messageKey(id: MessageId, owner: Owner = ''): Buffer {
  const key = Buffer.allocUnsafe(1 + ID_BYTES + Buffer.byteLength(owner));
  key[0] = MESSAGE_KIND;
  key.write(owner, 1 + ID_BYTES);
  return writeId(key, 1, id);
}

export function ownerHashOf(messageKey: Buffer): number {
  return murmur2(messageKey.subarray(1 + ID_BYTES));
}

export function laneName({ topicId, partition }: Pick<Intent, 'topicId' | 'partition'>): string {
  return `${topicId}/${partition}`;
}

export function intentKey(lane: string): Buffer {
  return Buffer.from(String.fromCharCode(INTENT_KIND) + lane);
}

/** Undefined for a kind of a later release. */
export function decodeKey(key: Buffer): Key | undefined {
  if (key[0] === INTENT_KIND) return { kind: 'intent', lane: key.toString('utf8', 1) };
  if (key[0] !== MESSAGE_KIND) return undefined;
  return { kind: 'message', id: readId(key, 1), owner: key.toString('utf8', 1 + ID_BYTES) || undefined };
}

export function encodeMessage(message: StoredMessage): Buffer {
  if (message.protocol === 'mqtt') {
    const { value, properties, ...fields } = message;
    return encodeParts([Buffer.from(JSON.stringify(fields)), value, properties]);
  }
  const { value, key, headers, ...fields } = message;
  const headerParts = headers.flatMap((header) => [header.name, header.value]);
  return encodeParts([Buffer.from(JSON.stringify(fields)), value, key, ...headerParts]);
}

/** The result refers to `bytes`. Throws if they are invalid. */
export function decodeMessage(bytes: Buffer): StoredMessage {
  const [json, value, second, ...headerParts] = decodeParts(bytes);
  const fields = JSON.parse(String(json));
  if (fields.protocol === 'mqtt') return Object.assign(fields, { value, properties: second });
  const headers: DelayedRecord['headers'][number][] = [];
  for (let at = 0; at < headerParts.length; at += 2)
    headers.push({ name: headerParts[at]!, value: headerParts[at + 1] ?? null });
  return Object.assign(fields, { value, key: second, headers });
}

function encodeParts(parts: readonly (Buffer | null)[]): Buffer {
  const bytes = Buffer.allocUnsafe(parts.reduce((sum, part) => sum + 4 + (part?.length ?? 0), 1));
  let at = bytes.writeUInt8(VERSION, 0);
  for (const part of parts) {
    at = bytes.writeInt32BE(part?.length ?? -1, at);
    at += part?.copy(bytes, at) ?? 0;
  }
  return bytes;
}

function decodeParts(bytes: Buffer): (Buffer | null)[] {
  if (bytes[0] !== VERSION) throw new Error(`Delayed message has unknown version ${bytes[0]}`);
  const parts: (Buffer | null)[] = [];
  for (let at = 1; at < bytes.length;) {
    const length = bytes.readInt32BE(at);
    parts.push(length < 0 ? null : bytes.subarray(at + 4, at + 4 + length));
    at += 4 + Math.max(0, length);
  }
  return parts;
}

export const STORED_PRINCIPALS: StoredPrincipals = {
  topic: DELAY_TOPIC,
  namesIn: (key, value) => (key[0] === MESSAGE_KIND ? [decodeMessage(value).principal.name] : []),
};
