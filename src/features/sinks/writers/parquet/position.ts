// A partition's position in an archive, and what it means to a hub after a restore. See README.md.
import type { LastRestore } from '../../../../../protocols/port/index.ts';
import type { SourcePartition } from '../../writer.ts';

interface Progress {
  /** The next offset to write. Null until one is stored. */
  readonly offset: number | null;
  /** No row has this offset or a higher one. */
  readonly writtenEnd: number;
}

export interface Position extends Progress {
  /** The given-up records that the latest redrive wrote. */
  readonly resent: readonly number[];
  /** When the writer's hub was restored, or 0. */
  readonly restoredAtMs: number;
  /** Present if the writer's hub was restored. */
  readonly original?: Original;
}

/** The progress of the hub whose backup was restored, when the copy took over. */
interface Original extends Progress {
  /** That hub's {@link LastRestore.skipped}, or 0. */
  readonly skipped: number;
  /** Both hubs have the same records below this offset. */
  readonly sharedEnd: number;
}

const NO_POSITION: Position = { offset: null, writtenEnd: 0, resent: [], restoredAtMs: 0 };

/** Converts the journal's last position to the offsets of this hub's log. */
export function ownPosition(
  stored: Position | undefined,
  restore: LastRestore | undefined,
  { topicId, partition }: SourcePartition,
): Position {
  const last = stored ?? NO_POSITION;
  const { timeMs: restoredAtMs = 0, skipped = 0, previousSkipped = 0 } = restore ?? {};
  if (last.restoredAtMs === restoredAtMs) return last;
  const { original, resent } = last;
  const isFromOtherCopy = original !== undefined && [skipped, previousSkipped].includes(original.skipped);
  const { offset, writtenEnd } = isFromOtherCopy ? sharedProgress(last, original) : last;
  const position = { offset, writtenEnd, resent, restoredAtMs };
  if (restore === undefined) return position;
  const sharedEnd = restore.endOffsets.get(topicId)?.[partition] ?? 0;
  return { ...position, original: { offset, writtenEnd, skipped: previousSkipped, sharedEnd } };
}

/** How far the original's records have been written, by itself or by its copy. */
function sharedProgress(copy: Progress, original: Original): Progress {
  const furthest = (ofOriginal: number, ofCopy: number): number =>
    Math.max(ofOriginal, Math.min(ofCopy, original.sharedEnd));
  return {
    offset: copy.offset === null ? null : furthest(original.offset ?? 0, copy.offset),
    writtenEnd: furthest(original.writtenEnd, copy.writtenEnd),
  };
}
