// Checks of etcd, and of the cluster's nodes and partitions.
import { systemTimeMs } from '../../../../storage/base/wall-time.ts';
import type { AdminTarget } from '../../http/target.ts';
import { partitionHealth } from '../../node/cluster.ts';
import { sharedAddressProblems } from '../../node/shared-addresses.ts';
import { expiringEtcdCertificate, failingEtcdMembers } from '../etcd-problems.ts';
import { type CheckContext, error, type Problem, pageLink, warning } from './problem.ts';

export function* etcd({ target: { hub } }: CheckContext): Generator<Problem> {
  const health = hub.cluster.multiNode?.etcdHealth();
  if (health === undefined) return;
  const link = pageLink('cluster');
  for (const message of failingEtcdMembers(health)) yield error('etcd-member-down', message, link);
  const nowMs = systemTimeMs(hub.clock);
  const expiry = expiringEtcdCertificate(health, nowMs);
  if (expiry === undefined) return;
  yield health.certificate!.expiresAtMs <= nowMs
    ? error('etcd-certificate-expired', expiry, link)
    : warning('etcd-certificate-expiring', expiry, link);
}

export function* nodesAndPartitions(target: AdminTarget): Generator<Problem> {
  const { hub } = target;
  const { multiNode } = hub.cluster;
  if (multiNode === undefined) return;
  const link = pageLink('cluster');
  const members = multiNode.members();
  for (const { nodeId, state } of members)
    if (state === 'down') yield error('node-down', `node ${nodeId} is down`, link);
  for (const message of sharedAddressProblems(target)) yield error('kafka-address-shared', message, link);
  const { offlinePartitions: offline, underReplicatedPartitions: behind } = partitionHealth(
    hub,
    members,
  ).counts;
  if (offline > 0) yield error('partitions-offline', `partitions without a leader: ${offline}`, link);
  if (behind > 0)
    yield warning('partitions-under-replicated', `under-replicated partitions: ${behind}`, link);
}
