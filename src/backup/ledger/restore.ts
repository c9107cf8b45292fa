// Brings the assignments and erasures of a backup up to date.
import type { LaterChange } from '../../../protocols/port/index.ts';
import { ERASURE_PREFIX } from '../../hub/erasures/records.ts';
import {
  ASSIGNMENT_PREFIX,
  LEDGER_PREFIX,
  RESTORED_PREFIX,
  UNCONFIRMED_KEY,
  UNSETTLED,
} from '../../security/ledger.ts';
import type { Assignment } from '../../security/users/devices/assignments.ts';
import type { BackupDescription } from '../format.ts';
import type { Repository } from '../points/repository.ts';
import { TargetError } from '../targets/target.ts';
import { describeUnreadable, type Ledger, mergeInto, readLedger } from './objects.ts';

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
 * @param keepsLogin whether a device, by its encoded name, still has the login that it had in the backup
 */
export async function applyLedger(
  { clusterId, metadata }: BackupDescription,
  repository: Repository | undefined,
  keepsLogin: (name: string) => boolean,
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
  undoRemovals(ledger, entries, keepsLogin);
  const changes = laterChanges(metadata, ledger, entries);
  const appliedCount = mergeInto(ledger, entries);
  if (ledger.size === 0 && doubt === undefined) return { metadata, outcome: undefined };
  return {
    metadata: [
      ...metadata.filter((entry) => !isLedger(entry) && !entry.key.startsWith(RESTORED_PREFIX)),
      ...Array.from([...ledger, ...changes], ([key, value]) => ({ key, value })),
      ...(doubt === undefined ? [] : [{ key: UNCONFIRMED_KEY, value: true }]),
    ],
    outcome: { appliedCount, doubt },
  };
}

/** A device whose later removal the restore leaves out gets back the customer that the removal has taken. */
function undoRemovals(point: Ledger, copy: Ledger, keepsLogin: (name: string) => boolean): void {
  for (const [key, value] of copy) {
    const { removal, ...rest }: Assignment = value;
    const before: Assignment = point.get(key) ?? { atMs: -1 };
    const isLater =
      removal !== undefined && value.atMs > before.atMs && removal.atMs !== before.removal?.atMs;
    if (!isLater || !keepsLogin(key.slice(ASSIGNMENT_PREFIX.length))) continue;
    const undone: Assignment = { ...rest, customer: removal.customer, atMs: value.atMs + 1 };
    copy.set(key, undone);
  }
}

/** The entries for the devices whose later moves and erasures the hub must repeat, and those that the point still had. */
function laterChanges(metadata: Metadata, point: Ledger, copy: Ledger): Map<string, LaterChange> {
  const prefix = RESTORED_PREFIX + UNSETTLED;
  const changes = new Map(
    metadata.filter(({ key }) => key.startsWith(prefix)).map(({ key, value }) => [key, value as LaterChange]),
  );
  const note = (name: string, change: LaterChange) =>
    changes.set(prefix + name, { ...changes.get(prefix + name), ...change });
  for (const [key, value] of copy) {
    const before: Assignment = point.get(key) ?? { atMs: -1 };
    if (value.atMs <= before.atMs) continue;
    if (key.startsWith(ERASURE_PREFIX)) note(key.slice(ERASURE_PREFIX.length), {});
    if (!key.startsWith(ASSIGNMENT_PREFIX)) continue;
    const name = key.slice(ASSIGNMENT_PREFIX.length);
    const { customer, removal, emptyAtMs = -1 }: Assignment = value;
    // A removal keeps the retained and delayed commands for its undo.
    const [from, to] = [before.customer ?? before.removal?.customer, customer ?? removal?.customer];
    if (before.isMoving || (from !== undefined && from !== to)) note(name, { hasLeftCustomer: true });
    if (customer !== undefined && emptyAtMs > before.atMs) note(name, { hadNoHistory: true });
  }
  return changes;
}

async function readCopy(
  repository: Repository | undefined,
  clusterId: string,
): Promise<{ readonly entries: Ledger; readonly problem?: string | undefined }> {
  if (repository === undefined) return { entries: new Map() };
  try {
    const { entries, unreadable } = await readLedger(repository, clusterId);
    const [first] = unreadable;
    return { entries, problem: first && describeUnreadable(...first) };
  } catch (error) {
    if (!(error instanceof TargetError)) throw error;
    return { entries: new Map(), problem: error.message };
  }
}
