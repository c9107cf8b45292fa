import type { Partition } from '../../port/index.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';

/** Validates a client's leader epoch (KIP-320). A negative epoch skips the check. */
export function checkLeaderEpoch(partition: Pick<Partition, 'leaderEpoch'>, epoch: number): ErrorCode {
  if (epoch < 0 || epoch === partition.leaderEpoch) return ERROR_CODES.NONE;
  return epoch < partition.leaderEpoch ? ERROR_CODES.FENCED_LEADER_EPOCH : ERROR_CODES.UNKNOWN_LEADER_EPOCH;
}
