// Reads a topic on demand. Partitions are read round-robin and one read is held at a time, so memory use depends
// neither on the consumer's lag nor on the number of partitions.

import { topicAttribute } from '../../protocols/mapping/routing-headers.ts';
import type { Hub, Partition, RecordCursor, RecordRange, Timer } from '../../protocols/port/index.ts';
import { markCommittedOnly } from '../../protocols/records/committed.ts';
import { DECODED_HEADERS_MAX } from '../../protocols/records/decoded-headers.ts';
import { nextSlice } from '../../storage/base/scheduler.ts';
import { rejectionError, requireCurrentTopic } from '../admin/topics/errors.ts';
import { fromAdminError, PolylogError } from './errors.ts';
import type { ConsumedRecord, ConsumeOptions } from './types.ts';

/** The size of one read. A larger batch is read whole. */
const READ_BYTES = 256 * 1024;
const LEADER_RETRY_MS = 1000;

interface Position {
  readonly partition: Partition;
  offset: number;
  /** The offset at which reading stops (exclusive), or Infinity if the consumer waits for new records. */
  readonly endOffset: number;
  /** The requested start time. Cleared once a record at or after that time is found. */
  seekTimeMs: number | undefined;
  /** Set while the partition has no leader, or a temporary fault. */
  retryTimer?: Timer | undefined;
}

/** A partition whose offsets are unknown until a temporary fault ends. */
interface PendingStart {
  from: ConsumeOptions['from'];
  readonly stopListening: () => void;
}

export class Consumer {
  readonly #hub: Hub;
  readonly #topic: string;
  readonly #options: ConsumeOptions;
  readonly #positions = new Map<number, Position>();
  readonly #pendingStarts = new Map<Partition, PendingStart>();
  #isClosed = false;
  #wake: (() => void) | undefined;

  /** Fixes the start positions at once, so `latest` misses nothing that is produced before the first read. */
  constructor(hub: Hub, topic: string, options: ConsumeOptions) {
    this.#hub = hub;
    this.#topic = topic;
    this.#options = options;
    if (hub.cluster.multiNode === undefined || options.from === 'latest') this.#addPartitions(options.from);
  }

