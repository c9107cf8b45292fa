// The routes of the volume pool. Each node answers for its own disks, and a cluster merges the answers.
import * as z from 'zod';
import type { LogDirMove, MoveRefusal } from '../../../protocols/port/index.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError, type ErrorCode } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageSchema } from '../http/paging.ts';
import { count, errorResponses, topicParam } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { requirePartition, requireTopic } from '../topics/errors.ts';

const LISTED_MOVES_MAX = 100;

const moveSchema = z
  .strictObject({
    topic: z.string(),
    partition: count,
    from: z.string(),
    to: z.string(),
    copiedBytes: count,
    totalBytes: count.meta({ description: '0 until the copy has begun.' }),
    error: z.string().nullable().meta({ description: 'Why the last attempt failed. The move is retried.' }),
  })
  .meta({ id: 'VolumeMove', description: 'An unfinished move of a partition to another volume.' });

const volumeSchema = z
  .strictObject({
    nodeId: z.int(),
    name: z.string(),
    path: z.string(),
    state: z.enum(['online', 'below-reserve', 'offline']),
    problem: z.string().nullable().meta({ description: 'Why the volume is offline.' }),
    default: z.boolean(),
    cordoned: z.boolean(),
    partitions: count,
    logBytes: count,
    totalBytes: count.nullable(),
    usableBytes: count.nullable(),
    reserveBytes: count,
    incomingMoves: count,
    moves: z.array(moveSchema).meta({
      description: `Up to ${LISTED_MOVES_MAX} moves to this volume, of topics that the caller may describe.`,
    }),
  })
  .meta({
    id: 'Volume',
    description: "One node's data directory, named `default`, or a volume of its pool.",
  });

const replicaSchema = z
  .strictObject({ nodeId: z.int(), partition: count, volume: z.string(), move: moveSchema.nullable() })
  .meta({ id: 'ReplicaVolume', description: "The volume that holds one node's replica of a partition." });

const outcomeSchema = z
  .strictObject({ nodeId: z.int(), partition: count, error: z.string().nullable() })
  .meta({ id: 'VolumeMoveOutcome', description: 'Whether the move of one replica was accepted.' });

const topicParams = z.strictObject({ topic: topicParam });

const moveRequest = z.strictObject({
  volume: z.string().min(1).max(64).meta({ description: "Naming a replica's own volume cancels its move." }),
  partitions: z.array(z.int().min(0)).min(1).max(10_000).optional().meta({ description: 'Default: all.' }),
  nodeId: z.int().min(0).optional().meta({ description: 'Default: every node that has a replica.' }),
});

export type Volume = z.output<typeof volumeSchema>;
export type ReplicaVolume = z.output<typeof replicaSchema>;
export type MoveOutcome = z.output<typeof outcomeSchema>;
export type VolumeMove = z.output<typeof moveSchema>;

const volumePage = pageSchema(volumeSchema, 'VolumePage', 'The volumes of all nodes.');
const replicaPage = pageSchema(replicaSchema, 'ReplicaVolumePage', 'All replicas of the topic.');
const outcomePage = pageSchema(outcomeSchema, 'VolumeMoveOutcomePage', 'All selected replicas.');

const REFUSAL_CODES: Readonly<Record<MoveRefusal['refused'], ErrorCode>> = {
  'unknown-volume': 'invalid_request',
  cordoned: 'conflict',
  'no-replica': 'not_found',
  'internal-topic': 'internal_topic',
  storage: 'storage',
};

const moveItem = (move: LogDirMove) => ({ ...move, error: move.error ?? null });

