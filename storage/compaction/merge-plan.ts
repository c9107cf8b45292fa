// Chooses the adjacent segments to merge. README.md explains the bounds that these rules give.
import { BATCH_FRAME_BYTES } from '../format/frame.ts';
import { MERGE_EAGER_BYTES_MAX, MERGE_SOURCES_MAX } from '../limits.ts';

export interface MergeCandidate {
  readonly byteSize: number;
  /** Only segments of the same class merge. Undefined if the segment must stay as it is. */
  readonly mergeClass: string | undefined;
}

/** Returns disjoint groups of adjacent candidates, oldest first. */
export function planMerges<Candidate extends MergeCandidate>(
  candidates: readonly Candidate[],
  bytesMax: number,
): Candidate[][] {
  const groups: Candidate[][] = [];
  for (let start = 0; start < candidates.length;) {
    const length = longestGroupAt(candidates, start, bytesMax);
    if (length > 1) groups.push(candidates.slice(start, start + length));
    start += length;
  }
  return groups;
}

function longestGroupAt(candidates: readonly MergeCandidate[], start: number, bytesMax: number): number {
  const { mergeClass } = candidates[start]!;
  if (mergeClass === undefined) return 1;
  let length = 1;
  let totalBytes = 0;
  let largestBytes = 0;
  for (let count = 1; count <= MERGE_SOURCES_MAX; count++) {
    const candidate = candidates[start + count - 1];
    if (candidate?.mergeClass !== mergeClass) break;
    totalBytes += candidate.byteSize;
    largestBytes = Math.max(largestBytes, candidate.byteSize);
    if (totalBytes > bytesMax) break;
    if (totalBytes <= MERGE_EAGER_BYTES_MAX || totalBytes >= 2 * largestBytes) length = count;
  }
  return length;
}

/**
 * Names the interval of a fixed grid from which a segment's age counts, and the time that decides it. A merged segment has
 * the class of its sources, so repeated merges cannot add up their delays. Records without a timestamp have classes of
 * their own, because another record's old timestamp would make them expire early.
 */
export function ageClass(
  segment: { readonly byteSize: number; readonly maxTimestampMs: number; readonly appendedAtMs: number },
  intervalMs: number,
): string {
  const appended = Math.floor(segment.appendedAtMs / intervalMs);
  const hasRecords = segment.byteSize > BATCH_FRAME_BYTES;
  if (hasRecords && segment.maxTimestampMs < 0) return `untimed ${appended}`;
  const stamped = hasRecords ? Math.floor(segment.maxTimestampMs / intervalMs) : appended;
  // A segment with a device's timestamp ages from its last append, however old its records are.
  return stamped <= appended ? `stamped ${stamped} ${appended}` : `appended ${appended}`;
}
