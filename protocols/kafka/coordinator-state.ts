// Definitions shared by the group and transaction coordinators.
import type { Hub, StateTable } from '../port/index.ts';
import { APPEND_ERROR_CODES, ERROR_CODES, type ErrorCode } from './error-codes.ts';

export const OFFSETS_TOPIC = '__consumer_offsets';
export const TRANSACTIONS_TOPIC = '__transaction_state';

/** Returns NONE if this node coordinates `id` and has loaded its state. */
export function checkCoordinatorAvailability(
  { cluster, topics }: Hub,
  table: StateTable,
  id: string,
): ErrorCode {
  const partition = table.partitionOf(id);
  const state = table.stateOf(partition);
  if (state === 'loading') return ERROR_CODES.COORDINATOR_LOAD_IN_PROGRESS;
  if (cluster.multiNode === undefined)
    return state === 'serving' ? ERROR_CODES.NONE : ERROR_CODES.NOT_COORDINATOR;
  if (topics.partition(table.topic, partition)?.isLeader)
    return state === 'serving' ? ERROR_CODES.NONE : ERROR_CODES.COORDINATOR_LOAD_IN_PROGRESS;
  return cluster.leaderOf(table.topic, partition) < 0
    ? ERROR_CODES.COORDINATOR_NOT_AVAILABLE
    : ERROR_CODES.NOT_COORDINATOR;
}

/** Whether a partition is being replayed, so that a listing would be incomplete. */
export function isAnyPartitionLoading(table: StateTable): boolean {
  for (let partition = 0; partition < table.partitions; partition++)
    if (table.stateOf(partition) === 'loading') return true;
  return false;
}

/** Returns NONE if the state of a group or transactional id may be read. */
export type Availability = (id: string) => ErrorCode;

interface Coordinator {
  readonly store: { readonly table: StateTable };
  availability(id: string): ErrorCode;
}

/** Calls `read` after confirming that no other node has taken over the ids. A deposed coordinator has stale state. */
export function readConfirmed<Result>(
  hub: Hub,
  coordinator: Coordinator,
  ids: readonly string[],
  read: (availabilityOf: Availability) => Result,
): Result | Promise<Result> {
  if (hub.cluster.multiNode === undefined) return read((id) => coordinator.availability(id));
  const { table } = coordinator.store;
  const partitions = [...new Set(ids.map((id) => table.partitionOf(id)))];
  return Promise.all(partitions.map((partition) => table.confirm(partition))).then((confirmations) =>
    read((id) => {
      const code = coordinator.availability(id);
      const isConfirmed = confirmations[partitions.indexOf(table.partitionOf(id))];
      return code === ERROR_CODES.NONE && !isConfirmed ? ERROR_CODES.NOT_COORDINATOR : code;
    }),
  );
}

/** Maps a failed state write to an error code, as Kafka does. `tooLargeCode` is used for an oversized record. */
export function stateWriteErrorCode(
  rejection: keyof typeof APPEND_ERROR_CODES,
  tooLargeCode: ErrorCode,
): ErrorCode {
  switch (APPEND_ERROR_CODES[rejection]) {
    case ERROR_CODES.NOT_LEADER_OR_FOLLOWER:
    case ERROR_CODES.FENCED_LEADER_EPOCH:
      return ERROR_CODES.NOT_COORDINATOR;
    case ERROR_CODES.MESSAGE_TOO_LARGE:
      return tooLargeCode;
    default:
      return ERROR_CODES.COORDINATOR_NOT_AVAILABLE;
  }
}