export function volumeRoutes(server: HttpServer, { hub }: AdminTarget): void {
  server.get('/api/v1/volumes', {
    config: { role: 'viewer' },
    schema: {
      operationId: 'listVolumes',
      summary: 'List the volumes of each node, with their space and the moves to them.',
      tags: ['hub'],
      response: { 200: volumePage, ...errorResponses },
    },
    handler: async ({ principal }) => {
      const { access, cluster, logDirs } = hub;
      requireAccess(access, principal, 'describe', 'cluster', cluster.clusterId);
      const allMoves = logDirs.moves();
      const items = logDirs.list().map(async (dir): Promise<Volume> => {
        const { name, path, problem = null, partitions, logBytes, reserveBytes } = dir;
        const { totalBytes = null, usableBytes = null } = (await logDirs.space(name)) ?? {};
        const moves = allMoves.filter(({ to }) => to === name);
        const visible = moves.filter(({ topic }) => access.allows(principal, 'describe', 'topic', topic));
        return {
          nodeId: cluster.nodeId,
          name,
          path,
          state: problem !== null ? 'offline' : dir.isBelowReserve ? 'below-reserve' : 'online',
          problem,
          default: dir.isDefault,
          cordoned: dir.isCordoned,
          partitions,
          logBytes,
          totalBytes,
          usableBytes,
          reserveBytes,
          incomingMoves: moves.length,
          moves: visible.slice(0, LISTED_MOVES_MAX).map(moveItem),
        };
      });
      return { items: await Promise.all(items), next: null };
    },
  });

  server.get('/api/v1/topics/:topic/volumes', {
    config: { role: 'viewer', errorCodes: ['not_found'] },
    schema: {
      operationId: 'getTopicVolumes',
      summary: "Get the volume of each of a topic's replicas, and the progress of its move.",
      tags: ['topics'],
      params: topicParams,
      response: { 200: replicaPage, ...errorResponses },
    },
    handler: ({ principal, params }) => {
      const { access, cluster, logDirs, topics } = hub;
      requireAccess(access, principal, 'describe', 'topic', params.topic);
      const { name, partitions } = requireTopic(topics, params.topic);
      const moves = new Map(
        logDirs.moves().flatMap((move) => (move.topic === name ? [[move.partition, moveItem(move)]] : [])),
      );
      const items = partitions.flatMap((handle) => {
        const [{ partition }, volume] = [handle, logDirs.nameOf(handle)];
        return volume === undefined
          ? []
          : { nodeId: cluster.nodeId, partition, volume, move: moves.get(partition) ?? null };
      });
      return { items, next: null };
    },
  });

  server.post('/api/v1/topics/:topic/volumes', {
    config: { role: 'admin', errorCodes: ['not_found', 'conflict', 'internal_topic', 'storage'] },
    schema: {
      operationId: 'moveToVolume',
      summary: "Start to move a topic's replicas to another volume of their nodes.",
      tags: ['topics'],
      params: topicParams,
      body: moveRequest,
      response: { 200: outcomePage, ...errorResponses },
    },
    handler: async ({ principal, params, body }) => {
      const { access, cluster, logDirs, topics } = hub;
      const { nodeId } = cluster;
      requireAccess(access, principal, 'alter', 'cluster', cluster.clusterId);
      const topic = requireTopic(topics, params.topic);
      const selected = body.partitions
        ? [...new Set(body.partitions)].map((index) => requirePartition(topic, index))
        : topic.partitions;
      const held =
        (body.nodeId ?? nodeId) === nodeId
          ? selected.filter((handle) => logDirs.nameOf(handle) !== undefined)
          : [];
      const refusals: (MoveRefusal | undefined)[] = [];
      for (const handle of held) refusals.push(await logDirs.move(handle, body.volume));
      // In a cluster, the other nodes may still accept theirs.
      const [first] = refusals;
      if (cluster.multiNode === undefined && first !== undefined && !refusals.includes(undefined))
        throw new AdminError(REFUSAL_CODES[first.refused], first.message, { field: 'volume' });
      const items = held.map(({ partition }, index) => ({
        nodeId,
        partition,
        error: refusals[index]?.message ?? null,
      }));
      return { items, next: null };
    },
  });
}
