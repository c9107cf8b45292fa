// Leader epoch boundaries. A segment's name gives its first epoch. leader-epochs.json is an informational array until the
// log merges segments of different epochs. From then on it is an object with a checksum, which recovery reads.

import { join } from 'node:path';
import { partitionPoint } from '../base/binary-search.ts';
import type { EpochEnd } from '../base/log-types.ts';
import { LEADER_EPOCHS_FILE } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { asFields, type Durability, isOffset, readJsonFile, writeJsonFile } from '../files/metadata-file.ts';
import type { Segment, SegmentList } from './segment.ts';

export type EpochStart = readonly [epoch: number, startOffset: number];

export type SegmentEpochs = Pick<Segment, 'leaderEpoch' | 'baseOffset'> &
  Partial<Pick<Segment, 'laterEpochs'>>;

export interface StoredEpochs {
  readonly starts: readonly EpochStart[];
  /** Whether epochs may start inside a segment. */
  readonly isMerged: boolean;
}

export function epochStarts(segments: Iterable<SegmentEpochs>): EpochStart[] {
  const starts: EpochStart[] = [];
  for (const { leaderEpoch, baseOffset, laterEpochs = [] } of segments) {
    if (starts.at(-1)?.[0] !== leaderEpoch) starts.push([leaderEpoch, baseOffset]);
    for (let at = 0; at < laterEpochs.length; at += 2) starts.push([laterEpochs[at]!, laterEpochs[at + 1]!]);
  }
  return starts;
}

/** Selects the starts that lie inside a segment, in the form of {@link Segment.laterEpochs}. */
export function laterEpochsOf(
  starts: readonly EpochStart[],
  { leaderEpoch, baseOffset }: SegmentEpochs,
  endOffset: number,
): readonly number[] | undefined {
  const later = starts.filter(
    ([epoch, offset]) => epoch > leaderEpoch && offset > baseOffset && offset < endOffset,
  );
  // A copy has no spare capacity.
  return later.length === 0 ? undefined : later.flat().slice();
}

/** The epoch at an offset of the segment, and where that epoch ends within the segment. */
export function epochAt(segment: Segment, offset: number): EpochEnd {
  return findLastEpoch(segment, (_, startOffset) => startOffset <= offset);
}

/**
 * Returns the last epoch that passes the test, or else the segment's first. It is a binary search, because compaction
 * and backups look up every epoch.
 */
function findLastEpoch(segment: Segment, test: (...start: EpochStart) => boolean): EpochEnd {
  const { laterEpochs = [] } = segment;
  const count = partitionPoint(laterEpochs.length / 2, (index) =>
    test(laterEpochs[2 * index]!, laterEpochs[2 * index + 1]!),
  );
  return {
    leaderEpoch: count === 0 ? segment.leaderEpoch : laterEpochs[2 * count - 2]!,
    endOffset: laterEpochs[2 * count + 1] ?? segment.endOffset,
  };
}

/**
 * Returns the end of the latest epoch at or below `leaderEpoch` (KIP-101, KIP-279), or undefined if all are newer.
 * @param current the epoch and end offset to use for a log without segments
 */
export function endOfEpoch(
  segments: SegmentList,
  leaderEpoch: number,
  current?: EpochEnd,
): EpochEnd | undefined {
  const { all } = segments;
  if (all.length === 0)
    return current !== undefined && current.leaderEpoch <= leaderEpoch ? current : undefined;
  const count = partitionPoint(all.length, (index) => all[index]!.leaderEpoch <= leaderEpoch);
  const last = all[count - 1];
  if (last === undefined) return undefined;
  if (last.lastEpoch <= leaderEpoch)
    return { leaderEpoch: last.lastEpoch, endOffset: all[count]?.baseOffset ?? last.endOffset };
  return findLastEpoch(last, (epoch) => epoch <= leaderEpoch);
}

export function hasMergedEpochs(segments: Iterable<SegmentEpochs>): boolean {
  for (const { laterEpochs } of segments) if (laterEpochs !== undefined) return true;
  return false;
}

export function leaderEpochsContent({ starts, isMerged }: StoredEpochs): object {
  return isMerged ? { starts } : starts;
}

export function writeLeaderEpochs(
  fileSystem: FileSystem,
  directory: string,
  starts: readonly EpochStart[],
  isMerged = false,
  durability: Durability = 'durable',
): Promise<void> {
  const content = leaderEpochsContent({ starts, isMerged });
  return writeJsonFile(fileSystem, join(directory, LEADER_EPOCHS_FILE), content, durability);
}

/** Returns undefined if the file is missing or invalid. */
export async function readLeaderEpochs(
  fileSystem: FileSystem,
  directory: string,
): Promise<StoredEpochs | undefined> {
  const content = await readJsonFile(fileSystem, join(directory, LEADER_EPOCHS_FILE));
  const isMerged = !Array.isArray(content);
  const starts = isMerged ? asFields(content)?.['starts'] : content;
  return isEpochStarts(starts) ? { starts, isMerged } : undefined;
}

function isEpochStarts(value: unknown): value is readonly EpochStart[] {
  if (!Array.isArray(value)) return false;
  let previous: EpochStart = [-1, -1];
  for (const entry of value as unknown[]) {
    if (!Array.isArray(entry) || entry.length !== 2 || !isOffset(entry[0]) || !isOffset(entry[1]))
      return false;
    if (entry[0] <= previous[0] || entry[1] < previous[1]) return false;
    previous = [entry[0], entry[1]];
  }
  return true;
}
