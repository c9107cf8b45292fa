import type { RecordRange } from '../port/index.ts';

/** Makes cursors skip the range's markers and aborted batches. Each read returns its own range, so it is changed in place. */
export function markCommittedOnly<Range extends RecordRange>(range: Range): Range {
  (range as { committedOnly?: boolean }).committedOnly = true;
  return range;
}
