// The routes that drain and remove nodes, move partitions, elect leaders and upgrade the cluster.
import * as z from 'zod';
import type {
  ClusterOperations,
  DryRun,
  Hub,
  MoveRequest,
  OperationRefusal,
  Principal,
} from '../../../protocols/port/index.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError, type ErrorCode } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { count, errorResponses } from '../http/schemas.ts';

const REFUSAL_CODES: Readonly<Record<OperationRefusal['refused'], ErrorCode>> = {
  'not-found': 'not_found',
  invalid: 'invalid_request',
  unsafe: 'conflict',
  'not-needed': 'conflict',
  'no-candidate': 'conflict',
  unconfirmed: 'not_ready',
};
const CONFIG = { role: 'admin', errorCodes: ['not_found', 'conflict', 'not_ready'] } as const;

const name = { topic: z.string(), partition: count };
const nodeIds = z.array(count).readonly();
const dryRun = z.boolean().optional().meta({ description: 'Checks the request and changes nothing.' });
const rate = count.meta({
  description: 'Bytes per second that each node sends to new replicas, for all moves. 0: unlimited.',
});

const movesSchema = z
  .strictObject({ rate, moves: z.array(z.strictObject({ ...name, from: nodeIds, to: nodeIds })) })
  .meta({ id: 'PartitionMoves', description: 'The reassignments that were started.' });
const reassignmentsSchema = z
  .strictObject({
    rate,
    current: z
      .boolean()
      .meta({ description: 'False if etcd is unreachable, so that the answer may be stale.' }),
    reassignments: z.array(
      z.strictObject({ ...name, replicas: nodeIds, adding: nodeIds, removing: nodeIds }),
    ),
  })
  .meta({ id: 'Reassignments', description: 'The reassignments in progress.' });
const electionsSchema = z
  .strictObject({
    elected: z.array(z.strictObject({ ...name, leader: count, logEnd: count.optional() })),
    skipped: z.array(z.string()).meta({ description: 'Why a preferred leader could not be elected.' }),
  })
  .meta({ id: 'Elections', description: 'The partitions whose leader changed.' });
const nodeSchema = z
  .strictObject({ nodeId: count })
  .meta({ id: 'ChangedNode', description: 'The node that was changed.' });
const upgradeSchema = z
  .strictObject({ from: count, to: count })
  .meta({ id: 'ClusterUpgrade', description: 'The feature level before and after the upgrade.' });

export type PartitionMoves = z.infer<typeof movesSchema>;
export type Reassignments = z.infer<typeof reassignmentsSchema>;
export type Elections = z.infer<typeof electionsSchema>;
export type ClusterUpgrade = z.infer<typeof upgradeSchema>;

function describe<Response>(operationId: string, summary: string, response: Response) {
  return { operationId, summary, tags: ['hub'], response: { 200: response, ...errorResponses } };
}

export function operationRoutes(server: HttpServer, hub: Hub): void {
  nodeRoutes(server, hub);
  moveRoutes(server, hub);
  electionRoutes(server, hub);
}

function nodeRoutes(server: HttpServer, hub: Hub): void {
  const plain = z.strictObject({ nodeId: count, dryRun });
  const forceable = plain.extend({
    force: z.boolean().optional().meta({ description: 'Drains even below min.insync.replicas.' }),
  });
  for (const [action, summary, body] of [
    ['drain', 'Move leadership and MQTT clients off a node, and take it out of the ISRs.', forceable],
    ['undrain', 'Return a drained node to service.', plain],
    ['remove', 'Remove a stopped node that has no replicas.', plain],
  ] as const) {
    server.post(`/api/v1/cluster/nodes::${action}`, {
      config: CONFIG,
      schema: { ...describe(`${action}Node`, summary, nodeSchema), body },
      handler: async ({ principal, body: { nodeId, ...options } }) => {
        accepted(await operationsOf(hub, principal)[action](nodeId, options));
        return { nodeId };
      },
    });
  }
  server.post('/api/v1/cluster::upgrade', {
    config: CONFIG,
    schema: {
      ...describe(
        'upgradeCluster',
        'Enable the formats of a new release once all nodes run it.',
        upgradeSchema,
      ),
      body: z.strictObject({ dryRun }),
    },
    handler: async ({ principal, body }) => accepted(await operationsOf(hub, principal).upgrade(body)),
  });
}

