// A bounded list of offsets, which also says where it may be incomplete.

export const RECENT_OFFSETS_MAX = 1000;

export interface RecentOffsets {
  /** In the order in which they were added. */
  readonly offsets: readonly number[];
  /** The offsets that no longer fit are below this one. */
  readonly forgottenEnd: number;
}

export const NO_OFFSETS: RecentOffsets = { offsets: [], forgottenEnd: 0 };

/** Keeps only the offsets below `end`. */
export function addOffsets(list: RecentOffsets, added: readonly number[], end: number): RecentOffsets {
  const offsets = [...new Set([...list.offsets, ...added])].filter((offset) => offset < end);
  const forgottenEnd = offsets
    .splice(0, offsets.length - RECENT_OFFSETS_MAX)
    .reduce((highest, offset) => Math.max(highest, offset + 1), Math.min(list.forgottenEnd, end));
  return { offsets, forgottenEnd };
}

/** Takes the offsets below `end` from `later`, and the others from `earlier`. The result may exceed the bound. */
export function replaceBelow(earlier: RecentOffsets, later: RecentOffsets, end: number): RecentOffsets {
  return {
    offsets: [
      ...later.offsets.filter((each) => each < end),
      ...earlier.offsets.filter((each) => each >= end),
    ],
    forgottenEnd: Math.max(earlier.forgottenEnd, Math.min(later.forgottenEnd, end)),
  };
}
