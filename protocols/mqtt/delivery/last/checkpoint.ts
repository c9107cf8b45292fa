// The stored form of the last-value index. It states only facts about the logs, so it stays valid however old it is.
//
//   version = 1; routing; memory limit;
//   sources (ID, topic ID, partition, position, batch epoch + 1, end of the omitted records);
//   rows until the end (source ID, name, offset, timestamp + 1, payload size + 1, arrival stamp,
//   1 and a user if it is in the reserve or 0)

import { yieldIfDue } from '../../../../storage/base/scheduler.ts';
import type { Topics } from '../../../port/index.ts';
import { openRecord } from '../../sessions/state-records/log-positions.ts';
import { RecordWriter } from '../../sessions/state-records/record-bytes.ts';
import type { LastValueIndex } from './last-value-index.ts';
import type { Source } from './source.ts';

const VERSION = 1;
/** Follows the routing if the rows have stamps. */
const WITH_STAMPS = ' with stamps';
const ROWS_PER_CHECK = 512;
/** A longer name becomes a piece of its own, which shares the table's memory. */
const COPIED_NAME_BYTES_MAX = 1024;

/** No records may be indexed until this resolves. */
export async function encodeCheckpoint(index: LastValueIndex, routing: string): Promise<Buffer[]> {
  const { table, reserve } = index;
  const pieces: Buffer[] = [];
  let writer = new RecordWriter();
  writer.byte(VERSION);
  writer.string(routing + WITH_STAMPS);
  writer.integer(index.bytesMax);
  const sources = [...index.sources.values()].filter(({ position }) => position > 0);
  writer.integer(sources.length);
  for (const { id, partition, position, batchEpoch, omittedEnd } of sources) {
    writer.integer(id);
    writer.topicId(partition.topicId);
    for (const field of [partition.partition, position, batchEpoch + 1, omittedEnd]) writer.integer(field);
  }
  for (let row = 1; row < table.rowEnd; row++) {
    if (row % ROWS_PER_CHECK === 0) {
      pieces.push(writer.finish());
      writer = new RecordWriter();
      await yieldIfDue('indexes');
    }
    if (index.sourceOf(row) === undefined) continue;
    writer.integer(table.sourceOf(row));
    const name = table.nameOf(row);
    if (name.length <= COPIED_NAME_BYTES_MAX) {
      writer.bytes(name);
    } else {
      writer.integer(name.length);
      pieces.push(writer.finish(), name);
      writer = new RecordWriter();
    }
    writer.integer(table.offsetOf(row));
    writer.integer(Math.min(Math.max(table.timestampOf(row) + 1, 0), Number.MAX_SAFE_INTEGER));
    writer.integer(table.valueBytesOf(row) + 1);
    writer.integer(table.stampOf(row));
    const user = reserve.userOf(row);
    writer.byte(Number(user !== undefined));
    if (user !== undefined) writer.string(user);
  }
  return [...pieces, writer.finish()];
}

/**
 * Fills an index that has its sources but no rows. Does nothing if the routing has changed.
 * @throws RecordUnreadable
 */
export async function restoreCheckpoint(
  checkpoint: Buffer,
  index: LastValueIndex,
  routing: string,
  topics: Topics,
): Promise<void> {
  const { parser } = openRecord(checkpoint, VERSION);
  const storedRouting = parser.string();
  const hasStamps = storedRouting === routing + WITH_STAMPS;
  if (!hasStamps && storedRouting !== routing) return;
  const hasMoreMemory = parser.integer() < index.bytesMax;
  const sourceById = new Map<number, Source>();
  for (let remaining = parser.count(6); remaining > 0; remaining--) {
    const id = parser.integer();
    const partitions = topics.getById(parser.topicId())?.partitions ?? [];
    const source = index.sources.get(partitions[parser.integer()]!);
    const stored = {
      position: parser.integer(),
      batchEpoch: parser.integer() - 1,
      omittedEnd: parser.integer(),
    };
    if (source === undefined || (hasMoreMemory && stored.omittedEnd > source.partition.logStartOffset))
      continue;
    sourceById.set(id, Object.assign(source, stored));
  }
  for (let count = 1; parser.remaining > 0; count++) {
    if (count % ROWS_PER_CHECK === 0) await yieldIfDue('indexes');
    const source = sourceById.get(parser.integer());
    const name = parser.bytes();
    const state = {
      offset: parser.integer(),
      timestampMs: parser.integer() - 1,
      valueBytes: parser.integer() - 1,
      stamp: hasStamps ? parser.integer() : 0,
    };
    const user = parser.byte() === 1 ? parser.string() : undefined;
    if (source !== undefined) index.restore(source, name, state, user);
  }
}
