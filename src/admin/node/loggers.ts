// Routes that read and change log levels at run time.

import * as z from 'zod';
import { LEVEL_NAMES, LEVELS, type LevelView } from '../../logging/levels.ts';
import { requireAccess } from '../http/access.ts';
import type { HttpServer } from '../http/http-server.ts';
import { type ProcessControls, requireLogLevels } from '../http/process-controls.ts';
import { errorResponses, milliseconds } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';

const OVERRIDE_SECONDS_MAX = 7 * 86_400;

const loggerSchema = z
  .strictObject({
    name: z.enum(LEVEL_NAMES),
    level: z.enum(LEVELS),
    source: z.enum(['config', 'runtime', 'root']).meta({
      description: '`root` means that the level is inherited.',
    }),
    untilMs: milliseconds.nullable().meta({ description: 'Expiry time of a temporary level.' }),
  })
  .meta({
    id: 'Logger',
    description: 'A logger and its level.',
    examples: [{ name: 'mqtt', level: 'debug', source: 'runtime', untilMs: 1764000000000 }],
  });

const loggerPage = z
  .strictObject({ items: z.array(loggerSchema), next: z.null() })
  .meta({ id: 'LoggerPage', description: 'All loggers.' });

const params = z.strictObject({ name: z.enum(LEVEL_NAMES) });

const changeSchema = z
  .strictObject({
    level: z.enum(LEVELS).nullable().meta({ description: 'Null removes the override.' }),
    forSeconds: z
      .int()
      .min(1)
      .max(OVERRIDE_SECONDS_MAX)
      .optional()
      .meta({ description: 'Duration of the override. Default: until restart.' }),
  })
  .meta({
    id: 'LoggerChange',
    description: 'A log level override.',
    examples: [{ level: 'debug', forSeconds: 600 }],
  });

export function loggerRoutes(server: HttpServer, { hub }: AdminTarget, controls: ProcessControls): void {
  server.get('/api/v1/loggers', {
    config: { role: 'viewer', errorCodes: ['not_found'] },
    schema: {
      operationId: 'listLoggers',
      summary: 'List the root logger and the component loggers.',
      tags: ['config'],
      response: {
        200: loggerPage,
        ...errorResponses,
      },
    },
    handler: () => {
      const levels = requireLogLevels(controls);
      return { items: LEVEL_NAMES.map((name) => toLoggerItem(levels.view(name))), next: null };
    },
  });

  server.get('/api/v1/loggers/:name', {
    config: { role: 'viewer', errorCodes: ['not_found'] },
    schema: {
      operationId: 'getLogger',
      summary: "Get a logger's level.",
      tags: ['config'],
      params,
      response: { 200: loggerSchema, ...errorResponses },
    },
    handler: (request) => toLoggerItem(requireLogLevels(controls).view(request.params.name)),
  });

  server.put('/api/v1/loggers/:name', {
    config: { role: 'operator', errorCodes: ['not_found'] },
    schema: {
      operationId: 'setLogger',
      summary: "Override a logger's level, optionally for a limited time.",
      tags: ['config'],
      params,
      body: changeSchema,
      response: { 200: loggerSchema, ...errorResponses },
    },
    handler: (request) => {
      requireAccess(hub.access, request.principal, 'alter-configs', 'cluster', hub.cluster.clusterId);
      const { level, forSeconds } = request.body;
      const durationMs = forSeconds === undefined ? undefined : forSeconds * 1_000;
      return toLoggerItem(
        requireLogLevels(controls).set(request.params.name, level ?? undefined, durationMs),
      );
    },
  });
}

function toLoggerItem({ name, level, source, untilMs }: LevelView): z.output<typeof loggerSchema> {
  return { name, level, source, untilMs: untilMs ?? null };
}
