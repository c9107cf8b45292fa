// Detects a single node's data whose last writer indexed no redirects, so that its topics are searched again. A cluster
// needs no such check, because its feature level keeps such a writer out.
import { isCompletionMark, REDIRECTS_PREFIX } from '../../protocols/mapping/redirects.ts';
import type { Logger } from '../../protocols/port/index.ts';
import type { MetaEntry, MetaStore } from '../../storage/index.ts';
import { LEADERS_PREFIX, readLeadersEntry } from './topics/meta-records.ts';

/** A leader entry with a lower level, or none, was written by a release that indexes no redirects. */
const INDEXING_LEVEL = 5;

/** The keys in a single node's metadata that wrongly mark the index of redirects as complete. */
export function findOutdatedMarks(entries: readonly MetaEntry[]): string[] {
  const isCurrent = entries
    .filter(({ key }) => key.startsWith(LEADERS_PREFIX))
    .flatMap(readLeadersEntry)
    .every(({ featureLevel = 0 }) => featureLevel >= INDEXING_LEVEL);
  return isCurrent ? [] : entries.map(({ key }) => key).filter(isCompletionMark);
}

/** Call before the topics are loaded, which rewrites their leaders. @throws StorageError */
export async function deleteOutdatedMarks(metaStore: MetaStore, log: Logger): Promise<void> {
  const entries = [...(await metaStore.list(LEADERS_PREFIX)), ...(await metaStore.list(REDIRECTS_PREFIX))];
  const keys = findOutdatedMarks(entries);
  if (keys.length === 0) return;
  const result = await metaStore.transact({ delete: keys });
  if (result.outcome === 'unknown') throw result.cause;
  log.warn('mapping-redirects-outdated');
}
