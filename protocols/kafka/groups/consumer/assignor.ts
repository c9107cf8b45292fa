// A server-side assignor computes a target assignment from the members' subscriptions and previous assignments.

import type { Assignment } from './consumer-group.ts';

export interface SubscribedTopic {
  readonly topicId: string;
  readonly partitions: number;
}

export interface AssignedMember {
  readonly memberId: string;
  readonly instanceId: string | null;
  /** Members with the same subscription share one array. */
  readonly topics: readonly SubscribedTopic[];
  /** The previous target assignment, for sticky assignors. */
  readonly previous: Assignment;
}

export type Assignor = (members: readonly AssignedMember[]) => ReadonlyMap<string, Assignment>;
