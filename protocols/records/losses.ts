import type { LossCounts } from '../port/index.ts';

/** The deleted messages that were not given up for space. A bridge's session counts both kinds when it passes them. */
export function countExpired({ retention = 0, space = 0 }: LossCounts): number {
  return Math.max(0, retention - space);
}

/** The messages that a bridge is known to have lost. */
export function countLost(losses: LossCounts): number {
  const { space = 0, topicDeleted = 0, offline = 0, congested = 0, refused = 0, unmatched = 0 } = losses;
  return countExpired(losses) + space + topicDeleted + offline + congested + refused + unmatched;
}
