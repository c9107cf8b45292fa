// Scans a target partition for the IDs of delivered messages.

import type { Hub, Partition, RecordCursor } from '../../../protocols/port/index.ts';
import { DELAY_HEADER, DELAY_ID_ATTRIBUTE } from '../../../protocols/records/delay-topic.ts';
import { readRanges } from '../../../protocols/records/read-ranges.ts';
import type { Intent } from './records.ts';

const SCAN = { upTo: 'highWatermark', work: 'queues' } as const;
const HEADER = Buffer.from(DELAY_HEADER.ID);
const ATTRIBUTE = Buffer.from(DELAY_ID_ATTRIBUTE);

/** Returns the intent's IDs that are in the log below `endOffset`. Throws if it cannot be read. */
export async function findDelivered(
  hub: Hub,
  partition: Partition,
  { ids, fromOffset }: Intent,
  endOffset: number,
): Promise<Set<string>> {
  const wanted = new Set(ids);
  const found = new Set<string>();
  const cursor = hub.cursor();
  for await (const range of readRanges(partition, fromOffset, endOffset, SCAN)) {
    cursor.reset(range);
    while (cursor.nextBatch()) {
      while (!cursor.batchIsControl && cursor.nextRecord()) {
        const id = readId(cursor);
        if (id !== undefined && wanted.has(id)) found.add(id);
      }
    }
    if (found.size === wanted.size) break;
  }
  return found;
}

/** A record that was delayed twice has two headers, and an MQTT message can have a user property of that name. */
function readId(cursor: RecordCursor): string | undefined {
  let id: string | undefined;
  while (cursor.nextHeader()) id = valueIfNamed(cursor, HEADER) ?? id;
  for (cursor.rewindAttributes(); cursor.nextAttribute();) id = valueIfNamed(cursor, ATTRIBUTE) ?? id;
  return id;
}

function valueIfNamed(cursor: RecordCursor, name: Buffer): string | undefined {
  const { bytes, nameStart, nameEnd, itemStart, itemEnd } = cursor;
  const isMatch = itemStart >= 0 && name.compare(bytes, nameStart, nameEnd) === 0;
  return isMatch ? bytes.toString('latin1', itemStart, itemEnd) : undefined;
}
