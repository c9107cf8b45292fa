// An extract is a cache file with the records of a closed segment, or of part of one, grouped by MQTT topic. Its name
// says which records those are, so that the directory needs no index.
import type { PartitionId } from '../../../protocols/mapping/topic-name.ts';
import type { Offsets } from '../block.ts';

/** In the data directory. */
export const EXTRACT_DIRECTORY = 'series-cache';
/** The version of the layout in format.ts. It is part of every segment key. */
export const FORMAT_VERSION = 2;

const NAME = /^([^.]+)\.(\d+)\.(\d+)\.(\d+)\.([\da-f]+)\.cache$/;

export interface ExtractId extends PartitionId, Offsets {
  /** Changes with the segment's records, the mapping and the file format. */
  readonly segmentKey: string;
}

export function extractName({ topicId, partition, start, end, segmentKey }: ExtractId): string {
  return `${topicId}.${partition}.${start}.${end}.${segmentKey}.cache`;
}

export function parseExtractName(name: string): ExtractId | undefined {
  const [, topicId, partition, start, end, segmentKey] = NAME.exec(name) ?? [];
  if (topicId === undefined || segmentKey === undefined) return undefined;
  return { topicId, partition: Number(partition), start: Number(start), end: Number(end), segmentKey };
}
