// The ledger is the part of the metadata that a restore must not roll back. src/backup/ledger/ keeps a copy of it beside
// the restore points.
//
//   security/ledger/KIND/NAME        {"atMs": 1790000000000, ...}; of two versions of an entry, the later one counts
//   security/restored/unconfirmed    true after a restore that could not read that copy
//   security/restored/device-NAME    a `LaterChange` whose effects the restored hub has yet to repeat

export const LEDGER_PREFIX = 'security/ledger/';
export const RESTORED_PREFIX = 'security/restored/';
export const ASSIGNMENT_PREFIX = `${LEDGER_PREFIX}assignment/`;
export const UNSETTLED = 'device-';
export const UNCONFIRMED = 'unconfirmed';
export const UNCONFIRMED_KEY = RESTORED_PREFIX + UNCONFIRMED;

/** The `atMs` of an entry's next version. It increases even if the clock is behind. */
export function nextVersionMs(previous: { readonly atMs: number } | undefined, nowMs: number): number {
  return Math.max(Math.floor(nowMs), (previous?.atMs ?? 0) + 1);
}
