// Definitions shared by the group and transaction coordinators.
import type { StateTable } from '../port/index.ts';
import { APPEND_ERROR_CODES, ERROR_CODES, type ErrorCode } from './error-codes.ts';

export const OFFSETS_TOPIC = '__consumer_offsets';

/** Returns NONE if this node coordinates `id` and has loaded its state. */
export function checkCoordinatorAvailability(table: StateTable, id: string): ErrorCode {
  const state = table.stateOf(table.partitionOf(id));
  if (state === 'serving') return ERROR_CODES.NONE;
  return state === 'loading' ? ERROR_CODES.COORDINATOR_LOAD_IN_PROGRESS : ERROR_CODES.NOT_COORDINATOR;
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
