// The ledger is the part of the metadata that a restore must not roll back. src/backup/ledger/ keeps a copy of it beside
// the restore points. It consists of the logins (see `isLoginKey`), whose latest state counts as a whole, and these entries:
//
//   security/ledger/KIND/NAME        {"atMs": 1790000000000, ...}; of two versions of an entry, the later one counts
//   security/restored/unconfirmed    true after a restore that could not read that copy
//   security/restored/device-NAME    a `LaterChange` whose effects the restored hub has yet to repeat
import { FORMER_DEVICES_PREFIX, GENERATIONS_PREFIX, RULES_PREFIX, USERS_PREFIX } from './service.ts';

export const SECURITY_PREFIX = 'security/';
export const LEDGER_PREFIX = 'security/ledger/';
export const RESTORED_PREFIX = 'security/restored/';
export const ASSIGNMENT_PREFIX = `${LEDGER_PREFIX}assignment/`;
export const UNSETTLED = 'device-';
export const UNCONFIRMED = 'unconfirmed';
export const UNCONFIRMED_KEY = RESTORED_PREFIX + UNCONFIRMED;

const LOGIN_PREFIXES = [USERS_PREFIX, RULES_PREFIX, GENERATIONS_PREFIX, FORMER_DEVICES_PREFIX];

/** Whether the entry is a user with its tokens, a run-time rule, or the record of a user's deletion. */
export const isLoginKey = (key: string): boolean => LOGIN_PREFIXES.some((prefix) => key.startsWith(prefix));

/** The `atMs` of an entry's next version. It increases even if the clock is behind. */
export function nextVersionMs(previous: { readonly atMs: number } | undefined, nowMs: number): number {
  return Math.max(Math.floor(nowMs), (previous?.atMs ?? 0) + 1);
}
