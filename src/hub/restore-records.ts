// The MetaStore entries that describe a hub's last restore from a backup.
//
//   restore                 {"skipped": 200007, "previousSkipped": 100003, "timeMs": 1735689607000, "previousTimeMs": …}
//   restore/<topicId>       the restored end offset of each partition
//   restore/<topicId>/next  the offset of each partition's first record after the restore
//   restored-retention      the original hub's retention settings, until the first start that is no trial
import type { LastRestore } from '../../protocols/port/index.ts';
import type { OffsetRange } from '../../storage/base/log-types.ts';

export const RESTORE_KEY = 'restore';
export const RESTORED_RETENTION_KEY = 'restored-retention';
/** The configuration of a single node's last run, from which a restore takes those settings. */
export const LAST_CONFIG_KEY = 'last-config';

interface Entry {
  readonly key: string;
  readonly value: unknown;
}

export function isRestoreKey(key: string): boolean {
  return key === RESTORE_KEY || key.startsWith(`${RESTORE_KEY}/`);
}

export function restoreEntries({ endOffsets, nextOffsets, ...value }: LastRestore): Entry[] {
  return [
    { key: RESTORE_KEY, value },
    ...Array.from(endOffsets, ([topicId, ends]) => ({ key: `${RESTORE_KEY}/${topicId}`, value: ends })),
    ...Array.from(nextOffsets, ([topicId, next]) => ({ key: `${RESTORE_KEY}/${topicId}/next`, value: next })),
  ];
}

/** Ignores other entries. */
export function readLastRestore(entries: readonly Entry[]): LastRestore | undefined {
  const record = entries.find(({ key }) => key === RESTORE_KEY)?.value as
    | Omit<LastRestore, 'endOffsets' | 'nextOffsets'>
    | undefined;
  const [endOffsets, nextOffsets] = [new Map<string, number[]>(), new Map<string, number[]>()];
  for (const { key, value } of entries) {
    const [prefix, topicId, suffix] = key.split('/');
    if (prefix === RESTORE_KEY && topicId !== undefined)
      (suffix === undefined ? endOffsets : nextOffsets).set(topicId, value as number[]);
  }
  return record && { ...record, endOffsets, nextOffsets };
}

/** The offsets that the restore has left out of a partition, if any. */
export function restoreGapOf(
  restore: LastRestore | undefined,
  topicId: string,
  partition: number,
): OffsetRange | undefined {
  const offset = restore?.endOffsets.get(topicId)?.[partition] ?? 0;
  const endOffset = restore?.nextOffsets.get(topicId)?.[partition] ?? 0;
  return offset < endOffset ? { offset, endOffset } : undefined;
}
