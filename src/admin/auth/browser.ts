// Protection against cross-site request forgery (CSRF).
import { isIP } from 'node:net';
import type { FastifyRequest } from 'fastify';
import type { ListenerConfig } from '../../config/broker-config.ts';
import { AdminError } from '../http/errors.ts';
import { hostName } from '../http/host-allowlist.ts';
import { digest, type Session } from './sessions.ts';

/** Names that cannot be registered in the public DNS. */
const PRIVATE_NAME = /^[^.]+$|\.(?:localhost|local|lan|internal|test|home\.arpa)$/;

export function isRead({ method }: FastifyRequest): boolean {
  return method === 'GET' || method === 'HEAD';
}

/** Also checks User-Agent, because browsers send Sec-Fetch-Site only to HTTPS and loopback origins. */
export function isBrowser({ headers }: FastifyRequest): boolean {
  return headers['sec-fetch-site'] !== undefined || /Gecko/.test(headers['user-agent'] ?? '');
}

/** Pages of other origins may link to the API, but may neither write nor trigger other reads. */
export function checkSameOrigin(request: FastifyRequest): void {
  const { 'sec-fetch-site': site, 'sec-fetch-mode': mode } = request.headers;
  const isAllowed = isRead(request)
    ? (site !== 'cross-site' && site !== 'same-site') || mode === 'navigate'
    : isSameOrigin(request);
  if (isAllowed) return;
  throw new AdminError('forbidden', 'cross-origin requests are not allowed', {
    hint: "list a web app in the listener's `origins`; a reverse proxy must preserve the Host header or set X-Forwarded-Host",
  });
}

export function isSameOrigin(request: FastifyRequest): boolean {
  const site = request.headers['sec-fetch-site'];
  return site === 'same-origin' || (site === undefined && originMatchesHost(request));
}

/** A page cannot forge X-Forwarded-Host, because no CORS preflight allows that header. */
function originMatchesHost({ headers }: FastifyRequest): boolean {
  if (headers.origin === undefined) return true;
  const originHost = /^https?:\/\/(.+)$/.exec(headers.origin)?.[1];
  const forwardedHost = headers['x-forwarded-host']?.toString().split(',')[0];
  return originHost !== undefined && [headers.host, forwardedHost].includes(originHost);
}

/**
 * Guards against DNS rebinding, which makes a hostile page same-origin with a listener that accepts any Host. Such a
 * page has no credentials, uses plain HTTP and has a public DNS name, so a write with all three traits is rejected
 * unless the listener sets `hosts`.
 */
export function checkAnonymousWrite(request: FastifyRequest, listener: ListenerConfig): void {
  const { origin, host = '' } = request.headers;
  if (isRead(request) || !origin?.startsWith('http:') || listener.hosts !== undefined) return;
  const name = hostName(host);
  if (isIP(name) !== 0 || PRIVATE_NAME.test(name) || name === listener.host.toLowerCase()) return;
  throw new AdminError('forbidden', `anonymous browser writes to "${name.slice(0, 200)}" are not allowed`, {
    hint: `add the name to \`hosts\` of [[listener]] "${listener.name}"`,
  });
}

export function checkCsrfToken(request: FastifyRequest, { csrfToken }: Session): void {
  if (isRead(request) || digest(String(request.headers['x-csrf-token'])) === digest(csrfToken)) return;
  throw new AdminError('forbidden', 'the X-CSRF-Token header is missing or incorrect', {
    hint: 'send the csrfToken from GET /api/v1/auth/session',
  });
}
