// Kafka's names for group types and states.

import type { GroupState } from './classic/group.ts';
import type { ConsumerGroupState } from './consumer/consumer-group.ts';

export type GroupType = 'classic' | 'consumer' | 'share';

export const CLASSIC_STATE_NAMES: Readonly<Record<GroupState, string>> = {
  empty: 'Empty',
  'preparing-rebalance': 'PreparingRebalance',
  'completing-rebalance': 'CompletingRebalance',
  stable: 'Stable',
  dead: 'Dead',
};

export const CONSUMER_STATE_NAMES: Readonly<Record<ConsumerGroupState, string>> = {
  empty: 'Empty',
  assigning: 'Assigning',
  reconciling: 'Reconciling',
  stable: 'Stable',
};

/** The protocol type of consumers, in both the classic and the consumer protocol. */
export const CONSUMER_PROTOCOL_TYPE = 'consumer';

/** A case-insensitive ListGroups filter (KIP-518, KIP-848). An empty filter matches everything. */
export function createNameFilter(names: readonly string[]): (name: string) => boolean {
  if (names.length === 0) return () => true;
  const acceptedNames = new Set(names.map((name) => name.toLowerCase()));
  return (name) => acceptedNames.has(name.toLowerCase());
}
