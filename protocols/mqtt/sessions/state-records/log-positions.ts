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
  const byTopic = new Map<string, LogPosition[]>();
  for (const position of positions) {
    const topicPositions = byTopic.get(position.topicId);
    if (topicPositions) topicPositions.push(position);
    else byTopic.set(position.topicId, [position]);
  }
  writer.integer(byTopic.size);
  for (const [topicId, topicPositions] of byTopic) {
    writer.topicId(topicId);
    writer.integer(topicPositions.length);
    for (const { partition, offset } of topicPositions) {
      writer.integer(partition);
      writer.integer(offset);
    }
  }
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
