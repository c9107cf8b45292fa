// Encodes lists of log positions, grouped by topic ID.
import { RecordParser, RecordUnreadable, RecordWriter } from './record-bytes.ts';

/** A topic-partition and offset. The topic ID distinguishes a recreated topic from its predecessor. */
export interface LogPosition {
  readonly topicId: string;
  readonly partition: number;
  readonly offset: number;
}

/** Version of records that contain only positions. */
const VERSION = 1;
const SHORT_LIST_MAX = 64;

export function topicPartitionKey({ topicId, partition }: Omit<LogPosition, 'offset'>): string {
  return `${partition}/${topicId}`;
}

export function encodePositions(positions: readonly LogPosition[]): Buffer {
  const writer = new RecordWriter();
  writer.byte(VERSION);
  writePositions(writer, positions);
  return writer.finish();
}

export function decodePositions(value: Buffer): LogPosition[] {
  return readPositions(openRecord(value, VERSION).parser);
}

/** Reads the version byte that starts every state record. Throws if the version is unsupported. */
export function openRecord(
  value: Buffer,
  versionMax: number,
): { readonly version: number; readonly parser: RecordParser } {
  const parser = new RecordParser(value);
  const version = parser.byte();
  if (version === 0 || version > versionMax) {
    throw new RecordUnreadable(
      `State record has version ${version}; supported versions are 1 to ${versionMax}`,
    );
  }
  return { version, parser };
}

export function writePositions(writer: RecordWriter, positions: readonly LogPosition[]): void {
  const grouped = isGrouped(positions)
    ? positions
    : [...Map.groupBy(positions, ({ topicId }) => topicId).values()].flat();
  let topicCount = 0;
  for (let at = 0; at < grouped.length; at = endOfTopic(grouped, at)) topicCount++;
  writer.integer(topicCount);
  for (let at = 0; at < grouped.length;) {
    const end = endOfTopic(grouped, at);
    writer.topicId(grouped[at]!.topicId);
    writer.integer(end - at);
    for (; at < end; at++) {
      writer.integer(grouped[at]!.partition);
      writer.integer(grouped[at]!.offset);
    }
  }
}

/** Whether the list is short, and each topic's positions are adjacent. A session's cursors usually are. */
function isGrouped(positions: readonly LogPosition[]): boolean {
  if (positions.length > SHORT_LIST_MAX) return false;
  for (let at = 0; at < positions.length; at = endOfTopic(positions, at))
    for (let earlier = 0; earlier < at; earlier++)
      if (positions[earlier]!.topicId === positions[at]!.topicId) return false;
  return true;
}

function endOfTopic(positions: readonly LogPosition[], start: number): number {
  let end = start + 1;
  while (end < positions.length && positions[end]!.topicId === positions[start]!.topicId) end++;
  return end;
}

export function readPositions(parser: RecordParser): LogPosition[] {
  const positions: LogPosition[] = [];
  for (let topics = parser.count(3); topics > 0; topics--) {
    const topicId = parser.topicId();
    for (let partitions = parser.count(2); partitions > 0; partitions--)
      positions.push({ topicId, partition: parser.integer(), offset: parser.integer() });
  }
  return positions;
}

export function skipPositions(parser: RecordParser): void {
  for (let topics = parser.count(3); topics > 0; topics--) {
    parser.skipTopicId();
    for (let integers = parser.count(2) * 2; integers > 0; integers--) parser.integer();
  }
}

export function readList<Item>(parser: RecordParser, itemBytesMin: number, readItem: () => Item): Item[] {
  const items: Item[] = [];
  for (let remaining = parser.count(itemBytesMin); remaining > 0; remaining--) items.push(readItem());
  return items;
}

/** Returns `base` with the positions in `changed` added or replaced. */
export function mergePositions(base: readonly LogPosition[], changed: readonly LogPosition[]): LogPosition[] {
  const merged = new Map(base.map((position) => [topicPartitionKey(position), position]));
  for (const position of changed) merged.set(topicPartitionKey(position), position);
  return [...merged.values()];
}

export function byTopicPartition(positions: readonly LogPosition[]): Map<string, LogPosition> {
  return new Map(positions.map((position) => [topicPartitionKey(position), position]));
}
