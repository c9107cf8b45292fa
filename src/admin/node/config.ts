// Routes that show, check and reload the configuration.

import * as z from 'zod';
import type { ValueInEffect } from '../../config/configuration.ts';
import { toReloadOutcome } from '../../config/reload-outcome.ts';
import { formatSource } from '../../config/sources.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { type ProcessControls, requireConfiguration } from '../http/process-controls.ts';
import { count, errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';

const CONFIG_BYTES_MAX = 4 * 1024 * 1024;
/** Matches the security-related configuration keys, which only admins may see. */
const ADMIN_ONLY_KEY = /^(?:user|access|quota|security)\b/;
const TOML = 'application/toml';

const valueSchema = z
  .union([z.string(), z.number(), z.boolean(), z.array(z.string())])
  .meta({ description: 'The value as written, including any unit.' });

const keySchema = z
  .strictObject({
    key: z.string().meta({ description: 'Dotted key, such as `listener.kafka.bind`.' }),
    value: valueSchema.nullable().meta({ description: 'Null for a secret.' }),
    source: z.string().meta({ description: '`file:line`, the name of a variable or flag, or `default`.' }),
    restart: z.boolean().meta({ description: 'Whether a change requires a restart.' }),
    pending: valueSchema
      .nullable()
      .optional()
      .meta({ description: 'The value that applies after a restart.' }),
  })
  .meta({
    id: 'ConfigurationValue',
    description: 'A configuration value and its source.',
    examples: [
      {
        key: 'listener.kafka.bind',
        value: '127.0.0.1:9092',
        source: 'polylog.toml:12',
        restart: true,
      },
    ],
  });

const configSchema = z
  .strictObject({ file: z.string(), values: z.array(keySchema) })
  .meta({ id: 'Configuration', description: 'The effective configuration.' });

const problemSchema = z
  .strictObject({
    source: z.string(),
    line: count.nullable(),
    key: z.string().meta({ description: 'Empty for the file as a whole.' }),
    message: z.string(),
    hint: z.string().optional(),
  })
  .meta({ id: 'ConfigurationProblem', description: 'A configuration error.' });

const keys = z.array(z.string());

const outcomeSchema = z
  .strictObject({
    ok: z.boolean().meta({ description: 'If false, only the keys in `applied` changed.' }),
    problems: z.array(problemSchema),
    applied: keys.meta({ description: 'Keys that take effect immediately.' }),
    needsRestart: keys.meta({ description: 'Keys that take effect after a restart.' }),
    unchanged: keys,
    warning: z
      .string()
      .optional()
      .meta({ description: "Set if the file's cluster-wide settings are outdated, and were left out." }),
  })
  .meta({ id: 'ReloadOutcome', description: 'The result of a reload or check.' });

export type ConfigValues = z.output<typeof configSchema>;

declare module 'fastify' {
  interface FastifyContextConfig {
    /** The body is the text of a configuration file. */
    acceptsToml?: boolean;
  }
}

export function configRoutes(server: HttpServer, { hub }: AdminTarget, controls: ProcessControls): void {
  server.addContentTypeParser(TOML, { parseAs: 'string' }, (request, body, done) => {
    if (request.routeOptions.config.acceptsToml === true) done(null, body);
    else done(new AdminError('unsupported_media_type', 'the body must be JSON'));
  });

  server.get('/api/v1/config', {
    config: { role: 'viewer', errorCodes: ['not_found'] },
    schema: {
      operationId: 'getConfig',
      summary: 'Get the effective configuration with sources. Secrets are redacted.',
      tags: ['config'],
      response: { 200: configSchema, ...errorResponses },
    },
    handler: ({ principal }) => {
      requireAccess(hub.access, principal, 'describe-configs', 'cluster', hub.cluster.clusterId);
      const configuration = requireConfiguration(controls);
      const showsAllKeys = !hub.access.enforced || hub.users.get(principal.name)?.role === 'admin';
      const values = configuration.values().filter(({ key }) => showsAllKeys || !ADMIN_ONLY_KEY.test(key));
      return { file: configuration.file, values: values.map(valueItem) };
    },
  });

  server.post('/api/v1/config::check', {
    config: { role: 'admin', acceptsToml: true, errorCodes: ['not_found'] },
    bodyLimit: CONFIG_BYTES_MAX,
    schema: {
      operationId: 'checkConfig',
      summary: 'Validate a configuration file and report what a reload would change.',
      description:
        "The running hub's overrides also apply to the submitted file. Environment variables that the hub's current file does not reference count as unset.",
      tags: ['config'],
      consumes: [TOML],
      body: z.string(),
      response: { 200: outcomeSchema, ...errorResponses },
    },
    handler: (request) => toReloadOutcome(requireConfiguration(controls).check(request.body)),
  });

  server.post('/api/v1/config::reload', {
    config: { role: 'admin', errorCodes: ['not_found', 'conflict'] },
    schema: {
      operationId: 'reloadConfig',
      summary: 'Reload the configuration file. On failure, `applied` lists any changes already made.',
      tags: ['config'],
      querystring: z.object({
        force: z.enum(['true', 'false']).optional().meta({
          description: "Stores the file's cluster-wide settings even if the cluster has newer ones.",
        }),
      }),
      response: { 200: outcomeSchema, ...errorResponses },
    },
    handler: async ({ query }) => {
      const configuration = requireConfiguration(controls);
      if (configuration.isFile)
        return toReloadOutcome(await configuration.reload({ force: query.force === 'true' }));
      throw new AdminError('conflict', 'an embedded hub has no configuration file to reload');
    },
  });
}

function valueItem({
  key,
  value,
  source,
  restart,
  ...optionalFields
}: ValueInEffect): z.output<typeof keySchema> {
  const pending = 'pending' in optionalFields ? { pending: toJsonValue(optionalFields.pending) } : {};
  return { key, value: toJsonValue(value), source: formatSource(source), restart, ...pending };
}

/** Returns null for a redacted secret. */
function toJsonValue(value: unknown): z.output<typeof valueSchema> | null {
  if (typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean') return value;
  return Array.isArray(value) ? value.map(String) : null;
}
