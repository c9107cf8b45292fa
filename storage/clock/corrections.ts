// The jumps of the hub's clock, as a function from old stamps to the present timeline. Stored stamps are never rewritten.

/** Differences up to this are ordinary clock error. */
export const TOLERANCE_MS = 60_000;
/** While records are appended, the time is stored this often. */
export const SAVE_INTERVAL_MS = 10 * 60_000;
/** After a crash, stamps can exceed the stored time by less than this. */
export const UNSAVED_MS = 1.5 * SAVE_INTERVAL_MS;
export const CORRECTIONS_MAX = 64;

/** Moves the stamps in [fromMs, toMs) by `shiftMs`, but not past `atMs`. */
export interface Correction {
  readonly fromMs: number;
  readonly toMs: number;
  readonly shiftMs: number;
  /** The time just after the jump. At least `toMs` for a jump forward, and lower for a jump back. */
  readonly atMs: number;
  /** A jump forward that may yet be undone. It also moves the stamps below `fromMs`. */
  readonly isPending: boolean;
  /** Set on a jump forward that has settled without being accepted. Its `fromMs` is 0, and this replaces it on acceptance. */
  readonly acceptedFromMs?: number | undefined;
}

/** Ends the wait for a pending jump. Its time still does not count. */
export function settled(jump: Correction): Correction {
  return { ...jump, isPending: false, fromMs: 0, acceptedFromMs: jump.fromMs };
}

export function accepted({ acceptedFromMs, ...jump }: Correction): Correction {
  return { ...jump, isPending: false, fromMs: acceptedFromMs ?? jump.fromMs };
}

export function isUnaccepted({ isPending, acceptedFromMs }: Correction): boolean {
  return isPending || acceptedFromMs !== undefined;
}

export function isBackward({ toMs, atMs }: Correction): boolean {
  return atMs < toMs;
}

/** @param corrections oldest first */
export function applyCorrections(corrections: readonly Correction[], stampMs: number, nowMs: number): number {
  let timeMs = stampMs;
  for (const correction of corrections) {
    if (timeMs >= correction.toMs || (timeMs < correction.fromMs && !correction.isPending)) continue;
    // Once the clock has reached a stamp again, or may have before a crash, the stamp may be a new one.
    if (isBackward(correction) && timeMs <= nowMs + UNSAVED_MS) continue;
    timeMs = Math.min(timeMs + correction.shiftMs, correction.atMs);
  }
  return timeMs;
}

export function pendingMs(corrections: readonly Correction[]): number {
  return corrections.reduce((sum, { isPending, shiftMs }) => (isPending ? sum + shiftMs : sum), 0);
}

/** Shortens the settled jumps, newest first, by a step back that has returned their time. */
export function withReturnedTime(corrections: readonly Correction[], returnedMs: number): Correction[] {
  let leftMs = returnedMs;
  const shortenedJumps = corrections.toReversed().flatMap((jump) => {
    if (jump.acceptedFromMs === undefined) return jump;
    const shiftMs = jump.shiftMs - leftMs;
    leftMs = Math.max(0, -shiftMs);
    return shiftMs > TOLERANCE_MS
      ? { ...jump, shiftMs }
      : accepted({ ...jump, shiftMs: Math.max(0, shiftMs) });
  });
  return shortenedJumps.reverse();
}

/** Ends the forward corrections at `nowMs`, after a jump back, so that they do not move the stamps from then on. */
export function endCorrectionsAt(corrections: readonly Correction[], nowMs: number): Correction[] {
  return corrections.flatMap((correction) => {
    if (isBackward(correction) || correction.toMs <= nowMs) return correction;
    return correction.fromMs < nowMs ? { ...correction, toMs: nowMs, atMs: nowMs } : [];
  });
}

export function withCorrection(corrections: readonly Correction[], added: Correction): Correction[] {
  let all = [...corrections.flatMap((older) => withoutOverlap(older, added)), added];
  while (all.length > CORRECTIONS_MAX) all = shortened(all);
  return all;
}

/** A clock can show the same wrong time twice. The later jump back then applies, which only makes stamps younger. */
function withoutOverlap(older: Correction, added: Correction): Correction[] {
  if (!isBackward(older) || !isBackward(added)) return [older];
  const below = { ...older, toMs: Math.min(older.toMs, added.fromMs) };
  const above = { ...older, fromMs: Math.max(older.fromMs, added.toMs) };
  return [below, above].filter((part) => part.fromMs < part.toMs && isBackward(part));
}

/**
 * Merges two jumps forward, or else drops a jump back. Either only makes stamps younger. A merge can take both shifts
 * from the age of a stamp, so it picks the pair whose shifts are smallest in proportion to that age.
 */
function shortened(all: readonly Correction[]): Correction[] {
  const nowMs = all.at(-1)!.atMs;
  let best: { readonly index: number; readonly merged: Correction; readonly error: number } | undefined;
  for (const [index, second] of all.slice(1).entries()) {
    const first = all[index]!;
    if (isBackward(first) || isBackward(second) || first.isPending !== second.isPending) continue;
    const toMs = Math.max(first.toMs, second.toMs);
    const fromMs = Math.min(first.fromMs, second.fromMs);
    const atMs = Math.max(first.atMs, second.atMs);
    const shiftMs = first.shiftMs + second.shiftMs;
    const error = shiftMs / Math.max(nowMs - atMs, 1);
    if (best !== undefined && error >= best.error) continue;
    const acceptance = (first.acceptedFromMs ?? second.acceptedFromMs) !== undefined && {
      acceptedFromMs: Math.min(accepted(first).fromMs, accepted(second).fromMs),
    };
    best = { index, merged: { ...first, fromMs, toMs, atMs, shiftMs, ...acceptance }, error };
  }
  return best ? all.toSpliced(best.index, 2, best.merged) : all.toSpliced(all.findIndex(isBackward), 1);
}
