// A partition's position as a target stores it, and what it means to a hub after restores. See README.md.
import type { Cursor } from './cursor-table.ts';
import { type History, isSameHistory, ownHistory, sharedEnd } from './histories.ts';
import { addOffsets, NO_OFFSETS, type RecentOffsets, replaceBelow } from './recent-offsets.ts';
import { type SourcePartition, type StoredCursor, TargetOutage, type WriterContext } from './writer.ts';

interface Progress {
  /** The next offset to write. Null until one is stored. */
  readonly offset: number | null;
  /** No file has this offset or a higher one. */
  readonly writtenEnd: number;
  /** The records that were given up. */
  readonly rejected: RecentOffsets;
  /** The given-up records that were written after all. */
  readonly resent: RecentOffsets;
}

type FormerWriter = History & Progress;

export interface Position extends Progress {
  /** `resent.forgottenEnd` when the writer's hub took over. That hub may not know which records below it were redriven. */
  readonly uncertainEnd?: number;
  /** Absent until a restored hub takes over. */
  readonly history?: History;
  /** In the order in which they wrote. */
  readonly former?: readonly FormerWriter[];
}

export const NO_POSITION: Position = {
  offset: null,
  writtenEnd: 0,
  rejected: NO_OFFSETS,
  resent: NO_OFFSETS,
};

/** A reset is about to take the target back from another hub, which has written more. Nothing was changed. */
export class CursorBehind extends Error {
  readonly code = 'behind';
  readonly target: StoredCursor;

  constructor(target: StoredCursor) {
    super(`Another copy of this hub has written the records below offset ${target.offset}.`);
    this.target = target;
  }
}

/** Converts the stored position to the offsets of this hub's log. Throws if this hub must not write. */
export function claimPosition(
  stored: Position,
  context: Pick<WriterContext, 'restore' | 'sink'>,
  source: SourcePartition,
  cursor: Cursor,
): Position {
  const { position, wasReplaced, offsetMax } = convertPosition(stored, context.restore, source, cursor);
  const offset = position.offset ?? 0;
  const reset = `polylog sinks reset ${context.sink.name} --to`;
  if (cursor.isReset) {
    if (wasReplaced && offset > cursor.offset) throw new CursorBehind(toCursor(position));
  } else if (wasReplaced)
    throw new TargetOutage(
      'Another copy of this hub has taken over the target after a restore. Stop this hub, or give this sink another url. ' +
        `To continue here, stop the other copy for good and run \`${reset} shift:0\`.`,
    );
  else if (offsetMax > offset)
    throw new TargetOutage(
      `After several restores, offsets ${offset} to ${offsetMax - 1} of ${source.topic}-${source.partition} may have been written. ` +
        `To write them regardless, run \`${reset} shift:0\`. ` +
        `To skip those that the target has, run \`${reset} offset:N --topic ${source.topic} --partition ${source.partition}\`, ` +
        'where N is the first offset that it lacks.',
    );
  return position;
}

/** `offsetMax` is above the position's offset if the records in between may or may not have been written. */
export function convertPosition(
  stored: Position,
  restore: WriterContext['restore'],
  source: SourcePartition,
  cursor: Cursor,
): { position: Position; wasReplaced: boolean; offsetMax: number } {
  const own = ownHistory(restore, source);
  // Release 0.11.0 stores no history, but the hub's cursor names the one that last opened the target.
  const { history = { skipped: cursor.restore ?? 0 }, former = [], uncertainEnd: _, ...progress } = stored;
  const isOwn = isSameHistory(history, own);
  if (isOwn && (stored.history !== undefined || restore === undefined))
    return { position: stored, wasReplaced: false, offsetMax: 0 };

  const writers: FormerWriter[] = [...former, { ...(isOwn ? own : history), ...progress }];
  const { parent } = own;
  // The parent never reached the target. It has at least the records that the hub's cursor had passed before.
  if (parent !== undefined && !writers.some((writer) => isSameHistory(writer, parent))) {
    const skipped = cursor.restore ?? 0;
    const isKnown = ![parent.skipped, own.skipped].includes(skipped);
    const link = isKnown && { parent: { skipped, sharedEnd: cursor.offset, isLowerBound: true as const } };
    writers.unshift({ skipped: parent.skipped, timeMs: parent.timeMs, ...link, ...NO_POSITION });
  }
  const others = writers.filter((writer) => !isSameHistory(writer, own));
  let converted: Progress = NO_POSITION;
  let offsetMax = 0;
  for (const writer of writers) {
    const { offset } = writer;
    if (offset === null) continue;
    const [end, endMax] = [sharedEnd(own, writer, others, 'min'), sharedEnd(own, writer, others, 'max')];
    converted = addProgress(converted, { ...writer, offset }, end);
    // Only a reset among the records that are surely shared lowers the bound.
    offsetMax = offset < end ? offset : Math.max(offsetMax, Math.min(offset, endMax));
  }
  const { forgottenEnd } = converted.resent;
  return {
    position: {
      ...converted,
      ...(forgottenEnd && { uncertainEnd: forgottenEnd }),
      history: own,
      former: others,
    },
    wasReplaced: !isOwn && others.length < writers.length && stored.offset !== null,
    offsetMax,
  };
}

/** Adds the progress of the next writer, whose records below `end` are also this hub's. */
function addProgress(sum: Progress, writer: Progress & { offset: number }, end: number): Progress {
  // A writer continues where the earlier ones ended, so it is behind them only after a reset.
  const offset = writer.offset < end ? writer.offset : Math.max(sum.offset ?? 0, end);
  const writtenEnd = Math.max(sum.writtenEnd, Math.min(writer.writtenEnd, end));
  const rejected = replaceBelow(sum.rejected, writer.rejected, end);
  const resent = replaceBelow(sum.resent, writer.resent, end);
  return movePosition({ offset, writtenEnd, rejected, resent }, offset);
}

/** A position that moves back forgets the records that it will reach again. */
export function movePosition(
  position: Position,
  offset: number,
  {
    rejected = [],
    resent = [],
  }: { readonly rejected?: readonly number[]; readonly resent?: readonly number[] } = {},
): Position {
  const { uncertainEnd } = position;
  return {
    ...position,
    offset,
    // The cursor of files moves back only if the log has lost its tail, whose offsets may then be used again.
    writtenEnd: Math.min(position.writtenEnd, offset),
    rejected: addOffsets(position.rejected, rejected, offset),
    resent: addOffsets(position.resent, resent, offset),
    ...(uncertainEnd !== undefined && { uncertainEnd: Math.min(uncertainEnd, offset) }),
  };
}

export function toCursor({ offset, rejected, resent, uncertainEnd }: Position): StoredCursor {
  return { offset: offset ?? undefined, rejected, resent: resent.offsets, uncertainEnd };
}
