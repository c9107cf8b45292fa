// A stored session in the reply to `attach`.
import type { StoredRecords } from '../../../sessions/persistence/session-store.ts';
import type { CursorBases } from '../../../sessions/state-records/cursor-base.ts';

export interface AttachedRecords extends Omit<StoredRecords, 'chunkByFilter' | 'snapshot'> {
  readonly chunkByFilter: readonly [string, number][];
  readonly snapshot: Buffer | undefined;
}

export function toAttachedRecords(records: StoredRecords): AttachedRecords {
  const { session, subscriptions, ended, delivery, received, baseId, snapshot } = records;
  return {
    session,
    subscriptions,
    ...(ended && { ended }),
    chunkByFilter: [...records.chunkByFilter],
    delivery,
    received,
    baseId,
    snapshot: snapshot?.encoded,
  };
}

export function fromAttachedRecords(records: AttachedRecords, bases: CursorBases): StoredRecords {
  const chunkByFilter = new Map(records.chunkByFilter);
  return { ...records, chunkByFilter, snapshot: records.snapshot && bases.decode(records.snapshot) };
}
