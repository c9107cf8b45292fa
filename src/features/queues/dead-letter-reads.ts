// Recognizes a queue's dead letters in their topic, and keeps the position from which they still wait.
import type { FailedRecord, Partition, RecordCursor } from '../../../protocols/port/index.ts';
import { DECODED_HEADERS_MAX } from '../../../protocols/records/decoded-headers.ts';
import { correctedMs } from '../../../storage/base/wall-time.ts';
import { HEADER_PREFIX } from './dead-letters.ts';
import type { Queue } from './queue.ts';
import type { QueuePartition } from './queue-partition.ts';
import { parsePartitionKey, partitionKey } from './state-records.ts';

export interface Letter {
  readonly offset: number;
  readonly deliveryCount: number;
  /** Undefined if the queue no longer reads the record's partition. */
  readonly source: { readonly partition: QueuePartition; readonly offset: number } | undefined;
}

/** Undefined unless the record is a dead letter of this queue that was not picked. */
export function parseLetter(queue: Queue, log: Partition, record: RecordCursor): Letter | undefined {
  if (record.headerCount > DECODED_HEADERS_MAX) return undefined;
  const fields = new Map<string, string>();
  while (record.nextHeader()) {
    const { bytes, nameStart, nameEnd, itemStart, itemEnd } = record;
    const name = bytes.toString('utf8', nameStart, nameEnd);
    if (name.startsWith(HEADER_PREFIX) && itemEnd >= 0)
      fields.set(name.slice(HEADER_PREFIX.length), bytes.toString('utf8', itemStart, itemEnd));
  }
  if (fields.get('group') !== queue.name || pickedIn(queue, log).includes(record.offset)) return undefined;
  const { topics, clock } = queue.hub;
  const topicId = fields.get('topic.id') ?? topics.get(fields.get('topic') ?? '')?.topicId ?? '';
  const partition = queue.partitions.get(
    partitionKey({ topicId, partition: Number(fields.get('partition')) }),
  );
  const offset = Number(fields.get('offset'));
  // Without the topic's ID, a letter that predates the queue's start in the partition is of an earlier topic.
  const startedAtMs = fields.has('topic.id') ? undefined : partition?.startedAtMs;
  const isEarlier =
    startedAtMs !== undefined && correctedMs(clock, record.timestampMs) < correctedMs(clock, startedAtMs);
  const isKnown = partition !== undefined && Number.isSafeInteger(offset) && !isEarlier;
  // Any producer can write these headers.
  const deliveryCount = Number(/^\d{1,9}$/.exec(fields.get('delivery.count') ?? '')?.[0] ?? 0);
  return { offset: record.offset, deliveryCount, source: isKnown ? { partition, offset } : undefined };
}

/** Empty if the letter's record is no longer in its topic. */
export function recordOf({ source, deliveryCount: attempts }: Letter): FailedRecord[] {
  const log = source?.partition.log;
  if (log === undefined || source!.offset < log.logStartOffset) return [];
  return [
    { topic: log.topic, partition: log.partition, offset: source!.offset, attempts, state: 'dead-lettered' },
  ];
}

/** The dead letters below this offset were redriven, dismissed or deleted. */
export function positionIn(queue: Queue, log: Partition): number {
  return Math.max(queue.definition.redriven?.[partitionKey(log)] ?? 0, log.logStartOffset);
}

/** The dead letters from {@link positionIn} on that were redriven singly. */
export function pickedIn(queue: Queue, log: Partition): readonly number[] {
  return queue.definition.picked?.[partitionKey(log)] ?? [];
}

/** Keeps the positions in earlier dead-letter topics, which the queue may use again. */
export function advance(
  queue: Queue,
  log: Partition,
  offset: number,
  newlyPicked: readonly number[] = [],
): void {
  const replace = <Value>(values: Readonly<Record<string, Value>> = {}, value: Value | undefined) =>
    Object.fromEntries(
      Object.entries({ ...values, [partitionKey(log)]: value }).filter(
        (entry): entry is [string, Value] =>
          entry[1] !== undefined &&
          queue.hub.topics.getById(parsePartitionKey(entry[0]).topicId) !== undefined,
      ),
    );
  const ahead = [...pickedIn(queue, log), ...newlyPicked].filter((each) => each >= offset);
  const picked = replace(queue.definition.picked, ahead.length > 0 ? ahead : undefined);
  queue.define({
    redriven: replace(queue.definition.redriven, offset),
    picked: Object.keys(picked).length > 0 ? picked : undefined,
  });
}
