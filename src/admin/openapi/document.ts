// Generates the OpenAPI document from the route schemas, using a second server that never listens. It is loaded on
// demand because the swagger plugin would take a fifth of startup time.
import swagger from '@fastify/swagger';
import fastify from 'fastify';
import {
  jsonSchemaTransform,
  jsonSchemaTransformObject,
  type ZodTypeProvider,
} from 'fastify-type-provider-zod';
import type { RouteRole } from '../http/access.ts';
import { compileWithZod, type HttpServer } from '../http/http-server.ts';
import { REGISTRY_TAG, registryPaths } from './registry-paths.ts';
import { type DocumentedRoute, describeResponses, type JsonSchema } from './responses.ts';

export interface OpenApiDocument {
  readonly openapi: string;
  readonly servers?: readonly { readonly url: string; readonly description: string }[];
  readonly paths: JsonSchema;
  readonly 'x-roles'?: Readonly<Record<string, string>>;
  readonly components: { readonly schemas: Readonly<Record<string, JsonSchema>> };
}

const DESCRIPTION = `Administers and monitors a running hub.

Responses are JSON unless stated otherwise. Offsets and byte counts are exact up to 2^53 − 1. Timestamps are milliseconds
since the epoch. To paginate, pass a page's \`next\` value as \`cursor\` until it is null.

With security enabled, log in with each request. Send a user's name and password (\`curl --user NAME URL\`), a client
certificate, or an API token or JWT as \`Authorization: Bearer TOKEN\`. \`POST /api/v1/auth/login\` exchanges a password or
token for a cookie. Writes with that cookie must send the returned \`csrfToken\` as \`X-CSRF-Token\`.

With security enabled, an operation also requires at least the role in its \`x-role\`, and the access rules apply.
\`x-roles\` describes the roles.

Errors use the \`Error\` schema. Unknown parameters are rejected. Any operation may also return 405 (\`method_not_allowed\`),
408 (\`request_timeout\`), 413 (\`payload_too_large\`), 414 (\`uri_too_long\`) or 431 (\`headers_too_large\`).`;

/** Each role includes those before it. */
const ROLES: Readonly<Record<RouteRole, string>> = {
  anyone: 'Needs no login.',
  user: 'Any user, also one without a role. The access rules decide what the user may read and write.',
  viewer: 'May describe everything, and read all topics.',
  operator: 'May also write, and manage topics, groups, queues, sinks and MQTT sessions.',
  admin:
    'May also manage users, device logins, access rules, quotas, backups, the configuration and the cluster.',
};

const TAGS = [
  { name: 'health', description: 'Liveness and readiness checks.' },
  { name: 'metrics', description: 'Prometheus metrics.' },
  { name: 'hub', description: 'Node and listener information.' },
  { name: 'config', description: 'Configuration and log levels.' },
  { name: 'topics', description: 'Topics, partitions and offsets.' },
  { name: 'records', description: 'Reading, tailing and producing records.' },
  { name: 'groups', description: 'Consumer groups and their offsets.' },
  { name: 'queues', description: 'Work queues: Kafka share groups and MQTT `$queue/` subscriptions.' },
  { name: 'transactions', description: 'Transactional IDs and open transactions.' },
  { name: 'mqtt', description: 'MQTT clients, sessions, subscriptions, retained messages; publishing.' },
  { name: 'mappings', description: 'Mapping between MQTT and Kafka topics.' },
  { name: 'delayed', description: 'Messages that wait for their due time.' },
  { name: 'sinks', description: 'Sinks that copy topics to other systems.' },
  { name: REGISTRY_TAG, description: 'Schema registry, compatible with Confluent clients.' },
  { name: 'auth', description: 'Cookie logins.' },
  { name: 'users', description: 'Users and API tokens.' },
  { name: 'quotas', description: 'Rate limits per user and client ID.' },
  { name: 'access', description: 'Access rules.' },
];

export async function openApiDocument(
  version: string,
  addRoutes: (server: HttpServer) => void,
): Promise<OpenApiDocument> {
  const server = fastify(compileWithZod).withTypeProvider<ZodTypeProvider>();
  await server.register(swagger, {
    openapi: {
      openapi: '3.1.0',
      info: {
        title: 'Polylog admin API',
        version,
        description: DESCRIPTION,
        license: { name: 'Apache-2.0', identifier: 'Apache-2.0' },
      },
      tags: TAGS,
      components: {
        securitySchemes: {
          basic: { type: 'http', scheme: 'basic' },
          bearer: { type: 'http', scheme: 'bearer', description: 'An API token or JWT.' },
        },
      },
      security: [{ basic: [] }, { bearer: [] }],
    },
    transform: (input) => {
      const { schema, url } = jsonSchemaTransform(input);
      const { response } = schema as { readonly response?: Readonly<Record<string, JsonSchema>> };
      if (response === undefined) return { schema, url };
      // fastify's route type is less specific than DocumentedRoute.
      const route = input.route as DocumentedRoute;
      const role = route.config?.role;
      const access = { 'x-role': role, ...(role === 'anyone' ? { security: [] } : {}) };
      return {
        schema: { ...schema, ...access, response: describeResponses(response, route) },
        url,
      };
    },
    transformObject: jsonSchemaTransformObject,
  });
  await server.register(async (routes: HttpServer) => addRoutes(routes));
  await server.ready();
  // The plugin's return type covers all OpenAPI versions.
  const document = server.swagger() as unknown as OpenApiDocument;
  await server.close();
  const servers = [{ url: '/', description: 'The hub that serves this document.' }];
  const described = withUsedSchemas(document);
  return { ...described, paths: { ...described.paths, ...registryPaths() }, servers, 'x-roles': ROLES };
}

const SCHEMA_REFERENCE = /"#\/components\/schemas\/(\w+)"/g;

/** Removes unreferenced schemas, and drops the `Input` suffix of schemas used only in requests. */
function withUsedSchemas(document: OpenApiDocument): OpenApiDocument {
  const { schemas } = document.components;
  const usedNames = new Set<string>();
  const visit = (text: string): void => {
    for (const [, name = ''] of text.matchAll(SCHEMA_REFERENCE)) {
      if (usedNames.has(name)) continue;
      usedNames.add(name);
      visit(JSON.stringify(schemas[name]));
    }
  };
  visit(JSON.stringify(document.paths));
  const publicName = (name: string): string => {
    const baseName = name.replace(/Input$/, '');
    return usedNames.has(baseName) ? name : baseName;
  };
  const usedSchemas = [...usedNames].sort().map((name) => [publicName(name), schemas[name]]);
  const documentJson = JSON.stringify({
    ...document,
    components: { ...document.components, schemas: Object.fromEntries(usedSchemas) },
  }).replace(SCHEMA_REFERENCE, (_match, name: string) => `"#/components/schemas/${publicName(name)}"`);
  return JSON.parse(documentJson) as OpenApiDocument;
}
