// A stored session in the reply to `attach`. Releases up to 0.4.0 send and expect a position for every partition.
import { allCursors, type StoredRecords } from '../../persistence/session-store.ts';
import type { CursorBases } from '../../state-records/cursor-base.ts';
import { encodeCursors, type StoredCursors } from '../../state-records/delivery-record.ts';
import type { LogPosition } from '../../state-records/log-positions.ts';

interface CommonFields extends Omit<StoredRecords, 'chunkByFilter' | 'snapshot'> {
  readonly chunkByFilter: readonly [string, number][];
}

interface CompactRecords extends CommonFields {
  readonly snapshot: Buffer | undefined;
}

/** `delivery.cursors` is `base` merged with `overrides`. */
interface ExpandedRecords extends Omit<CommonFields, 'baseId'> {
  readonly base: StoredCursors | undefined;
  readonly overrides: readonly LogPosition[];
}

export type AttachedRecords = CompactRecords | ExpandedRecords;

export function toAttachedRecords(records: StoredRecords, isCompact: boolean): AttachedRecords {
  const { session, subscriptions, ended, delivery, received, baseId, snapshot } = records;
  const chunkByFilter = [...records.chunkByFilter];
  if (isCompact)
    return {
      session,
      subscriptions,
      ...(ended && { ended }),
      chunkByFilter,
      delivery,
      received,
      baseId,
      snapshot: snapshot?.encoded,
    };
  return {
    session,
    subscriptions,
    chunkByFilter,
    delivery: { ...delivery, cursors: delivery.cursors && allCursors(records) },
    received,
    base: snapshot && { id: snapshot.id, positions: snapshot.positions() },
    overrides: delivery.cursors ?? [],
  };
}

export function fromAttachedRecords(records: AttachedRecords, bases: CursorBases): StoredRecords {
  const chunkByFilter = new Map(records.chunkByFilter);
  if (!('overrides' in records))
    return { ...records, chunkByFilter, snapshot: records.snapshot && bases.decode(records.snapshot) };
  const { base, overrides, delivery, ...others } = records;
  return {
    ...others,
    chunkByFilter,
    delivery: { ...delivery, cursors: delivery.cursors && overrides },
    baseId: base?.id,
    snapshot: base && (bases.find(base.id) ?? bases.decode(encodeCursors(base))),
  };
}
