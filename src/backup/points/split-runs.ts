// A segment that grows while several groups are open becomes one run per group. Joining those runs keeps the size of the
// catalog, and the number of files that a restore writes, proportional to the hub's segments instead of to their age.
import type { Catalog } from './catalog.ts';
import type { Run } from './documents.ts';

export const RUN_BYTES_MAX = 512 * 1024 * 1024;

export interface JoinedRuns {
  /** By the ID of its first part, each run that remains. */
  readonly runs: ReadonlyMap<number, Run>;
  /** By ID, where the content of each present run begins. */
  readonly places: ReadonlyMap<number, { readonly runId: number; readonly position: number }>;
}

/** Plans the move of all runs of the groups `from` into the group `to`. It does not change the catalog. */
export function joinRuns(catalog: Catalog, from: ReadonlySet<number>, to: number): JoinedRuns {
  const runs = new Map<number, Run>();
  const places = new Map<number, { runId: number; position: number }>();
  for (const ids of catalog.runIdsByLog().values()) {
    for (const [index, id] of ids.entries()) {
      const run = catalog.runs.get(id)!;
      if (!from.has(run.group)) continue;
      const runId = run.isSplit && places.get(ids[index - 1] ?? -1)?.runId;
      const first = runId === undefined ? undefined : runs.get(runId);
      if (runId === undefined || first === undefined || first.byteSize + run.byteSize > RUN_BYTES_MAX) {
        places.set(id, { runId: id, position: 0 });
        runs.set(id, { ...run, group: to });
        continue;
      }
      places.set(id, { runId, position: first.byteSize });
      runs.set(runId, {
        ...first,
        endOffset: run.endOffset,
        byteSize: first.byteSize + run.byteSize,
        storedBytes: first.storedBytes + run.storedBytes,
        appendedAtMs: run.appendedAtMs,
      });
    }
  }
  return { runs, places };
}
