// Route authorization. Every route declares a role and every request is checked, although the only policy so far allows
// all.
import type { Access, Operation, Principal, ResourceKind } from '../../../protocols/port/index.ts';
import { AdminError, type ErrorCode } from './errors.ts';

/** `anyone` is for health checks, `viewer` for reads and `operator` for changes. */
export type Role = 'anyone' | 'viewer' | 'operator';

declare module 'fastify' {
  interface FastifyContextConfig {
    role?: Role;
    /** Route-specific error codes, for the OpenAPI document. */
    errorCodes?: readonly ErrorCode[];
    /** Passes the body to the handler as a Buffer. */
    rawBody?: boolean;
  }
  interface FastifyRequest {
    principal: Principal;
  }
}

/** @throws AdminError `forbidden` when the principal does not have the role. */
export type Authorize = (principal: Principal, role: Role) => void;

/** Loopback callers get no extra trust: other local users and web pages also connect from loopback. */
export function anonymous(listener: string, remoteAddress: string): Principal {
  return { name: 'ANONYMOUS', listener, remoteAddress };
}

export const allowAll: Authorize = () => {};

/** Applies the access rules shared by all protocols. @throws AdminError `forbidden` */
export function requireAccess(
  access: Access,
  principal: Principal,
  operation: Operation,
  kind: ResourceKind,
  name: string,
): void {
  if (!access.allows(principal, operation, kind, name)) {
    throw new AdminError('forbidden', `${principal.name} is not authorized to ${operation} ${kind} ${name}`);
  }
}
