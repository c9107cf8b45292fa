// The authorized operations bit field (KIP-430). Bit n is the ACL operation with code n.

import type { Operation, ResourceKind } from '../../port/index.ts';
import { allows, allowsCluster, type Call } from '../api.ts';
import { CLUSTER_NAME, OPERATION_CODES } from '../security/acls.ts';

/** Returned when the client did not request the field. */
export const OPERATIONS_UNKNOWN = -0x8000_0000;

const COMMON_OPERATIONS: readonly Operation[] = ['describe', 'describe-configs', 'alter-configs'];
const TOPIC_OPERATIONS: readonly Operation[] = [
  ...COMMON_OPERATIONS,
  'read',
  'write',
  'create',
  'delete',
  'alter',
];
const GROUP_OPERATIONS: readonly Operation[] = [...COMMON_OPERATIONS, 'read', 'delete'];
const CLUSTER_OPERATIONS: readonly Operation[] = [
  ...COMMON_OPERATIONS,
  'create',
  'alter',
  'cluster-action',
  'idempotent-write',
];

export function topicOperations(call: Call, topic: string): number {
  return allowedOperationBits(call, TOPIC_OPERATIONS, 'topic', topic);
}

export function groupOperations(call: Call, groupId: string): number {
  return allowedOperationBits(call, GROUP_OPERATIONS, 'group', groupId);
}

export function clusterOperations(call: Call): number {
  return allowsCluster(call, 'describe')
    ? allowedOperationBits(call, CLUSTER_OPERATIONS, 'cluster', CLUSTER_NAME)
    : 0;
}

function allowedOperationBits(
  call: Call,
  operations: readonly Operation[],
  kind: ResourceKind,
  name: string,
): number {
  let bits = 0;
  for (const operation of operations) {
    if (allows(call, operation, kind, name)) bits |= 1 << OPERATION_CODES[operation];
  }
  return bits;
}
