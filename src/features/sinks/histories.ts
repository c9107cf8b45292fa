// The histories of one partition. Each restore starts a history, which shares the records of its backup with the history
// that was backed up. They form a tree, whose root is the original hub's.
import type { LastRestore } from '../../../protocols/port/index.ts';
import type { SourcePartition } from './writer.ts';

interface HistoryId {
  /** {@link LastRestore.skipped}, or 0 for the original. */
  readonly skipped: number;
  /** Distinguishes restores of the same second, if it is known. */
  readonly timeMs?: number | undefined;
}

export interface History extends HistoryId {
  /** Absent for the original, or if it is unknown. */
  readonly parent?: HistoryId & {
    /** Both histories have the same records below this offset. */
    readonly sharedEnd: number;
    /** The start of the oldest transaction that was open there. Each history ends it on its own. */
    readonly openOffset?: number | undefined;
    /** Set if they may share more. */
    readonly isLowerBound?: true;
  };
}

export function ownHistory(restore: LastRestore | undefined, source: SourcePartition): History {
  if (restore === undefined) return { skipped: 0 };
  const { skipped, timeMs, previousSkipped, previousTimeMs, endOffsets } = restore;
  const sharedEnd = endOffsets.get(source.topicId)?.[source.partition] ?? 0;
  const openOffset = restore.openTransactions?.[`${source.topicId}/${source.partition}`];
  const parent = { skipped: previousSkipped, timeMs: previousTimeMs, sharedEnd, openOffset };
  return { skipped, timeMs, parent };
}

export function isSameHistory(a: HistoryId, b: HistoryId): boolean {
  return a.skipped === b.skipped && (a.timeMs ?? b.timeMs) === (b.timeMs ?? a.timeMs);
}

/** The lowest or highest possible offset below which `other` has the same records as `own`. */
export function sharedEnd(
  own: History,
  other: History,
  others: readonly History[],
  bound: 'min' | 'max',
): number {
  if (isSameHistory(other, own)) return Number.POSITIVE_INFINITY;
  const all = [...others, own];
  const [ours, theirs] = [ancestry(own, all, bound), ancestry(other, all, bound)];
  const common = ours.keys().find((ancestor) => theirs.has(ancestor));
  const [ourEnd = 0, theirEnd = 0] = common === undefined ? [] : [ours.get(common), theirs.get(common)];
  if (bound === 'min')
    // `other` may have aborted a transaction that `own` commits. The decision precedes the marker, so the ends can be equal.
    return ourEnd < theirEnd ? ourEnd : (ancestry(other, all, 'stable').get(common!) ?? 0);
  // An unknown link can hide a nearer common ancestor.
  const branch = (ends: Map<History, number>) =>
    [...ends].filter(([each]) => !ours.has(each) || !theirs.has(each));
  const hidden = branch(ours).flatMap(([a, aEnd]) =>
    branch(theirs).map(([b, bEnd]) => (mayDescend(a, b) || mayDescend(b, a) ? Math.min(aEnd, bEnd) : 0)),
  );
  return Math.max(Math.min(ourEnd, theirEnd), ...hidden);
}

/** Whether the unknown ancestors of `history` may include `other`, or one of its unknown ancestors. */
function mayDescend(history: History, other: History): boolean {
  const isUnlinked = ({ skipped, parent }: History) =>
    skipped > 0 && (!parent || parent.isLowerBound === true);
  return isUnlinked(history) && (other.skipped < history.skipped || isUnlinked(other));
}

/**
 * The history and its ancestors, nearest first, each with the offset below which it has the history's records.
 * @param bound `stable` is like `min`, but also ends before open transactions
 */
function ancestry(
  history: History,
  all: readonly History[],
  bound: 'min' | 'max' | 'stable',
): Map<History, number> {
  const ends = new Map<History, number>();
  let end = Number.POSITIVE_INFINITY;
  for (let next: History | undefined = history; next !== undefined && !ends.has(next);) {
    ends.set(next, end);
    const parent: History['parent'] = next.parent;
    if (parent !== undefined && (bound !== 'max' || !parent.isLowerBound))
      end = Math.min(end, parent.sharedEnd);
    if (bound === 'stable') end = Math.min(end, parent?.openOffset ?? end);
    next = parent && all.findLast((each) => isSameHistory(each, parent));
  }
  return ends;
}