function moveRoutes(server: HttpServer, hub: Hub): void {
  server.get('/api/v1/cluster/reassignments', {
    config: { role: 'viewer' },
    schema: describe(
      'getReassignments',
      'Get the reassignments in progress and their rate limit.',
      reassignmentsSchema,
    ),
    handler: async ({ principal }) => {
      const { multiNode, clusterId } = hub.cluster;
      const operations = multiNode?.operations;
      requireAccess(hub.access, principal, 'describe', 'cluster', clusterId);
      const current = await hub.cluster.sync();
      return { current, rate: operations?.moveRate ?? 0, reassignments: operations?.reassignments() ?? [] };
    },
  });
  const replicas = nodeIds
    .nullable()
    .meta({ description: 'The preferred leader first. Null cancels a reassignment.' });
  server.post('/api/v1/cluster/partitions::move', {
    config: CONFIG,
    schema: {
      ...describe(
        'movePartitions',
        'Start or cancel reassignments, or change their rate limit.',
        movesSchema,
      ),
      body: z.strictObject({
        moves: z.array(z.strictObject({ ...name, replicas })),
        skipCompleted: z
          .boolean()
          .optional()
          .meta({ description: 'Skips partitions that have no reassignment to cancel.' }),
        rate: rate.optional(),
        dryRun,
      }),
    },
    handler: ({ principal, body }) => startMoves(operationsOf(hub, principal), body.moves, body),
  });
  server.post('/api/v1/cluster/partitions::rebalance', {
    config: CONFIG,
    schema: {
      ...describe(
        'rebalancePartitions',
        'Spread replicas and preferred leaders evenly over racks and nodes.',
        movesSchema,
      ),
      body: z.strictObject({
        topics: z.array(z.string()).optional().meta({ description: 'Default: all topics.' }),
        replicationFactor: z.int().min(1).optional(),
        exclude: nodeIds.optional().meta({ description: 'Nodes that give up their replicas.' }),
        rate: rate.optional(),
        dryRun,
      }),
    },
    handler: async ({ principal, body }) => {
      const operations = operationsOf(hub, principal);
      return startMoves(operations, accepted(await operations.planRebalance(body)), body);
    },
  });
}

/** Checks all moves before it starts any. */
async function startMoves(
  operations: ClusterOperations,
  requests: readonly MoveRequest[],
  options: DryRun & { readonly rate?: number | undefined; readonly skipCompleted?: boolean | undefined },
): Promise<PartitionMoves> {
  const move = async (dryRun: boolean) =>
    (await operations.move(requests, { dryRun }))
      .filter((result) => !(options.skipCompleted && 'refused' in result && result.refused === 'not-needed'))
      .map(accepted);
  const planned = await move(true);
  if (options.dryRun) return { rate: options.rate ?? operations.moveRate, moves: planned };
  if (options.rate !== undefined) accepted(await operations.setMoveRate(options.rate));
  return { rate: operations.moveRate, moves: await move(false) };
}

function electionRoutes(server: HttpServer, hub: Hub): void {
  server.post('/api/v1/cluster/partitions::elect', {
    config: CONFIG,
    schema: {
      ...describe('electPreferredLeaders', 'Return leadership to the preferred replicas.', electionsSchema),
      body: z.strictObject({
        partitions: z
          .array(z.strictObject(name))
          .optional()
          .meta({ description: 'Default: all partitions.' }),
        dryRun,
      }),
    },
    handler: async ({ principal, body }) => {
      const operations = operationsOf(hub, principal);
      await hub.cluster.sync();
      const partitions = body.partitions ?? hub.topics.list().flatMap((topic) => topic.partitions);
      const response: Elections = { elected: [], skipped: [] };
      for (const result of await operations.electPreferred(partitions, body)) {
        if (!('refused' in result)) response.elected.push(result);
        else if (result.refused === 'no-candidate') response.skipped.push(result.message);
        else if (result.refused !== 'not-needed') throw toError(result);
      }
      return response;
    },
  });
  server.post('/api/v1/cluster/partitions::recover', {
    config: CONFIG,
    schema: {
      ...describe(
        'recoverPartition',
        'Elect the longest reachable log of an offline partition, or make diverged replicas follow the leader.',
        electionsSchema,
      ),
      body: z.strictObject({
        ...name,
        loseData: z.boolean().optional().meta({ description: 'Accepts the loss of committed records.' }),
        dryRun,
      }),
    },
    handler: async ({ principal, body }) => {
      const results = await operationsOf(hub, principal).electUnclean([body], {
        dryRun: body.dryRun || !body.loseData,
      });
      const election = accepted(results[0]!);
      if (body.dryRun || body.loseData) return { elected: [election], skipped: [] };
      throw new AdminError(
        'conflict',
        `electing node ${election.leader} would lose any records from offset ${election.logEnd} on, and any that only a diverged replica has`,
        {
          hint: 'start a replica that was in sync, or accept the loss with --lose-data',
        },
      );
    },
  });
}

function operationsOf({ access, cluster }: Hub, principal: Principal): ClusterOperations {
  requireAccess(access, principal, 'alter', 'cluster', cluster.clusterId);
  if (cluster.multiNode !== undefined) return cluster.multiNode.operations;
  throw new AdminError('conflict', 'this node is not part of a cluster', {
    hint: 'see docs/cluster/cluster-operations.md',
  });
}

function accepted<Result extends object | undefined>(result: Result): Exclude<Result, OperationRefusal> {
  if (result !== undefined && 'refused' in result) throw toError(result as OperationRefusal);
  return result as Exclude<Result, OperationRefusal>;
}

const toError = ({ refused, message }: OperationRefusal) => new AdminError(REFUSAL_CODES[refused], message);
