// Codecs for the subscription and assignment embedded in JoinGroup and SyncGroup. The bytes are untrusted, and
// malformed input decodes to undefined. Each starts with an int16 version; newer versions only append fields.

import { array, bytes, int32, string } from '../wire/fields.ts';
import { type Message, message } from '../wire/message.ts';
import type { Fields, StructValue } from '../wire/schema.ts';
import { decodeStored, encodeStored } from '../wire/stored-message.ts';

const VERSION_MAX = 3;

const topicPartitions = { topic: string(), partitions: array(int32()) };

const ConsumerSubscription = message(
  'ConsumerProtocolSubscription',
  { versions: [0, VERSION_MAX] },
  {
    topics: array(string()),
    userData: bytes({ nullable: '0+', default: null }),
    ownedPartitions: array(topicPartitions, { versions: '1+' }),
    generationId: int32({ versions: '2+', default: -1 }),
    rackId: string({ versions: '3+', nullable: '3+', default: null }),
  },
);

const ConsumerAssignment = message(
  'ConsumerProtocolAssignment',
  { versions: [0, VERSION_MAX] },
  {
    assignedPartitions: array(topicPartitions),
    userData: bytes({ nullable: '0+', default: null }),
  },
);

export interface TopicPartitions {
  readonly topic: string;
  readonly partitions: readonly number[];
}

export interface Subscription {
  readonly version: number;
  readonly topics: readonly string[];
  readonly ownedPartitions: readonly TopicPartitions[];
  readonly rackId: string | null;
}

export function decodeSubscription(metadata: Buffer): Subscription | undefined {
  const subscription = decodeVersioned(ConsumerSubscription, metadata);
  if (subscription === undefined) return undefined;
  const { version, value } = subscription;
  return { version, topics: value.topics, ownedPartitions: value.ownedPartitions, rackId: value.rackId };
}

export function decodeAssignment(assignment: Buffer): readonly TopicPartitions[] | undefined {
  return decodeVersioned(ConsumerAssignment, assignment)?.value.assignedPartitions;
}

export function encodeAssignment(version: number, assignedPartitions: readonly TopicPartitions[]): Buffer {
  return encodeStored(version, ConsumerAssignment, { assignedPartitions });
}

function decodeVersioned<F extends Fields>(
  schema: Message<F>,
  source: Buffer,
): { readonly version: number; readonly value: StructValue<F> } | undefined {
  return decodeStored(source, (reader, declaredVersion) => {
    const version = Math.min(VERSION_MAX, Math.max(0, declaredVersion));
    return { version, value: schema.read(reader, version) };
  });
}
