// Leader epoch boundaries, derived from segment names. leader-epochs.json is informational, for operators and tools.

import { join } from 'node:path';
import type { EpochEnd } from '../base/log-types.ts';
import { LEADER_EPOCHS_FILE } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { writeJsonFile } from '../files/metadata-file.ts';
import type { SegmentList } from './segment.ts';

export type EpochStart = readonly [epoch: number, startOffset: number];

export function epochStarts(segments: SegmentList): EpochStart[] {
  const starts: EpochStart[] = [];
  for (const { leaderEpoch, baseOffset } of segments) {
    if (starts.at(-1)?.[0] !== leaderEpoch) starts.push([leaderEpoch, baseOffset]);
  }
  return starts;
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
  let low = 0;
  let high = all.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (all[middle]!.leaderEpoch <= leaderEpoch) low = middle + 1;
    else high = middle;
  }
  const last = all[low - 1];
  if (last === undefined) return undefined;
  return { leaderEpoch: last.leaderEpoch, endOffset: all[low]?.baseOffset ?? last.endOffset };
}

export function writeLeaderEpochs(
  fileSystem: FileSystem,
  directory: string,
  starts: readonly EpochStart[],
): Promise<void> {
  return writeJsonFile(fileSystem, join(directory, LEADER_EPOCHS_FILE), starts);
}
