// Starts, redirects and cancels reassignments. Only the controller drops a replica, once the others are in sync.
import type { DryRun, Move, MoveRequest, OperationRefusal } from '../../../protocols/port/index.ts';
import { topicKeyOf } from '../../hub/topics/meta-records.ts';
import { configuredMinIsr } from '../controller/placement.ts';
import { CATALOG_KEY, CATALOG_WRITE, unchanged } from '../metadata/cluster-records.ts';
import type { NodeContext } from '../metadata/context.ts';
import type { PartitionRecord } from '../metadata/records.ts';
import { cachedSettings } from '../metadata/settings.ts';
import { hasLiveLeader, isAvailable } from '../metadata/view.ts';
import { change, changePartitions, nameOf, type PartitionDecision, refuse } from './changes.ts';

const without = (nodeIds: readonly number[], others: readonly number[]) =>
  nodeIds.filter((id) => !others.includes(id));

export const isMoving = ({ adding, removing }: PartitionRecord): boolean =>
  adding.length + removing.length > 0;

/** The replicas once any reassignment is complete. */
export function targetOf({ replicas, removing, preferredLeader }: PartitionRecord): number[] {
  return preferredLeader === undefined ? without(replicas, removing) : [preferredLeader];
}

export async function movePartitions(
  context: NodeContext,
  requests: readonly MoveRequest[],
  options: DryRun,
): Promise<(Move | OperationRefusal)[]> {
  const decide = (request: MoveRequest, record: PartitionRecord) => decideMove(context, request, record);
  const planned = await changePartitions(context, requests, { dryRun: true }, decide);
  if (options.dryRun) return planned;
  const resized = new Map<string, Map<number, number>>();
  for (const move of planned) {
    if ('refused' in move && move.refused === 'unconfirmed') return requests.map(() => move);
    if ('refused' in move || move.from.length === move.to.length) continue;
    resized.set(move.topic, (resized.get(move.topic) ?? new Map()).set(move.partition, move.to.length));
  }
  // Topics come first, or the controller would restore the replicas that a growing topic loses.
  for (const [topic, sizes] of resized) {
    const failure = await fixReplicationFactor(context, topic, sizes);
    if (failure !== undefined) return requests.map(() => failure);
  }
  return changePartitions(context, requests, options, decide);
}

/** New partitions get as many replicas as the topic's largest one. @param sizes new replica counts by partition */
function fixReplicationFactor(context: NodeContext, name: string, sizes: ReadonlyMap<number, number>) {
  const { view } = context;
  return change(context, {}, () => {
    const topic = view.topics.get(name)?.value;
    if (topic === undefined) return undefined;
    const sizeOf = (partition: number) =>
      sizes.get(partition) ?? targetOf(view.partition(name, partition)!).length;
    const factor = topic.logIds.reduce((largest, _, partition) => Math.max(largest, sizeOf(partition)), 1);
    return {
      if: [unchanged(CATALOG_KEY, view.catalogRevision)],
      put: [
        CATALOG_WRITE,
        { key: topicKeyOf(name), value: { ...topic, replication: { factor, grows: false } } },
      ],
    };
  });
}

function decideMove(
  context: NodeContext,
  request: MoveRequest,
  record: PartitionRecord,
): PartitionDecision<Move> {
  const { topic, partition, replicas } = request;
  const name = nameOf(request);
  if (replicas === null && !isMoving(record)) return refuse('not-needed', `${name} is not being reassigned`);
  // Cancelling would fix the replication factor at its old value, even that of the state topics.
  const isGrowing = context.view.topics.get(topic)!.value.replication?.grows && record.removing.length === 0;
  if (replicas === null && isGrowing)
    return refuse(
      'not-needed',
      `${name} is growing to its default replication factor; set its replicas to stop that`,
    );
  const refusal =
    replicas && (checkNodes(context, record, replicas) ?? checkSafety(context, topic, record, replicas));
  if (refusal) return refuse(refusal.refused, `cannot move ${name}: ${refusal.message}`);
  const to = replicas ?? without(record.replicas, record.adding);
  const removing = without(record.replicas, to);
  return {
    record: {
      ...record,
      replicas: [...to, ...removing],
      // An abandoned addition is in both lists: it may already be in the ISR, or lead.
      adding: [...record.adding, ...without(to, record.replicas)],
      removing,
      ...(context.view.isSharedVolume && { preferredLeader: to[0]!, isPinned: true }),
    },
    result: { topic, partition, from: targetOf(record), to },
  };
}

function checkNodes(
  { view }: NodeContext,
  record: PartitionRecord,
  target: readonly number[],
): OperationRefusal | undefined {
  if (target.length === 0) return refuse('invalid', 'a partition needs at least one replica');
  if (new Set(target).size < target.length) return refuse('invalid', 'a node is listed more than once');
  if (view.isSharedVolume && target.length > 1)
    return refuse('invalid', 'a partition on a shared volume has exactly one replica');
  for (const nodeId of without(target, record.replicas)) {
    if (!view.nodes.has(nodeId)) return refuse('invalid', `node ${nodeId} is not in the cluster`);
    if (!isAvailable(view, nodeId)) return refuse('unsafe', `node ${nodeId} is down or draining`);
  }
  return undefined;
}

function checkSafety(
  { view, metadata }: NodeContext,
  topic: string,
  record: PartitionRecord,
  target: readonly number[],
): OperationRefusal | undefined {
  if (view.isSharedVolume) return undefined;
  if (!hasLiveLeader(view, record))
    return refuse('unsafe', 'it has no leader to copy from; start one of its replicas first');
  const minIsr = configuredMinIsr(
    view.topics.get(topic)!.value,
    cachedSettings(metadata)!.topics.config,
    target.length,
  );
  if (target.length < Math.min(minIsr, record.replicas.length - record.adding.length))
    return refuse(
      'unsafe',
      `a replication factor of ${target.length} is below its min.insync.replicas of ${minIsr}; lower that setting first`,
    );
  const unavailable = target.filter((nodeId) => !isAvailable(view, nodeId));
  if (target.length - unavailable.length >= Math.min(minIsr, target.length)) return undefined;
  return refuse(
    'unsafe',
    `it would fall below its min.insync.replicas of ${minIsr}, because these nodes are down or draining: ${unavailable.join(', ')}`,
  );
}
