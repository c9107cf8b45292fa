// Serves Prometheus's query API under /prometheus, so that Grafana needs no plug-in. It has its own error bodies.
import type { FastifyReply, FastifyRequest } from 'fastify';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { JSON_CONTENT_TYPE, type SeriesContext, SeriesRequest } from '../series/request.ts';
import { ExecutionError } from './errors.ts';

const ROOT = '/prometheus/';
/** A Grafana variable lists every selected device in the query. */
const BODY_BYTES_MAX = 512 * 1024;
const ERROR_TYPES: Readonly<Record<number, string>> = {
  404: 'not_found',
  429: 'unavailable',
  500: 'internal',
  503: 'unavailable',
};

export function prometheusRoutes(server: HttpServer, context: SeriesContext): void {
  async function handler(request: FastifyRequest, reply: FastifyReply): Promise<FastifyReply> {
    const call = new SeriesRequest(context, request, reply);
    const { PrometheusCall } = await import('./api.ts');
    const { '*': path } = request.params as { '*': string };
    // The form's parameters come first, and so take precedence.
    const parameters = new URLSearchParams(`${request.body ?? ''}&${request.url.replace(/^[^?]*\??/, '')}`);
    const body = await new PrometheusCall(call, parameters, context.target.hub.clock.now()).answer(path);
    return call.send(JSON_CONTENT_TYPE, body);
  }

  server.register(async (scope) => {
    scope.removeAllContentTypeParsers();
    scope.addContentTypeParser(
      'application/x-www-form-urlencoded',
      { parseAs: 'string' },
      (_request, body, done) => done(null, body),
    );
    // vmalert posts an empty body as JSON, and puts its parameters in the URL.
    scope.addContentTypeParser('*', { parseAs: 'string' }, (_request, body, done) =>
      done(body === '' ? null : new AdminError('unsupported_media_type', 'the body is not a form')),
    );
    // A POST only reads, so there is nothing to audit.
    scope.route({
      method: ['GET', 'POST'],
      url: `${ROOT}api/v1/*`,
      config: { role: 'user', isSelfAudited: true },
      bodyLimit: BODY_BYTES_MAX,
      handler,
    });
  });
}

/** Converts an error to Prometheus's form, if the path is under its root. */
export function prometheusErrorBody(url: string, cause: AdminError): object | undefined {
  if (!url.startsWith(ROOT)) return undefined;
  const { code, status, message, hint } = cause;
  const text = hint === undefined ? message : `${message}; ${hint}`;
  const error =
    code === 'unsupported_media_type' ? 'the body must be application/x-www-form-urlencoded' : text;
  const errorType = cause instanceof ExecutionError ? cause.errorType : (ERROR_TYPES[status] ?? 'bad_data');
  return { status: 'error', errorType, error };
}
