// Removes the index entries of deleted logs. Each range clear occupies one of libuv's four threads, which appends also
// need, so clears run one at a time and adjacent log ids are merged.

import { CoalescedWork } from '../base/coalesced-work.ts';
import type { IndexDatabase } from './database.ts';
import { clearLogs } from './offset-index.ts';

export class IndexRemoval {
  readonly #removal: CoalescedWork;
  #pendingLogIds: number[] = [];

  constructor(database: IndexDatabase) {
    this.#removal = new CoalescedWork(async () => {
      const logIds = this.#pendingLogIds.sort((a, b) => a - b);
      this.#pendingLogIds = [];
      for (const [first, last] of mergeIntoRanges(logIds)) await clearLogs(database, first, last);
    });
  }

  /** Removes all index entries of these logs, which must no longer be in use. */
  remove(logIds: Iterable<number>): Promise<void> {
    for (const logId of logIds) this.#pendingLogIds.push(logId);
    return this.#removal.run();
  }
}

/** @param logIds sorted ascending */
function mergeIntoRanges(logIds: readonly number[]): [first: number, last: number][] {
  const ranges: [number, number][] = [];
  for (const logId of logIds) {
    const range = ranges.at(-1);
    if (range !== undefined && logId <= range[1] + 1) range[1] = logId;
    else ranges.push([logId, logId]);
  }
  return ranges;
}
