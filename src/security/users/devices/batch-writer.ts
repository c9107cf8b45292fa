// Changes many users in few transactions. Decisions hash passwords, so they run outside the update, and are repeated if
// one of their users has changed meanwhile.
import type {
  DeviceOutcome,
  DeviceOutcomes,
  Principal,
  SecurityError,
} from '../../../../protocols/port/index.ts';
import { yieldIfDue } from '../../../../storage/base/scheduler.ts';
import { CHANGES_PER_TRANSACTION_MAX, type Put, type StoredMap } from '../../../hub/stored-map.ts';
import type { SecurityContext } from '../../service.ts';
import type { UserDirectory } from '../directory.ts';
import type { StoredUser } from '../stored-user.ts';

const ATTEMPTS_MAX = 10;
const CONFLICT: SecurityError = {
  error: 'conflict',
  message: 'A device was changed concurrently. Try again.',
};

export interface Write {
  /** Undefined deletes the entry. */
  readonly entry: StoredUser | undefined;
  /** Returns further writes for the same transaction. */
  readonly alongside?: () => readonly Put[];
  /** The default is `changed`. */
  readonly outcome?: DeviceOutcome;
  readonly action: string;
  readonly details?: object;
}

export type Decision = DeviceOutcome | Write;

export interface BatchParts extends SecurityContext {
  readonly stored: StoredMap<StoredUser>;
  readonly directory: UserDirectory;
}

interface Batch<Item> {
  readonly actor: Principal;
  readonly items: readonly Item[];
  /** The default leaves room for one write `alongside` each entry. */
  readonly itemsPerTransaction?: number;
  decide(item: Item): Decision | Promise<Decision>;
}

export async function writeBatch<Item extends { readonly name: string }>(
  parts: BatchParts,
  batch: Batch<Item>,
): DeviceOutcomes {
  const { items, itemsPerTransaction = CHANGES_PER_TRANSACTION_MAX } = batch;
  const outcomes: DeviceOutcome[] = [];
  for (let attempts = 1; outcomes.length < items.length; attempts++) {
    await yieldIfDue('connections');
    const result = await transact(parts, {
      ...batch,
      items: items.slice(outcomes.length, outcomes.length + itemsPerTransaction),
    });
    if (!('error' in result)) {
      outcomes.push(...result);
      attempts = 0;
    } else if (result.error !== 'conflict' || attempts === ATTEMPTS_MAX) return result;
  }
  return outcomes;
}

async function transact<Item extends { readonly name: string }>(
  { stored, directory, audit }: BatchParts,
  { actor, items, decide }: Batch<Item>,
): DeviceOutcomes {
  const stateOf = ({ name }: Item) => directory.users.get(name) ?? stored.entries.get(name);
  const before = items.map(stateOf);
  const decisions = await Promise.all(items.map(async (item) => decide(item)));
  const writes = decisions.flatMap((decision, index) =>
    typeof decision === 'string' ? [] : { ...decision, name: items[index]!.name },
  );
  // The update runs even without writes, because it reveals decisions that were based on an outdated cache.
  const error = await stored.update(
    () => {
      if (items.some((item, index) => stateOf(item) !== before[index])) return CONFLICT;
      const created = writes.filter(
        ({ name, entry }) =>
          entry !== undefined &&
          entry.removedAtMs === undefined &&
          (!stored.entries.has(name) || directory.devices.removed.has(name)),
      );
      return directory.limitError(created.length) ?? new Map(writes.map(({ name, entry }) => [name, entry]));
    },
    () => writes.flatMap(({ alongside }) => alongside?.() ?? []),
  );
  if (error !== undefined) return error;
  for (const { name, action, details } of writes) audit.changed(actor, action, { name, ...details });
  return decisions.map((decision) =>
    typeof decision === 'string' ? decision : (decision.outcome ?? 'changed'),
  );
}
