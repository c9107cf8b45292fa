// Authenticates a request and checks the role that its route requires, before the body is read.
import type { FastifyRequest } from 'fastify';
import type { Hub } from '../../../protocols/port/index.ts';
import { hasRole, type RouteRole } from '../http/access.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpAuthenticator } from './authenticator.ts';
import { checkCsrfToken, isBrowser } from './browser.ts';

/** Authenticates the request and checks that the caller has `role`. Safe to call again. @throws AdminError */
export async function admitRequest(
  hub: Hub,
  auth: HttpAuthenticator,
  request: FastifyRequest,
  role: RouteRole,
): Promise<void> {
  if (role === 'anyone' || !auth.isEnforced) return;
  const caller = await auth.identify(request);
  // Routes release their concurrency slots on `close`. If the client has disconnected, they would miss that event.
  if (request.socket.destroyed) throw new AdminError('request_timeout', 'the client has disconnected');
  if (caller !== undefined) {
    if (caller.session !== undefined) checkCsrfToken(request, caller.session);
    request.caller = caller;
    // Rules apply to the address of this request, which may differ from that of the login.
    const { name, subject } = caller.login.principal;
    request.principal = { ...request.principal, name, ...(subject && { subject }) };
  } else if (!auth.admitsAnonymous || request.caller !== undefined) {
    throw authenticationRequired();
  }

  const { principal, method, routeOptions } = request;
  if (hasRole(hub.users.get(principal.name)?.role, role)) return;
  if (caller === undefined && auth.mechanisms.length > 0) throw authenticationRequired();
  hub.access.denied(
    principal,
    method === 'GET' ? 'describe' : 'alter',
    'cluster',
    `${method} ${routeOptions.url}`,
  );
  throw new AdminError(
    'forbidden',
    `${principal.name} is not authorized: this operation requires the ${role} role`,
  );
}

/** Whether the credentials of a long-running request are still valid. */
export function isStillAdmitted(auth: HttpAuthenticator, { caller }: FastifyRequest): boolean {
  return !auth.isStale && (caller?.login.isValid() ?? auth.admitsAnonymous);
}

/** The WWW-Authenticate values of a 401. Browsers are not offered Basic, which would open their password dialog. */
export function challenges(auth: HttpAuthenticator, request: FastifyRequest): string[] {
  const offersBasic = auth.mechanisms.includes('plain') && !isBrowser(request);
  return [...(offersBasic ? ['Basic realm="polylog", charset="UTF-8"'] : []), 'Bearer realm="polylog"'];
}

function authenticationRequired(): AdminError {
  return new AdminError('unauthorized', 'authentication is required');
}