  close(): void {
    this.#isClosed = true;
    for (const { stopListening } of this.#pendingStarts.values()) stopListening();
    this.#wake?.();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<ConsumedRecord, void> {
    const { from, follow = true } = this.#options;
    const { multiNode } = this.#hub.cluster;
    if (multiNode !== undefined) {
      await (follow
        ? multiNode.dataPlane.refreshOffsets(this.#topic)
        : refreshTopic(this.#hub, this.#topic, this.#options.partition));
      if (from !== 'latest') this.#addPartitions(from);
    }
    while (!this.#isClosed) {
      for (const partition of this.#pendingStarts.keys()) requireExisting(partition);
      // A partition created after consume() was called holds only new records, so `latest` reads it from the start.
      if (follow) this.#addPartitions(from === 'latest' ? 'earliest' : from);
      const readablePositions = [...this.#positions.values()].filter(isReadable);
      if (readablePositions.length === 0) {
        if (!follow) return;
        await this.#waitForChange();
      }
      for (const position of readablePositions) {
        // Cached reads resolve without I/O and would starve the hub's sockets.
        await nextSlice('fetch');
        if (this.#isClosed) return;
        yield* await this.#read(position);
      }
    }
  }

  #addPartitions(from: ConsumeOptions['from']): void {
    const partitions = this.#hub.topics.get(this.#topic)?.partitions;
    if (partitions === undefined) return;
    const { partition: selectedPartition, follow = true } = this.#options;
    if (selectedPartition !== undefined && selectedPartition >= partitions.length) {
      const message = `Topic "${this.#topic}" has no partition ${selectedPartition}; the highest is ${partitions.length - 1}.`;
      throw new PolylogError('not_found', message);
    }
    for (const partition of selectedPartition === undefined ? partitions : [partitions[selectedPartition]!]) {
      if (this.#positions.has(partition.partition)) continue;
      const pending = this.#pendingStarts.get(partition);
      if (!follow || !partition.isOpenErrorTransient) requireOpen(partition);
      else if (!partition.hasKnownEnd) {
        if (pending === undefined) this.#startWhenOpen(partition, from);
        continue;
      }
      pending?.stopListening();
      this.#pendingStarts.delete(partition);
      this.#positions.set(partition.partition, {
        partition,
        offset: startOffset(partition, pending?.from ?? from),
        endOffset: follow ? Number.POSITIVE_INFINITY : partition.lastStableOffset,
        seekTimeMs: from instanceof Date ? from.getTime() : undefined,
      });
    }
  }

  #startWhenOpen(partition: Partition, from: ConsumeOptions['from']): void {
    const pending: PendingStart = {
      from,
      stopListening: partition.onAdvance(() => {
        if (!partition.hasKnownEnd) return;
        pending.stopListening();
        // Records may be produced before the application next reads.
        if (pending.from === 'latest') pending.from = partition.lastStableOffset;
        this.#wake?.();
      }),
    };
    this.#pendingStarts.set(partition, pending);
  }

  async #waitForChange(): Promise<void> {
    const wake = () => this.#wake?.();
    const removers = [...this.#positions.values()].map(({ partition }) => partition.onAdvance(wake));
    removers.push(this.#hub.topics.onChange(wake));
    // No event reports that a temporary fault has become permanent.
    const timer = this.#pendingStarts.size > 0 ? this.#hub.clock.setTimer(LEADER_RETRY_MS, wake) : undefined;
    await new Promise<void>((resolve) => {
      this.#wake = resolve;
    });
    timer?.cancel();
    for (const remove of removers) remove();
  }

  /** Advances `position` by one step: a read, a seek by time, or a skip to the log start. */
  async #read(position: Position): Promise<ConsumedRecord[]> {
    const { partition, offset, seekTimeMs } = position;
    requireExisting(partition);
    if (seekTimeMs !== undefined) {
      await seek(position, seekTimeMs);
      return [];
    }
    const result = await partition.read({ offset, maxBytes: READ_BYTES, upTo: 'lastStable' });
    if (result.refused === undefined) {
      const records = this.#decode(result, position);
      position.offset = result.nextOffset;
      result.release?.();
      return records;
    }
    // A single node reports `not-leader` while it reopens a failed partition.
    if ((result.refused === 'not-leader' || result.isTemporary) && this.#options.follow !== false) {
      position.retryTimer = this.#hub.clock.setTimer(LEADER_RETRY_MS, () => {
        position.retryTimer = undefined;
        this.#wake?.();
      });
      return [];
    }
    if (result.refused !== 'offset-out-of-range' || offset >= partition.logStartOffset) {
      throw fromAdminError(rejectionError(result));
    }
    position.offset = partition.logStartOffset;
    this.#options.onSkip?.({ partition: partition.partition, fromOffset: offset, toOffset: position.offset });
    return [];
  }

  #decode(range: RecordRange, position: Position): ConsumedRecord[] {
    const cursor = this.#hub.cursor();
    cursor.reset(markCommittedOnly(range));
    const records: ConsumedRecord[] = [];
    while (cursor.nextBatch()) {
      while (cursor.nextRecord()) {
        if (cursor.offset < position.offset || cursor.offset >= position.endOffset) continue;
        records.push(copyRecord(cursor, position.partition));
      }
    }
    return records;
  }
}

/** Throws if the topic does not exist, or a selected partition has no leader. */
export async function refreshTopic(hub: Hub, topic: string, partition?: number): Promise<void> {
  await requireCurrentTopic(hub, topic, partition).catch((error) => {
    throw fromAdminError(error);
  });
}

/** Throws if the partition could not be opened. Such a partition would otherwise appear empty. */
export function requireOpen({ openError }: Partition): void {
  if (openError !== undefined) throw new PolylogError('storage', openError);
}

function requireExisting({ deleted, topic }: Partition): void {
  if (deleted) throw new PolylogError('not_found', `Topic "${topic}" was deleted.`);
}

/** A deleted partition counts as readable, so that the read reports the deletion. */
function isReadable({ partition, offset, endOffset, retryTimer }: Position): boolean {
  return (
    retryTimer === undefined &&
    offset < endOffset &&
    (partition.deleted || offset < partition.lastStableOffset)
  );
}

function startOffset(partition: Partition, from: ConsumeOptions['from'] = 'earliest'): number {
  const { logStartOffset, logEndOffset } = partition;
  if (from === 'latest') return partition.lastStableOffset;
  if (from === 'earliest' || from instanceof Date) return logStartOffset;
  const offset = typeof from === 'number' ? from : (from[partition.partition] ?? logStartOffset);
  if (offset <= logEndOffset) return offset;
  throw new PolylogError(
    'invalid_request',
    `Offset ${offset} is beyond the end (${logEndOffset}) of partition ${partition.partition} of topic "${partition.topic}".`,
  );
}

async function seek(position: Position, timeMs: number): Promise<void> {
  const searchedEnd = position.partition.lastStableOffset;
  const match = await position.partition
    .offsetForTime(timeMs, 'lastStable', 'replay')
    .catch((error: unknown) => {
      throw new PolylogError(
        'storage',
        `Cannot search topic "${position.partition.topic}" by time: ${error}`,
      );
    });
  position.offset = match?.offset ?? searchedEnd;
  if (match !== undefined) position.seekTimeMs = undefined;
}

function copyRecord(cursor: RecordCursor, { topic, partition }: Partition): ConsumedRecord {
  const { bytes, offset, timestampMs } = cursor;
  const copy = (start: number, end: number) => (end < 0 ? null : Buffer.from(bytes.subarray(start, end)));
  const name = () => bytes.toString('utf8', cursor.nameStart, cursor.nameEnd);
  const key = copy(cursor.keyStart, cursor.keyEnd);
  const value = copy(cursor.valueStart, cursor.valueEnd);
  const headers: [string, Buffer | null][] = [];
  while (headers.length < DECODED_HEADERS_MAX && cursor.nextHeader())
    headers.push([name(), copy(cursor.itemStart, cursor.itemEnd)]);
  const mqttTopic = topicAttribute(cursor)?.toString();
  return { topic, partition, offset, timestampMs, key, value, headers, mqttTopic };
}
