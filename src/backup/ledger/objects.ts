// The copy of the assignments and erasures (src/security/ledger.ts) in a target. It is the merge of all objects under one
// prefix, so several writers need no lock. A writer deletes only the objects whose entries its own object includes.
import * as z from 'zod';
import { LEDGER_PREFIX } from '../../security/ledger.ts';
import { BackupError } from '../format.ts';
import { hubTag } from '../points/object-names.ts';
import type { Repository } from '../points/repository.ts';

export const READS_MAX = 5;
const OBJECT_BYTES_MAX = 128 * 1024 * 1024;

const objectSchema = z.object({
  entries: z.array(z.tuple([z.string().startsWith(LEDGER_PREFIX), z.looseObject({ atMs: z.number() })])),
});

/** Values by MetaStore key. */
export type Ledger = Map<string, { readonly atMs: number }>;

export interface LedgerCopy {
  readonly entries: Ledger;
  /** The objects from which the entries come. */
  readonly keys: readonly string[];
  /** The objects that are damaged, or have another encryption key or a newer format. */
  readonly unreadable: ReadonlyMap<string, BackupError>;
}

export const ledgerPrefix = (clusterId: string): string => `ledger/${hubTag(clusterId)}/`;

/** Keeps the later version of each entry. Returns the number of entries that have changed. */
export function mergeInto(ledger: Ledger, other: Iterable<readonly [string, { atMs: number }]>): number {
  let count = 0;
  for (const [key, value] of other) {
    if (value.atMs <= (ledger.get(key)?.atMs ?? -1)) continue;
    ledger.set(key, value);
    count++;
  }
  return count;
}

/**
 * @param known an earlier result, which saves reading its objects again
 * @throws TargetError
 */
export async function readLedger(
  repository: Repository,
  clusterId: string,
  known?: Omit<LedgerCopy, 'unreadable'>,
): Promise<LedgerCopy> {
  let listed = await listObjects(repository, clusterId);
  for (let reads = 1; ; reads++) {
    const reused = known?.keys.every((key) => listed.includes(key)) ? known : undefined;
    const [entries, keys] = [new Map(reused?.entries), [...(reused?.keys ?? [])]];
    const unreadable = new Map<string, BackupError>();
    for (const key of listed.filter((each) => !keys.includes(each))) {
      try {
        const { data } = objectSchema.safeParse(await repository.readDocument(key, OBJECT_BYTES_MAX));
        if (data === undefined) throw new BackupError('damaged', `object ${key} is not a valid ledger`);
        mergeInto(entries, data.entries);
        keys.push(key);
      } catch (error) {
        if (!(error instanceof BackupError)) throw error;
        unreadable.set(key, error);
      }
    }
    if (unreadable.size === 0 || reads === READS_MAX) return { entries, keys, unreadable };
    // A writer may have replaced the object since the listing.
    listed = await listObjects(repository, clusterId);
    if ([...unreadable.keys()].every((key) => listed.includes(key))) return { entries, keys, unreadable };
  }
}

export function describeUnreadable(key: string, error: BackupError): string {
  return error.code === 'key' ? `object ${key} has another encryption key` : error.message;
}

export async function writeLedger(repository: Repository, key: string, ledger: Ledger): Promise<void> {
  const bytes = await repository.encodeDocument(key, { entries: [...ledger] });
  await repository.target.put(key, bytes, repository.signal);
}

async function listObjects({ target, signal }: Repository, clusterId: string): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of target.list(ledgerPrefix(clusterId), signal)) keys.push(key);
  return keys;
}
