// Implements the port's `ClusterOperations`.
import type { ClusterOperations, DryRun, OperationRefusal, Peers } from '../../../protocols/port/index.ts';
import type { HubTopics } from '../../hub/topics/topics.ts';
import { cachedMoveRate, MOVE_RATE_KEY, unchanged } from '../metadata/cluster-records.ts';
import type { NodeContext } from '../metadata/context.ts';
import { change, changePartitions, UNCONFIRMED } from './changes.ts';
import { decidePreferred, decideUnclean, serveLogEnds } from './elections.ts';
import { isMoving, movePartitions } from './moves.ts';
import { checkDrain, decideRemoval, decideUpgrade, featureLevels, setDraining } from './nodes.ts';
import { planRebalance } from './rebalance.ts';

export function createOperations(context: NodeContext, peers: Peers, topics: HubTopics): ClusterOperations {
  const { view, metadata, log } = context;
  serveLogEnds(peers, topics);

  async function changeNode(
    action: string,
    nodeId: number,
    options: DryRun,
    decide: Parameters<typeof change>[2],
  ): Promise<OperationRefusal | undefined> {
    const refusal = await change(context, options, decide);
    if (refusal === undefined && !options.dryRun) log.info('node-changed', { nodeId, action });
    return refusal;
  }

  return {
    get isDrained() {
      return view.nodes.get(context.nodeId)?.value.draining === true;
    },
    get moveRate() {
      return cachedMoveRate(metadata);
    },
    setMoveRate: (value) =>
      change(context, {}, () => ({
        if: [unchanged(MOVE_RATE_KEY, metadata.cached(MOVE_RATE_KEY)?.revision)],
        put: [{ key: MOVE_RATE_KEY, value }],
      })),
    reassignments: () =>
      [...view.allPartitions()]
        .filter(({ record }) => isMoving(record))
        .map(({ record: { replicas, adding, removing }, ...name }) => ({
          ...name,
          replicas,
          adding: adding.filter((id) => !removing.includes(id)),
          removing,
        })),
    async move(requests, options = {}) {
      const results = await movePartitions(context, requests, options);
      const partitions = results.filter((result) => !('refused' in result)).length;
      if (partitions > 0 && !options.dryRun) log.info('reassignment-started', { partitions });
      return results;
    },
    planRebalance: async (request) => ((await metadata.sync()) ? planRebalance(view, request) : UNCONFIRMED),
    electPreferred: (partitions, options = {}) =>
      changePartitions(context, partitions, options, (name, record) => decidePreferred(view, name, record)),
    async electUnclean(partitions, options = {}) {
      const results = await changePartitions(context, partitions, options, (name, record) =>
        decideUnclean(view, peers, name, record),
      );
      for (const result of results)
        if (!('refused' in result || options.dryRun)) log.warn('unclean-leader-elected', { ...result });
      return results;
    },
    drain: (nodeId, options = {}) =>
      changeNode(
        'drain',
        nodeId,
        options,
        () => (options.force ? undefined : checkDrain(view, nodeId)) ?? setDraining(view, nodeId, true),
      ),
    undrain: (nodeId, options = {}) =>
      changeNode('undrain', nodeId, options, () => setDraining(view, nodeId, false)),
    remove: (nodeId, options = {}) =>
      changeNode('remove', nodeId, options, () => decideRemoval(view, nodeId)),
    async upgrade(options = {}) {
      let levels = featureLevels(context);
      const refusal = await change(context, options, () => {
        levels = featureLevels(context);
        return levels.from === levels.to ? undefined : decideUpgrade(context, levels.to);
      });
      return refusal ?? levels;
    },
  };
}
