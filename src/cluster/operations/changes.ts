// Writes an operator's changes with compare-and-swap, and decides again after a conflict.
import type { DryRun, OperationRefusal, PartitionName } from '../../../protocols/port/index.ts';
import type { MetaTransaction } from '../../../storage/index.ts';
import { OPERATION_KEY, PARTITIONS_PER_TRANSACTION, unchanged } from '../metadata/cluster-records.ts';
import type { NodeContext } from '../metadata/context.ts';
import { liveKey, type PartitionRecord, partitionKey } from '../metadata/records.ts';

const ATTEMPTS_MAX = 20;
const EXAMPLES_MAX = 3;

export const refuse = (refused: OperationRefusal['refused'], message: string): OperationRefusal => ({
  refused,
  message,
});

export const UNCONFIRMED = refuse(
  'unconfirmed',
  'etcd did not confirm the request; check its health and try again',
);
const CONTENDED = refuse('unconfirmed', 'the metadata kept changing during the request; try again');

export const nameOf = ({ topic, partition }: PartitionName): string => `${topic}:${partition}`;

export function someNames(partitions: readonly PartitionName[]): string {
  const names = partitions.slice(0, EXAMPLES_MAX).map(nameOf).join(', ');
  return partitions.length > EXAMPLES_MAX ? `${names} and ${partitions.length - EXAMPLES_MAX} more` : names;
}

type Decision = MetaTransaction | OperationRefusal | undefined;

/**
 * Changes are serialized across the cluster, because a move and a drain can each be safe only without the other.
 * @param decide reads the cache, and returns undefined if there is nothing to write
 */
export async function change(
  { metadata }: NodeContext,
  { dryRun }: DryRun,
  decide: () => Decision | Promise<Decision>,
): Promise<OperationRefusal | undefined> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    if (!(await metadata.sync())) return UNCONFIRMED;
    const guard = unchanged(OPERATION_KEY, metadata.cached(OPERATION_KEY)?.revision);
    const decision = await decide();
    if (decision === undefined || 'refused' in decision) return decision;
    if (dryRun) return undefined;
    const { outcome } = await metadata.transact({
      ...decision,
      if: [guard, ...(decision.if ?? [])],
      put: [{ key: OPERATION_KEY, value: {} }, ...(decision.put ?? [])],
    });
    if (outcome === 'unknown') return UNCONFIRMED;
    if (outcome === 'refused') continue;
    await metadata.sync();
    return undefined;
  }
  return CONTENDED;
}

export type PartitionDecision<Result> =
  { readonly record: PartitionRecord; readonly result: Result } | OperationRefusal;

/** Rewrites partition records in batches, provided that no live node has registered again since the decision. */
export async function changePartitions<Request extends PartitionName, Result>(
  context: NodeContext,
  requests: readonly Request[],
  options: DryRun,
  decide: (
    request: Request,
    record: PartitionRecord,
  ) => PartitionDecision<Result> | Promise<PartitionDecision<Result>>,
): Promise<(Result | OperationRefusal)[]> {
  const { view, metadata } = context;
  const results: (Result | OperationRefusal)[] = [];
  for (let start = 0; start < requests.length; start += PARTITIONS_PER_TRANSACTION) {
    const failure = await change(context, options, async () => {
      const guards = [...view.live].map(([nodeId, epoch]) => unchanged(liveKey(nodeId), epoch));
      const put: { key: string; value: PartitionRecord }[] = [];
      const decideOne = async (request: Request): Promise<Result | OperationRefusal> => {
        const record = view.partition(request.topic, request.partition);
        if (record === undefined) return refuse('not-found', `partition ${nameOf(request)} does not exist`);
        const key = partitionKey(view.topics.get(request.topic)!.value.topicId, request.partition);
        const guard = unchanged(key, metadata.cached(key)?.revision);
        const decision = await decide(request, record);
        if ('refused' in decision) return decision;
        if (put.some((entry) => entry.key === key))
          return refuse('invalid', `partition ${nameOf(request)} is listed more than once`);
        guards.push(guard);
        put.push({ key, value: decision.record });
        return decision.result;
      };
      results.length = start;
      results.push(
        ...(await Promise.all(requests.slice(start, start + PARTITIONS_PER_TRANSACTION).map(decideOne))),
      );
      return put.length === 0 ? undefined : { if: guards, put };
    });
    if (failure !== undefined) return requests.map((_, index) => (index < start ? results[index]! : failure));
  }
  return results;
}
