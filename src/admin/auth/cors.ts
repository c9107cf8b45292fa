// Admits the web apps of a listener's `origins` (CORS). Browsers attach cookies, client certificates and cached
// passwords by themselves, so such a request must carry a bearer token.
import type { FastifyReply, FastifyRequest } from 'fastify';
import type { ListenerConfig } from '../../config/broker-config.ts';
import { AdminError } from '../http/errors.ts';
import { isRead, isSameOrigin } from './browser.ts';

const PREFLIGHT_HEADERS = {
  'access-control-allow-methods': '*',
  // Never X-Forwarded-Host or X-Forwarded-For, with which a page could pose as the dashboard or as another address.
  'access-control-allow-headers':
    'authorization, content-type, last-event-id, traceparent, tracestate, baggage',
  'access-control-max-age': '7200',
};

/** Adds the CORS headers and returns true if the request is from a listed origin other than the dashboard's own. */
export function grantOrigin(
  request: FastifyRequest,
  reply: FastifyReply,
  { origins }: ListenerConfig,
): boolean {
  const { origin } = request.headers;
  if (origins === undefined || origin === undefined || isSameOrigin(request)) return false;
  if (!origins.includes(origin) && !origins.includes('*')) return false;
  reply.headers({
    'access-control-allow-origin': origin,
    'access-control-expose-headers': '*',
    vary: 'origin',
  });
  return true;
}

export function isPreflight({ method, headers }: FastifyRequest): boolean {
  return method === 'OPTIONS' && headers['access-control-request-method'] !== undefined;
}

/** Succeeds for every path, so that the page can read the error of the actual request. */
export function answerPreflight(reply: FastifyReply): FastifyReply {
  return reply.code(204).headers(PREFLIGHT_HEADERS).send();
}

/**
 * Checks a request from a listed origin. Its Authorization header then takes precedence over any cookie or certificate.
 * @throws AdminError
 */
export function checkListedOrigin(request: FastifyRequest, { auth = [] }: ListenerConfig): void {
  const { role = 'user' } = request.routeOptions.config;
  // The only writes that are open to anyone start and end cookie sessions.
  if (role !== 'user' && !(role === 'anyone' && isRead(request)))
    throw new AdminError('forbidden', 'this route is not available to pages of other origins', {
      hint: 'routes that require a role or manage cookies must be called from a server',
    });
  if (auth.length === 0 || !/^bearer /i.test(request.headers.authorization ?? ''))
    throw new AdminError('unauthorized', 'a request from another origin requires a bearer token', {
      hint: 'send "Authorization: Bearer TOKEN" to a listener whose `auth` has "jwt" or "plain"',
    });
}
