// The routes that report each node's clock and confirm one that is in doubt.

import * as z from 'zod';
import type { Clock } from '../../../protocols/port/index.ts';
import { clockStatus } from '../../../storage/base/wall-time.ts';
import { formatWait } from '../format-wait.ts';
import { requireAccess } from '../http/access.ts';
import { confirmedQuery, requireConfirmed } from '../http/confirmed.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageSchema } from '../http/paging.ts';
import { errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';

const nodeClockSchema = z
  .strictObject({
    nodeId: z.int(),
    state: z.enum(['trusted', 'behind', 'ahead', 'skewed']),
    timeMs: z.number().meta({ description: 'The time with which the node stamps records.' }),
    systemTimeMs: z.number(),
    unconfirmedMs: z
      .number()
      .meta({ description: 'Skipped time that does not count for deletion until the clock is accepted.' }),
    acceptsInMs: z.number().nullable().meta({
      description:
        'Time until the node trusts the system clock by itself. Null if it is trusted, or never will.',
    }),
    problem: z.string().nullable(),
  })
  .meta({ id: 'NodeClock', description: "One node's clock." });

export type NodeClock = z.output<typeof nodeClockSchema>;

const clockPage = pageSchema(nodeClockSchema, 'NodeClockPage', 'All nodes.');

const acceptRequest = z
  .strictObject({ nodeId: z.int().min(0).optional().meta({ description: 'Default: all nodes.' }) })
  .meta({ id: 'ClockAcceptance', description: 'The nodes whose system clock is right.', examples: [{}] });

export function clockRoutes(server: HttpServer, { hub }: AdminTarget): void {
  const { access, cluster, clock } = hub;
  const page = () => {
    const { acceptsInMs = null, ...status } = clockStatus(clock);
    const problem = clockProblem(clock) ?? null;
    const unconfirmedMs = clock.guard?.skippedMs ?? 0;
    return {
      items: [{ nodeId: cluster.nodeId, ...status, unconfirmedMs, acceptsInMs, problem }],
      next: null,
    };
  };

  server.get('/api/v1/clock', {
    config: { role: 'viewer' },
    schema: {
      operationId: 'getClock',
      summary: 'Get the time of each node, and whether it trusts its system clock.',
      tags: ['hub'],
      response: { 200: clockPage, ...errorResponses },
    },
    handler: ({ principal }) => {
      requireAccess(access, principal, 'describe', 'cluster', cluster.clusterId);
      return page();
    },
  });

  server.post('/api/v1/clock::accept', {
    config: { role: 'admin', errorCodes: ['precondition_failed'] },
    schema: {
      operationId: 'acceptClock',
      summary: 'Confirm that the system clock is right. Data that has expired by it is then deleted.',
      tags: ['hub'],
      querystring: confirmedQuery('milliseconds of skipped time'),
      body: acceptRequest,
      response: { 200: clockPage, ...errorResponses },
    },
    handler: async ({ principal, body, query }) => {
      requireAccess(access, principal, 'alter', 'cluster', cluster.clusterId);
      if ((body.nodeId ?? cluster.nodeId) !== cluster.nodeId) return page();
      await requireConfirmed(query, () => clock.guard?.skippedMs ?? 0);
      clock.guard?.accept();
      return page();
    },
  });
}

/** Describes a clock that is not trusted, and what to do about it. */
export function clockProblem(clock: Clock): string | undefined {
  const { state, timeMs, systemTimeMs, unconfirmedMs, acceptsInMs } = clockStatus(clock);
  if (state === 'trusted') return undefined;
  const shows = `the system clock shows ${formatTime(systemTimeMs)}`;
  if (state === 'skewed') {
    return timeMs === systemTimeMs
      ? `${shows}, and another node disagrees; set the clock that is wrong`
      : `${shows}, but this node uses the other nodes' time, ${formatTime(timeMs)}; set its clock`;
  }
  const wait = acceptsInMs === undefined ? '' : ` or wait ${formatWait(acceptsInMs)}`;
  const remedy = `Set the clock; if it is right, run \`polylog clock accept\`${wait}`;
  if (state === 'ahead')
    return `${shows}, but the last trusted time is ${formatTime(timeMs - unconfirmedMs)}; data that has expired since is not deleted. Set the clock; if it is right, run \`polylog clock accept\`. Otherwise this warning ends in ${formatWait(acceptsInMs ?? 0)}, and the skipped time does not count`;
  return acceptsInMs === undefined
    ? `${shows}, so it has not been set; expiry counts only the time that the hub runs. Set the clock`
    : `${shows}, but the hub has already reached ${formatTime(timeMs)}; expiry counts only the time that the hub runs. ${remedy}`;
}

function formatTime(timeMs: number): string {
  return new Date(timeMs).toISOString().replace(/\.\d+Z$/, 'Z');
}
