// The route that reports each node's scrubbing and its damaged segments.
import * as z from 'zod';
import { requireAccess } from '../http/access.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageSchema } from '../http/paging.ts';
import { count, errorResponses, milliseconds } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';

const LISTED_MAX = 100;

const nodeScrubSchema = z
  .strictObject({
    nodeId: z.int(),
    state: z.enum(['off', 'idle', 'running']),
    progress: z
      .number()
      .nullable()
      .meta({ description: 'The share of the current pass that is done, from 0 to 1.' }),
    completedAtMs: milliseconds.nullable().meta({ description: 'The end of the last complete pass.' }),
    damagedSegments: count,
    damaged: z
      .array(
        z.strictObject({
          topic: z.string(),
          partition: count,
          file: z.string(),
          offset: count,
          endOffset: count,
        }),
      )
      .meta({
        description: `Up to ${LISTED_MAX} segments of topics that the caller may describe. The damage lies from \`offset\` up to, but excluding, \`endOffset\`.`,
      }),
  })
  .meta({ id: 'NodeScrub', description: "The background verification of one node's logs." });

export type NodeScrub = z.output<typeof nodeScrubSchema>;

const scrubPage = pageSchema(nodeScrubSchema, 'NodeScrubPage', 'All nodes.');

export function scrubRoutes(server: HttpServer, target: AdminTarget): void {
  const { hub } = target;

  server.get('/api/v1/scrub', {
    config: { role: 'viewer' },
    schema: {
      operationId: 'getScrub',
      summary: 'Get the progress of scrubbing and the damaged segments of each node.',
      tags: ['hub'],
      response: { 200: scrubPage, ...errorResponses },
    },
    handler: ({ principal }) => {
      requireAccess(hub.access, principal, 'describe', 'cluster', hub.cluster.clusterId);
      const { state, progress = null, completedAtMs = null, damaged } = target.scrubStatus();
      const visible = damaged.filter(({ topic }) => hub.access.allows(principal, 'describe', 'topic', topic));
      const { nodeId } = hub.cluster;
      const segments = { damagedSegments: damaged.length, damaged: visible.slice(0, LISTED_MAX) };
      return { items: [{ nodeId, state, progress, completedAtMs, ...segments }], next: null };
    },
  });
}
