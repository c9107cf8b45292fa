// Brings the users, tokens and run-time rules of a backup up to date.
import type { LaterChange, Role } from '../../../protocols/port/index.ts';
import { ROLES } from '../../config/definitions/user-names.ts';
import { isLoginKey, RESTORED_PREFIX, UNSETTLED } from '../../security/ledger.ts';
import {
  FORMER_DEVICES_PREFIX,
  GENERATIONS_PREFIX,
  RULES_PREFIX,
  USERS_PREFIX,
} from '../../security/service.ts';
import type { StoredUser } from '../../security/users/stored-user.ts';
import type { BackupDescription } from '../format.ts';
import { differences, type LatestLogins, loginsOf } from './latest-logins.ts';
import { ERA_KEY, type Era, type Logins } from './login-objects.ts';

export interface LoginOutcome {
  /** The users and rules that changed after the backup. A token counts as a change of its user. */
  readonly changedCount: number;
  /** The users that have a higher role than in the backup, or did not exist in it. */
  readonly gainedRoles: readonly { readonly name: string; readonly role: Role }[];
  /** Whether the changes were left out on request. */
  readonly isRolledBack: boolean;
  /** Why later changes may be missing. */
  readonly doubt: string | undefined;
  /** The users that differ between the backup and stored logins that may be another copy's. */
  readonly disputedUsers: readonly string[];
}

interface RestoredLogins {
  readonly metadata: Metadata;
  /** Undefined for a hub that has no run-time user or rule. */
  readonly outcome: LoginOutcome | undefined;
  /** Whether the user with this encoded name can log in exactly as in the backup. */
  isUnchanged(name: string): boolean;
}

type Metadata = BackupDescription['metadata'];

export const ARCHIVE_LOGINS: LatestLogins = {
  logins: undefined,
  version: undefined,
  doubt: 'an archive has no record of them',
};

export function applyLogins(
  metadata: Metadata,
  { logins: latest, version, doubt, disputed }: LatestLogins,
  options: { readonly keepsOldLogins?: boolean | undefined; readonly isTrial?: boolean | undefined },
): RestoredLogins {
  const isRolledBack = options.keepsOldLogins === true;
  const before = loginsOf(metadata);
  const after = latest === undefined || isRolledBack ? before : withAllDeletions(before, latest);
  const entries = new Map(
    metadata.filter(({ key }) => !isLoginKey(key) && key !== ERA_KEY).map(({ key, value }) => [key, value]),
  );
  for (const [key, value] of after) entries.set(key, value);
  // A hub whose logins may be outdated begins a new era, so that it does not supersede the ledger's revocations.
  if (version !== undefined && !options.isTrial && (doubt === undefined || isRolledBack))
    entries.set(ERA_KEY, { id: version[0], offset: version[1] } satisfies Era);
  const changes = differences(before, after);
  for (const [name, leftoversUntilMs] of freshStarts(before, changes)) {
    const key = RESTORED_PREFIX + UNSETTLED + name;
    entries.set(key, { ...(entries.get(key) as LaterChange), leftoversUntilMs } satisfies LaterChange);
  }
  const isCounted = (key: string): boolean => key.startsWith(USERS_PREFIX) || key.startsWith(RULES_PREFIX);
  const changedCount = [...differences(before, latest ?? before).keys()].filter(isCounted).length;
  const disputedUsers = Array.from(usersOf(disputed ?? new Map()), ([name]) =>
    decodeURIComponent(name),
  ).sort();
  const hasLogins = changedCount > 0 || disputed !== undefined || before.keys().some(isCounted);
  return {
    metadata: Array.from(entries, ([key, value]) => ({ key, value })),
    outcome: hasLogins
      ? { changedCount, gainedRoles: gainedRoles(before, after), isRolledBack, doubt, disputedUsers }
      : undefined,
    isUnchanged(name) {
      const user = before.get(USERS_PREFIX + name) as StoredUser | undefined;
      return user !== undefined && user.removedAtMs === undefined && !changes.has(USERS_PREFIX + name);
    },
  };
}

/** The hub forgets a deletion once no state has the name, but the backup still has that user's sessions and wills. */
function withAllDeletions(before: Logins, latest: Logins): Logins {
  const logins = new Map(latest);
  const raise = (key: string, generation: unknown): void => {
    if (Number(generation ?? 0) > Number(logins.get(key) ?? 0)) logins.set(key, generation);
  };
  for (const [key, value] of before) if (key.startsWith(GENERATIONS_PREFIX)) raise(key, value);
  for (const [name, { source, removedAtMs, createdAfter = 0 }] of usersOf(before)) {
    if (source === 'file' || removedAtMs !== undefined || latest.has(GENERATIONS_PREFIX + name)) continue;
    const user = latest.get(USERS_PREFIX + name) as StoredUser | undefined;
    if (user === undefined || user.removedAtMs !== undefined)
      raise(GENERATIONS_PREFIX + name, latest.get(`${GENERATIONS_PREFIX}*`));
    else if ((user.createdAfter ?? 0) > createdAfter) raise(GENERATIONS_PREFIX + name, user.createdAfter);
  }
  return logins;
}

/** The encoded names that were given to another device, each with the time of the former one's removal. */
function* freshStarts(before: Logins, changes: Logins): Generator<[name: string, removedAtMs: number]> {
  const startOf = (value: unknown): number | undefined =>
    (value as { historyStartMs?: number } | undefined)?.historyStartMs;
  for (const [key, value] of changes) {
    const startMs = key.startsWith(FORMER_DEVICES_PREFIX) ? startOf(value) : undefined;
    if (startMs !== undefined && startMs !== startOf(before.get(key)))
      yield [key.slice(FORMER_DEVICES_PREFIX.length), startMs - 1];
  }
}

function gainedRoles(before: Logins, after: Logins): LoginOutcome['gainedRoles'] {
  const gained: { name: string; role: Role }[] = [];
  for (const [name, { role }] of usersOf(after)) {
    if (role === undefined) continue;
    const isSameUser = before.get(GENERATIONS_PREFIX + name) === after.get(GENERATIONS_PREFIX + name);
    const former = isSameUser ? (before.get(USERS_PREFIX + name) as StoredUser | undefined)?.role : undefined;
    // ROLES starts with the highest.
    if (former === undefined || ROLES.indexOf(role) < ROLES.indexOf(former))
      gained.push({ name: decodeURIComponent(name), role });
  }
  return gained.sort((left, right) => (left.name < right.name ? -1 : 1));
}

/** By encoded name. */
function* usersOf(logins: Logins): Generator<[name: string, user: StoredUser]> {
  for (const [key, value] of logins)
    if (key.startsWith(USERS_PREFIX)) yield [key.slice(USERS_PREFIX.length), value as StoredUser];
}
