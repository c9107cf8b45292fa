// The checks that a starting node passes before it changes any log or metadata.
import { isDeepStrictEqual } from 'node:util';
import { formatAddress, isSameAddress } from '../../config/address.ts';
import type { BrokerConfig } from '../../config/broker-config.ts';
import { ClusterError, NODES_MAX, type NodeRecord } from '../metadata/cluster-records.ts';
import { type NodeContext, waitForMetadata } from '../metadata/context.ts';
import type { PeerNetwork } from '../peers/peer-network.ts';
import { HEARTBEAT_SERVICE } from './heartbeats.ts';

/** etcd rounds leases up and expires them periodically. */
export const LEASE_EXPIRY_MARGIN_MS = 2000;
/** Lower than any real broker epoch. */
const UNREGISTERED_EPOCH = 0;

export const CLUSTER_FULL_MESSAGE = `the cluster already has the maximum of ${NODES_MAX} nodes`;

type DiskAndAddress = Pick<NodeRecord, 'diskId' | 'peer'>;

export function isSameNode(left: DiskAndAddress, right: DiskAndAddress): boolean {
  return left.diskId === right.diskId && isDeepStrictEqual(left.peer, right.peer);
}

/**
 * Waits for the lease of a crashed predecessor, unless it had the same disk and address, which this process now holds.
 * @throws ClusterError if another process keeps using this node's ID
 */
export async function checkNodeIdIsFree(
  context: NodeContext,
  self: DiskAndAddress,
  leaseTtlMs: number,
): Promise<void> {
  const { nodeId, view } = context;
  const holder = view.nodes.get(nodeId)?.value;
  if (holder === undefined) {
    if (view.nodes.size < NODES_MAX) return;
    throw new ClusterError(CLUSTER_FULL_MESSAGE);
  }
  if (isSameNode(holder, self)) return;
  if (await waitForMetadata(context, () => !view.live.has(nodeId), leaseTtlMs + LEASE_EXPIRY_MARGIN_MS))
    return;
  throw new ClusterError(duplicateIdMessage(nodeId, holder));
}

export function duplicateIdMessage(nodeId: number, { peer }: NodeRecord): string {
  return `node id ${nodeId} is in use by the node at ${peer.host}:${peer.port}; give each node its own server.node_id`;
}

/**
 * Refuses only a new node, because a member's replicas are needed even if Kafka clients cannot reach it.
 * A replacement may take the address of a node that is down, so this waits for the lease of one that has just crashed.
 * @throws ClusterError if a live node advertises one of this node's Kafka addresses
 */
export async function checkKafkaAddressesAreFree(
  context: NodeContext,
  listeners: BrokerConfig['listeners'],
  leaseTtlMs: number,
): Promise<void> {
  const { nodeId, view } = context;
  if (view.nodes.has(nodeId)) return;
  for (const { name, protocol, advertised } of listeners) {
    if (protocol !== 'kafka' || advertised === undefined) continue;
    const findHolder = () =>
      [...view.live.keys()].find((id) =>
        view.nodes.get(id)?.value.endpoints.some((endpoint) => isSameAddress(endpoint, advertised)),
      );
    const holder = findHolder();
    if (holder === undefined) continue;
    if (await waitForMetadata(context, () => findHolder() === undefined, leaseTtlMs + LEASE_EXPIRY_MARGIN_MS))
      continue;
    throw new ClusterError(
      `node ${holder} already advertises the Kafka address ${formatAddress(advertised)}; set listener.${name}.advertised to an address that reaches only this node`,
    );
  }
}

/** @throws ClusterError if a live node rejects this node's credentials and none accepts them */
export async function checkPeerCredentials(
  { nodeId, view }: NodeContext,
  network: PeerNetwork,
): Promise<void> {
  const rejections: string[] = [];
  network.setBrokerEpoch(UNREGISTERED_EPOCH);
  const isAccepted = await new Promise<boolean>((resolve) => {
    const probes = [...view.live.keys()]
      .filter((peerId) => peerId !== nodeId)
      .map(async (peerId) => {
        const channel = await network.connect(peerId, HEARTBEAT_SERVICE);
        if (!('failed' in channel)) resolve(true);
        else if (channel.failed === 'rejected') rejections.push(channel.message);
      });
    void Promise.all(probes).then(() => resolve(false));
  });
  network.setBrokerEpoch(undefined); // closes the probes
  if (isAccepted || rejections.length === 0) return;
  throw new ClusterError(`the running nodes reject this node: ${rejections[0]}`);
}

/**
 * A handshake between TLS and plaintext only breaks off, so the nodes would take each other for dead.
 * @throws ClusterError if this node differs from every other live node
 */
export function checkPeerEncryption(
  { nodeId, view }: NodeContext,
  { hasPeerTls }: Pick<NodeRecord, 'hasPeerTls'>,
): void {
  const others = [...view.live.keys()].filter((id) => id !== nodeId);
  if (others.length === 0 || others.some((id) => view.nodes.get(id)?.value.hasPeerTls === hasPeerTls)) return;
  throw new ClusterError(
    hasPeerTls
      ? 'the running nodes use plaintext peer connections; stop all nodes before adding cluster.secret or tls'
      : 'the running nodes authenticate their peers; set cluster.secret, or tls on the peer listener',
  );
}
