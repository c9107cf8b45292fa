// Chooses between an index walk with random reads and a sequential table scan. The choice affects only speed.

import { yieldIfDue } from '../../../../storage/base/scheduler.ts';
import type { Owner } from '../../../access/owners.ts';
import type { TopicWalk } from './topic-index.ts';

/** One random read costs as much as scanning this many records. */
const RECORDS_PER_READ = 16;
/** The index walk is chosen early if fewer than one in this many visited nodes match the filter. */
const NODES_PER_MATCH = 32;
const STEPS_PER_SLICE = 2000;
const PROBE_STEPS = 32;

export interface ScanInputs {
  readonly count: number;
  /** The size of the table's log, including superseded records, relative to its live contents. */
  readonly logRatio: number;
  /** No message has to be read from the log. */
  readonly isCached: boolean;
  walk(filter: string): TopicWalk;
}

/** Whether the filter matches enough messages to justify a scan. `shouldContinue` is checked between time slices. */
export async function isScanCheaper(
  filter: string,
  inputs: ScanInputs,
  shouldContinue: () => boolean,
  owner?: Owner,
): Promise<boolean> {
  const { count, logRatio, isCached } = inputs;
  if (!hasWildcard(filter) || isCached || logRatio > RECORDS_PER_READ) return false;
  const matchesMin = (count * logRatio) / RECORDS_PER_READ;
  const walk = inputs.walk(filter);
  let matches = 0;
  while (!walk.ended && shouldContinue()) {
    await yieldIfDue('retained', owner);
    for (const end = walk.steps + STEPS_PER_SLICE; walk.steps < end && !walk.ended;) {
      if (walk.next(end - walk.steps) !== undefined) matches++;
      if (matches >= matchesMin) return true;
    }
    if (matches * NODES_PER_MATCH < walk.steps) return false;
  }
  return false;
}

/** Returns false only if the index certainly has no match. It takes too few steps to need a time slice. */
export function mayHaveMatch(filter: string, index: Pick<ScanInputs, 'walk'>): boolean {
  const walk = index.walk(filter);
  return walk.next(PROBE_STEPS) !== undefined || !walk.ended;
}

export function hasWildcard(filter: string): boolean {
  return filter.includes('+') || filter.includes('#');
}
