// Route authorization: every route declares a role, and its handler applies the access rules.
import type { Access, Operation, Principal, ResourceKind, Role } from '../../../protocols/port/index.ts';
import { AdminError, type ErrorCode } from './errors.ts';

/**
 * The roles that a route can require, least privileged first. `anyone` needs no login. `user` also admits callers
 * without a role, so the handler must apply the access rules.
 */
const ROUTE_ROLES = ['anyone', 'user', 'viewer', 'operator', 'admin'] as const;

export type RouteRole = (typeof ROUTE_ROLES)[number];

declare module 'fastify' {
  interface FastifyContextConfig {
    role?: RouteRole;
    /** Whether the configuration currently waives `role`. */
    isOpen?(): boolean;
    /** Route-specific error codes, for the OpenAPI document. */
    errorCodes?: readonly ErrorCode[];
    /** The handler audits its own changes. */
    isSelfAudited?: boolean;
    /** Passes the body to the handler as a Buffer. */
    rawBody?: boolean;
  }
  interface FastifyRequest {
    principal: Principal;
  }
}

export function hasRole(role: Role | undefined, required: RouteRole): boolean {
  return ROUTE_ROLES.indexOf(role ?? 'user') >= ROUTE_ROLES.indexOf(required);
}

/** Applies the access rules shared by all protocols. @throws AdminError `forbidden` */
export function requireAccess(
  access: Access,
  principal: Principal,
  operation: Operation,
  kind: ResourceKind,
  name: string,
): void {
  if (!access.allows(principal, operation, kind, name))
    throw auditDenial(access, principal, operation, kind, name);
}

/** Audits a denied request and returns its error. */
export function auditDenial(
  access: Access,
  principal: Principal,
  operation: Operation,
  kind: ResourceKind | 'mqtt',
  name: string,
): AdminError {
  access.denied(principal, operation, kind, name);
  return new AdminError('forbidden', `${principal.name} is not authorized to ${operation} ${kind} ${name}`);
}
