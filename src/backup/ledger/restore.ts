// Brings the ledger of a backup up to date.
import { LEDGER_PREFIX, UNCONFIRMED_KEY } from '../../security/ledger.ts';
import type { BackupDescription } from '../format.ts';
import type { Repository } from '../points/repository.ts';
import { TargetError } from '../targets/target.ts';
import { type Ledger, mergeInto, readLedger } from './objects.ts';

export interface LedgerOutcome {
  /** The entries that changed after the backup. */
  readonly appliedCount: number;
  /** Why later changes may be missing. */
  readonly doubt: string | undefined;
}

type Metadata = BackupDescription['metadata'];

/**
 * The outcome is undefined for a hub that has no ledger.
 * @param repository undefined for an archive
 */
export async function applyLedger(
  { clusterId, metadata }: BackupDescription,
  repository: Repository | undefined,
): Promise<{ readonly metadata: Metadata; readonly outcome: LedgerOutcome | undefined }> {
  const isLedger = ({ key }: Metadata[number]) => key.startsWith(LEDGER_PREFIX);
  const ledger: Ledger = new Map(
    metadata.filter(isLedger).map(({ key, value }) => [key, value as { atMs: number }]),
  );
  const { entries, problem } = await readCopy(repository, clusterId);
  const absence = repository ? 'the target has no record of them' : 'an archive has no record of them';
  const doubt =
    problem ??
    (ledger.size > 0 && entries.size === 0 ? absence : undefined) ??
    (metadata.some(({ key }) => key === UNCONFIRMED_KEY) ? 'the backup itself was not confirmed' : undefined);
  const appliedCount = mergeInto(ledger, entries);
  if (ledger.size === 0 && doubt === undefined) return { metadata, outcome: undefined };
  return {
    metadata: [
      ...metadata.filter((entry) => !isLedger(entry) && entry.key !== UNCONFIRMED_KEY),
      ...Array.from(ledger, ([key, value]) => ({ key, value })),
      ...(doubt === undefined ? [] : [{ key: UNCONFIRMED_KEY, value: true }]),
    ],
    outcome: { appliedCount, doubt },
  };
}

async function readCopy(
  repository: Repository | undefined,
  clusterId: string,
): Promise<{ readonly entries: Ledger; readonly problem?: string | undefined }> {
  if (repository === undefined) return { entries: new Map() };
  try {
    const { entries, unreadable } = await readLedger(repository, clusterId);
    const [[key, error] = []] = unreadable;
    return {
      entries,
      problem: error?.code === 'key' ? `object ${key} has another encryption key` : error?.message,
    };
  } catch (error) {
    if (!(error instanceof TargetError)) throw error;
    return { entries: new Map(), problem: error.message };
  }
}
