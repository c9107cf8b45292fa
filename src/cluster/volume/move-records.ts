// The changes that a move between pool volumes makes to a partition's record.
import { DEFAULT_LOG_DIR } from '../../../storage/index.ts';
import type { PartitionRecord, VolumeLocation } from '../metadata/records.ts';

export function locationOf(record: PartitionRecord | undefined): VolumeLocation {
  return record?.location ?? { volume: DEFAULT_LOG_DIR, generation: 0 };
}

/** Replaces an unfinished move. Naming the partition's own volume only cancels. Returns its argument if nothing changes. */
export function withMoveTo(record: PartitionRecord, volume: string): PartitionRecord {
  const { move, ...rest } = record;
  const current = locationOf(record).volume;
  if (volume === (move?.volume ?? current)) return record;
  const cancelled = move === undefined ? rest : withLeftover(rest, move);
  if (volume === current) return cancelled;
  const generation = (record.lastGeneration ?? 0) + 1;
  return { ...cancelled, move: { volume, generation }, lastGeneration: generation };
}

export function withMoveCommitted({ move, ...record }: PartitionRecord): PartitionRecord {
  const { volume, generation } = move!;
  return { ...withLeftover(record, locationOf(record)), location: { volume, generation } };
}

/** The next leader opens the partition where it is, and tries the move again later. */
export function withMoveFailed(record: PartitionRecord, error: string): PartitionRecord {
  if (!record.move?.isCopied) return record;
  const { volume, generation, failures = 0 } = record.move;
  return { ...record, move: { volume, generation, failures: failures + 1, error: error.slice(0, 300) } };
}

function withLeftover(record: PartitionRecord, { volume, generation }: VolumeLocation): PartitionRecord {
  return { ...record, leftovers: [...(record.leftovers ?? []), { volume, generation }] };
}
