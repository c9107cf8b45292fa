// Checks that etcd accepts the largest transactions that a node sends.
import type { ClusterStore } from '../etcd/cluster-store.ts';
import { EtcdError, TRANSACTION_OPERATIONS_MAX } from '../etcd/etcd.ts';
import { CLUSTER_KEY, ClusterError, unchanged } from './cluster-records.ts';

/** @throws ClusterError if etcd's limit was lowered, which would otherwise first show in a large failover */
export async function checkTransactionLimit(metadata: ClusterStore): Promise<void> {
  const result = await metadata.transact({
    if: Array.from({ length: TRANSACTION_OPERATIONS_MAX }, () => unchanged(CLUSTER_KEY, undefined)),
  });
  const error = result.outcome === 'unknown' ? result.cause.cause : undefined;
  if (error instanceof EtcdError && error.code === 'invalid')
    throw new ClusterError(
      `${error.message}; start etcd with --max-txn-ops of at least ${TRANSACTION_OPERATIONS_MAX}`,
    );
}
