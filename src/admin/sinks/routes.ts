// Routes that list, test, flush, pause, reset, release and delete sinks.

import * as z from 'zod';
import { allowsFeature } from '../../../protocols/cluster/feature-level.ts';
import type { SinkHold, SinkPosition } from '../../../protocols/port/index.ts';
import { cursorResetBody, cursorResetResult, resetCursors, selectTopics } from '../groups/cursor-reset.ts';
import { partitionKey, RESET_BODY_BYTES_MAX } from '../groups/reset-target.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageQuery, pageSchema, paginate } from '../http/paging.ts';
import { count, errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';

export const sinkParams = z.strictObject({ sink: z.string().max(64) });

const sinkSchema = z
  .strictObject({
    name: z.string(),
    kind: z.enum(['http', 'postgres', 'kafka', 'parquet']),
    url: z.string().meta({ description: 'The target, without credentials, query or HTTP path.' }),
    topics: z.array(z.string()).meta({ description: 'The configured names and prefixes.' }),
    nodeId: z
      .int()
      .nullable()
      .meta({ description: 'The node that runs the sink; null while it is waiting.' }),
    state: z.enum(['waiting', 'starting', 'running', 'retrying', 'paused']).meta({
      description: '`waiting`: no node runs the sink. `retrying`: the last attempt of some partition failed.',
    }),
    sinceMs: count.meta({ description: 'When the sink entered this state.' }),
    error: z.string().nullable().meta({ description: 'Why the sink is waiting or retrying.' }),
    partitions: count,
    lag: count.nullable().meta({
      description: 'Offsets still to be read, including filtered records. Null until the sink has started.',
    }),
    waiting: count.meta({
      description: "The part of `lag` that waits for a Parquet sink's next file, which is not due yet.",
    }),
    files: z
      .strictObject({
        lastAtMs: count
          .nullable()
          .meta({ description: 'When the last file was written. Null if none is known.' }),
        nextAtMs: count.nullable().meta({
          description: 'When the next file is due. Null if no record waits, or the sink is not running.',
        }),
        warning: z
          .string()
          .nullable()
          .meta({ description: 'A fault of the target that does not stop the sink.' }),
      })
      .optional()
      .meta({ description: 'Present once a Parquet sink has started.' }),
    written: count,
    deadLettered: count.meta({
      description:
        'Rejected records that were written to the dead-letter topic, unless a redrive has delivered them.',
    }),
    skipped: count.meta({
      description:
        'Rejected records that were given up without a dead-letter topic, unless a redrive has delivered them. At least `givenUp`.',
    }),
    lost: count.meta({
      description:
        'Offsets that were deleted from the log before the sink had delivered them, including earlier ones until they are dismissed.',
    }),
    looped: count.meta({
      description: 'Records that a Kafka sink omitted because they came from its target.',
    }),
    filtered: count.meta({ description: 'Records that did not match `where`.' }),
    held: count.meta({
      description: 'Rejected records that wait for the target to accept another.',
    }),
    givenUp: count.meta({
      description: 'Skipped records that can be sent again.',
    }),
    undismissed: z.strictObject({ lost: count, deadLetters: count }).meta({
      description: 'Counts that are stored, and listed as a problem, until they are dismissed.',
    }),
    unmatchedTopics: z.array(z.string()).meta({
      description: 'The names and prefixes in `topics` that select no topic.',
    }),
    countsSinceMs: count.meta({ description: 'When the counters started.' }),
    failures: count.meta({ description: 'Failed attempts, which are retried.' }),
    lastError: z.strictObject({ message: z.string(), atMs: count }).nullable(),
    lastRejection: z
      .strictObject({ topic: z.string(), partition: count, offset: count, reason: z.string(), atMs: count })
      .nullable()
      .meta({ description: 'Null if there is none, or if the caller may not read its topic.' }),
  })
  .meta({
    id: 'Sink',
    description: "A sink. The counters are those of its node, since that node's start.",
    examples: [
      {
        name: 'warehouse',
        kind: 'postgres',
        url: 'postgres://db/iot',
        topics: ['plant'],
        nodeId: 1,
        state: 'running',
        sinceMs: 1_790_000_000_000,
        error: null,
        partitions: 4,
        lag: 12,
        waiting: 0,
        written: 51_200,
        deadLettered: 0,
        skipped: 0,
        lost: 0,
        looped: 0,
        filtered: 0,
        held: 0,
        givenUp: 0,
        undismissed: { lost: 0, deadLetters: 0 },
        unmatchedTopics: [],
        countsSinceMs: 1_790_000_000_000,
        failures: 0,
        lastError: null,
        lastRejection: null,
      },
    ],
  });

const sinkPage = pageSchema(sinkSchema, 'SinkPage', 'A page of sinks, by name.');

const triedRecord = z.strictObject({
  topic: z.string(),
  partition: count,
  offset: count,
  rows: z.array(z.record(z.string(), z.string().nullable())).meta({
    description: 'Its first 10 rows, with the first 200 characters of each column that the sink fills.',
  }),
  error: z.string().nullable().meta({ description: 'Why the target rejected it.' }),
});

const testSchema = z
  .strictObject({
    name: z.string(),
    ok: z.boolean(),
    message: z.string(),
    records: z.array(triedRecord).optional().meta({
      description:
        'PostgreSQL and Parquet: the newest records that the caller may read, which were tried but not stored.',
    }),
  })
  .meta({
    id: 'SinkTest',
    description: "The result of checking a sink's target.",
    examples: [{ name: 'hook', ok: false, message: 'The server answered 401 Unauthorized.' }],
  });

const resetBody = cursorResetBody.meta({
  id: 'SinkReset',
  description: "A request to move a sink's cursors.",
  examples: [{ to: 'time:-1h', topics: ['plant'], dryRun: true }],
});

const resetSchema = cursorResetResult.meta({
  id: 'SinkResetResult',
  description: 'The cursors before and after the reset.',
  examples: [
    {
      name: 'warehouse',
      dryRun: true,
      partitions: [{ topic: 'plant', partition: 0, before: 700, after: 650 }],
    },
  ],
});

const holdSchema = z.strictObject({
  topic: z.string(),
  partition: count,
  offset: count,
  endOffset: count.meta({ description: 'The offset after the last held record.' }),
  records: count,
});

const releaseBody = z
  .strictObject({
    ...cursorResetBody.pick({ topics: true, dryRun: true }).shape,
    partitions: z
      .array(holdSchema.partial({ endOffset: true, records: true }))
      .min(1)
      .optional()
      .meta({
        description: 'Releases only these records, for example the result of a dry run.',
      }),
  })
  .meta({
    id: 'SinkRelease',
    description: "A request to give up a sink's held records.",
    examples: [{ topics: ['plant'], dryRun: true }],
  });

const releaseSchema = z
  .strictObject({
    name: z.string(),
    dryRun: z.boolean(),
    partitions: z.array(holdSchema),
  })
  .meta({
    id: 'SinkReleaseResult',
    description: 'The held records of each partition: the first offset and their number.',
    examples: [
      {
        name: 'warehouse',
        dryRun: true,
        partitions: [{ topic: 'plant', partition: 0, offset: 700, endOffset: 702, records: 2 }],
      },
    ],
  });

const flushQuery = z.strictObject({
  wait: z.enum(['again']).optional().meta({
    description: 'Waits for the flush in progress, instead of starting one that includes newer records.',
  }),
});

const flushSchema = z
  .strictObject({
    name: z.string(),
    isStored: z.boolean().meta({
      description: 'False if the flush goes on after ten seconds. Then repeat the request with `wait=again`.',
    }),
    rejected: z.int().meta({ description: 'Records that were skipped or dead-lettered during the flush.' }),
  })
  .meta({
    id: 'SinkFlush',
    description: 'The state of a flush.',
    examples: [{ name: 'lake', isStored: true, rejected: 0 }],
  });

export type SinkFlush = z.output<typeof flushSchema>;
export type SinkItem = z.output<typeof sinkSchema>;
export type SinkTest = z.output<typeof testSchema>;
export type TriedRecord = z.output<typeof triedRecord>;
export type SinkRelease = z.output<typeof releaseSchema>;

const PAUSE_SUMMARIES = {
  pause: 'Stop a sink from sending until it is resumed, even after a restart. Its records wait in the log.',
  resume: 'Let a paused sink continue at its cursors.',
};

const pauseSchema = z.strictObject({ name: z.string(), isPaused: z.boolean() }).meta({
  id: 'SinkPause',
  description: 'Whether the sink is paused.',
  examples: [{ name: 'warehouse', isPaused: true }],
});

export function sinkRoutes(server: HttpServer, target: AdminTarget): void {
  const { hub } = target;

  server.get('/api/v1/sinks', {
    config: { role: 'viewer', errorCodes: [] },
    schema: {
      operationId: 'listSinks',
      summary: 'List the sinks, with their state, lag and last error.',
      tags: ['sinks'],
      querystring: pageQuery,
      response: { 200: sinkPage, ...errorResponses },
    },
    handler: ({ principal, query }) => {
      requireAccess(hub.access, principal, 'describe', 'cluster', hub.cluster.clusterId);
      const items = (target.sinks?.list() ?? []).map(({ lastRejection, files, ...sink }) => ({
        ...sink,
        ...(files && allowsFeature(hub.cluster, 'sink-file-times') && { files }),
        // The target's reason can quote the record.
        lastRejection:
          lastRejection && hub.access.allows(principal, 'read', 'topic', lastRejection.topic)
            ? lastRejection
            : null,
      }));
      return paginate(items, ({ name }) => name, query);
    },
  });

  server.post('/api/v1/sinks/:sink(^.+)::test', {
    config: { role: 'operator', errorCodes: ['not_found'] },
    schema: {
      operationId: 'testSink',
      summary: "Check a sink's target from this node, without changing it.",
      tags: ['sinks'],
      params: sinkParams,
      response: { 200: testSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { sink: name } }) => {
      requireAccess(hub.access, principal, 'describe', 'cluster', hub.cluster.clusterId);
      const result = await target.sinks?.test(name, (topic) =>
        hub.access.allows(principal, 'read', 'topic', topic),
      );
      if (result === undefined) throw unknownSink(name);
      return { name, ...result };
    },
  });

  server.post('/api/v1/sinks/:sink(^.+)::flush', {
    config: { role: 'operator', errorCodes: ['not_found', 'conflict'] },
    schema: {
      operationId: 'flushSink',
      summary: 'Write the records that wait for a sink now, and wait until its target has them.',
      tags: ['sinks'],
      params: sinkParams,
      querystring: flushQuery,
      response: { 200: flushSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { sink: name }, query }) => {
      requireAccess(hub.access, principal, 'alter-configs', 'cluster', hub.cluster.clusterId);
      if (!target.sinks?.list().some((sink) => sink.name === name)) throw unknownSink(name);
      const state = await target.sinks.flush(name, query.wait === 'again');
      if (typeof state === 'string')
        throw new AdminError('conflict', `sink "${name}" cannot flush: ${state}`);
      return { name, ...state };
    },
  });

  for (const [verb, summary] of Object.entries(PAUSE_SUMMARIES))
    server.post(`/api/v1/sinks/:sink(^.+)::${verb}`, {
      config: { role: 'operator', errorCodes: ['not_found', 'conflict', 'not_ready'] },
      schema: {
        operationId: `${verb}Sink`,
        summary,
        tags: ['sinks'],
        params: sinkParams,
        response: { 200: pauseSchema, ...errorResponses },
      },
      handler: async ({ principal, params: { sink: name } }) => {
        requireAccess(hub.access, principal, 'alter-configs', 'cluster', hub.cluster.clusterId);
        if (!target.sinks?.list().some((sink) => sink.name === name)) throw unknownSink(name);
        const isPaused = verb === 'pause';
        const problem = await target.sinks.setPaused(name, isPaused);
        if (problem !== undefined) throw new AdminError('not_ready', problem, { hint: 'retry' });
        return { name, isPaused };
      },
    });

  server.post('/api/v1/sinks/:sink(^.+)::reset', {
    config: { role: 'operator', errorCodes: ['not_found', 'conflict', 'storage', 'not_ready'] },
    bodyLimit: RESET_BODY_BYTES_MAX,
    schema: {
      operationId: 'resetSink',
      summary:
        "Move a sink's cursors, to send records again or to skip them. Out-of-range offsets are clamped.",
      tags: ['sinks'],
      params: sinkParams,
      body: resetBody,
      response: { 200: resetSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { sink: name }, body }) => {
      const result = await resetCursors(hub, principal, body, {
        read: () => selectPositions(target, name, body.topics),
        count: (spans) => target.sinks!.count(name, spans),
        async check(positions) {
          const problem = await target.sinks!.checkReset(name, positions);
          if (problem !== undefined) throw new AdminError('conflict', problem, { field: 'to' });
        },
        async write(positions) {
          const problem = await target.sinks!.reset(name, positions);
          if (problem !== undefined) throw new AdminError('not_ready', problem, { hint: 'retry' });
        },
      });
      return { name, ...result };
    },
  });

  server.post('/api/v1/sinks/:sink(^.+)::release', {
    bodyLimit: RESET_BODY_BYTES_MAX,
    config: { role: 'operator', errorCodes: ['not_found', 'conflict', 'not_ready'] },
    schema: {
      operationId: 'releaseSink',
      summary:
        "Give up a sink's held records. Each is tried once more, and then dead-lettered or remembered.",
      tags: ['sinks'],
      params: sinkParams,
      body: releaseBody,
      response: { 200: releaseSchema, ...errorResponses },
    },
    handler: ({ principal, params: { sink: name }, body: { topics, partitions: named, dryRun = false } }) => {
      requireAccess(hub.access, principal, 'describe', 'cluster', hub.cluster.clusterId);
      for (const topic of topics ?? []) requireAccess(hub.access, principal, 'read', 'topic', topic);
      const selected = new Set(selectPositions(target, name, topics).map(({ partition }) => partition));
      const ends =
        named && new Map(named.map((row) => [partitionKey(row), row.endOffset ?? Number.POSITIVE_INFINITY]));
      const endOf = ({ partition, endOffset }: SinkHold) =>
        ends ? (ends.get(partitionKey(partition)) ?? 0) : endOffset;
      const holds = target
        .sinks!.holds(name)
        .filter((hold) => selected.has(hold.partition) && hold.offset < endOf(hold));
      for (const { partition } of holds)
        requireAccess(hub.access, principal, 'read', 'topic', partition.topic);
      if (!dryRun)
        target.sinks!.release(
          name,
          holds.map((hold) => ({ partition: hold.partition, offset: endOf(hold) })),
        );
      const partitions = holds.map((hold) => {
        const {
          partition: { topic, partition },
          offset,
        } = hold;
        const endOffset = Math.min(endOf(hold), hold.endOffset);
        const records = Math.min(hold.records, endOffset - offset);
        return { topic, partition, offset, records, endOffset };
      });
      return { name, dryRun, partitions };
    },
  });

  server.delete('/api/v1/sinks/:sink/cursors', {
    config: { role: 'operator', errorCodes: ['not_found', 'declared', 'not_ready'] },
    schema: {
      operationId: 'deleteSink',
      summary: 'Delete the cursors of a sink that has been removed from the configuration.',
      tags: ['sinks'],
      params: sinkParams,
      response: { 204: z.null().meta({ description: 'The cursors were deleted.' }), ...errorResponses },
    },
    handler: async ({ principal, params: { sink: name } }, reply) => {
      requireAccess(hub.access, principal, 'alter-configs', 'cluster', hub.cluster.clusterId);
      // A key with a slash is one cursor of another sink.
      const result = name.includes('/') ? 'unknown' : ((await target.sinks?.delete(name)) ?? 'unknown');
      if (result === 'unknown')
        throw new AdminError('not_found', `sink "${name}" has no cursors`, { field: 'sink' });
      if (result === 'declared')
        throw new AdminError('declared', `sink "${name}" is declared in the configuration`, {
          hint: 'remove its [[sink]] table and reload first',
        });
      if (result !== 'deleted') throw new AdminError('not_ready', result.problem, { hint: 'retry' });
      reply.code(204);
      return null;
    },
  });
}

function unknownSink(name: string): AdminError {
  return new AdminError('not_found', `sink "${name}" is not configured`, { field: 'sink' });
}

export function selectPositions(
  { sinks }: AdminTarget,
  name: string,
  topics: readonly string[] | undefined,
): readonly SinkPosition[] {
  const view = sinks?.list().find((sink) => sink.name === name);
  if (view === undefined) throw unknownSink(name);
  const positions = sinks!.positions(name);
  if (positions === undefined)
    throw new AdminError('not_ready', `sink "${name}" has not started`, { hint: view.error ?? 'retry' });
  return selectTopics(`sink "${name}"`, positions, topics);
}
