// Passes the requests of Confluent's schema registry API to the registry, which has its own routes and error bodies.
import type { FastifyReply, FastifyRequest } from 'fastify';
import { decodeBody } from '../http/body-text.ts';
import { AdminError, errorBody } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { JSON_VALUE_BYTES, requireJsonWithinLimits } from '../http/json-limits.ts';
import { memoryOf } from '../http/request-memory.ts';
import type { AdminTarget } from '../http/target.ts';

/** The first path segments of the API. */
const ROOTS = ['subjects', 'schemas', 'config', 'mode', 'compatibility', 'contexts'];
/** Parts of the API that the registry lacks. Clients fall back when they get its 404. */
const UNSUPPORTED_ROOTS = ['associations', 'exporters', 'dek-registry', 'v1'];
const MEDIA_TYPE = 'application/vnd.schemaregistry.v1+json';
const BODY_TYPES = [
  MEDIA_TYPE,
  'application/vnd.schemaregistry+json',
  'application/json',
  'application/octet-stream',
];
/** Fits the largest schema with whitespace and escapes. */
const BODY_BYTES_MAX = 4 * 1024 * 1024;

export function schemaRegistryRoutes(server: HttpServer, { hub }: AdminTarget): void {
  async function handler(request: FastifyRequest, reply: FastifyReply): Promise<FastifyReply> {
    const [, path = '', query] = /^\/([^?]*?)\/?(?:\?(.*))?$/s.exec(request.url) ?? [];
    const { status, body, retryAfterSeconds } = await memoryOf(request).during(() =>
      hub.schemas.serve({
        principal: request.principal,
        method: request.method === 'HEAD' ? 'GET' : request.method,
        path: path.split('/').map(decodeURIComponent),
        query: new URLSearchParams(query),
        body: parseBody(request),
        isAbandoned: () => request.socket.destroyed,
      }),
    );
    if (retryAfterSeconds !== undefined) reply.header('retry-after', retryAfterSeconds);
    return reply
      .code(status)
      .type(MEDIA_TYPE)
      .send(Buffer.isBuffer(body) ? body : Buffer.from(JSON.stringify(body)));
  }

  server.register(async (scope) => {
    scope.removeAllContentTypeParsers();
    scope.addContentTypeParser(BODY_TYPES, { parseAs: 'buffer' }, (_request, body, done) => done(null, body));
    for (const url of ROOTS.flatMap((root) => [`/${root}`, `/${root}/*`]))
      scope.route({
        method: ['GET', 'POST', 'PUT', 'DELETE'],
        url,
        bodyLimit: BODY_BYTES_MAX,
        config: { role: 'user', isSelfAudited: true },
        handler,
      });
  });
}

/** Converts an error of the HTTP server to the registry's form, if the path is the registry's. */
export function registryErrorBody(url: string, error: AdminError): object | undefined {
  const root = url.split(/[/?]/, 2)[1] ?? '';
  return ROOTS.includes(root) || UNSUPPORTED_ROOTS.includes(root) ? registryFields(error) : undefined;
}

/** For a request that matches no route, whose client may expect either API's form. */
export function errorBodyForBothApis(error: AdminError): object {
  return { ...errorBody(error), ...registryFields(error) };
}

function registryFields({ status, message }: AdminError): object {
  return { error_code: status === 401 || status === 403 ? status * 100 + 1 : status, message };
}

/** Clients also send a content type with an empty body. */
function parseBody(request: FastifyRequest): unknown {
  const { body } = request;
  if (!Buffer.isBuffer(body) || body.length === 0) return undefined;
  const text = decodeBody(body);
  const values = requireJsonWithinLimits(text, 'body');
  memoryOf(request).hold('body', 3 * body.length + values * JSON_VALUE_BYTES);
  try {
    return JSON.parse(text);
  } catch {
    throw new AdminError('invalid_request', 'the body is not valid JSON', { field: 'body' });
  }
}
