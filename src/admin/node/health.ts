// /health/live is for probes: the admin listener opens last, so any response means that the hub accepts clients.
// /health/ready is for monitoring: it also fails on low disk space or a corrupt partition.
import type { FastifyRequest } from 'fastify';
import * as z from 'zod';
import type { HttpAuthenticator } from '../auth/authenticator.ts';
import { hasRole } from '../http/access.ts';
import type { HttpServer } from '../http/http-server.ts';
import { errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';

const liveSchema = z
  .strictObject({ live: z.literal(true) })
  .meta({ id: 'Liveness', description: 'The hub is running.' });
const readySchema = z
  .strictObject({ ready: z.literal(true) })
  .meta({ id: 'Readiness', description: 'The hub is fully available.' });

export type Liveness = z.output<typeof liveSchema>;
export type Readiness = z.output<typeof readySchema>;
const notReadySchema = z
  .strictObject({
    ready: z.literal(false),
    failing: z.array(z.string()).min(1).meta({ description: 'Reasons why the hub is not ready.' }),
    error: z.strictObject({ code: z.literal('not_ready'), message: z.string() }),
  })
  .meta({
    id: 'Unreadiness',
    description: 'The hub is starting, stopping or degraded.',
    examples: [{ ready: false, failing: ['starting'], error: { code: 'not_ready', message: 'starting' } }],
  });

export function healthRoutes(server: HttpServer, target: AdminTarget, auth: HttpAuthenticator): void {
  /** The reasons for not being ready contain topic names and file paths, so they require the viewer role. */
  async function maySeeReasons(request: FastifyRequest): Promise<boolean> {
    if (!auth.isEnforced) return true;
    // Invalid credentials must not change the status of a health check.
    const caller = await auth.identify(request).catch(() => undefined);
    return hasRole(caller && target.hub.users.get(caller.login.principal.name)?.role, 'viewer');
  }

  server.get('/health/live', {
    config: { role: 'anyone' },
    schema: {
      operationId: 'getLiveness',
      summary: 'Check that the hub is running.',
      tags: ['health'],
      response: { 200: liveSchema, ...errorResponses },
    },
    handler: () => ({ live: true as const }),
  });

  server.get('/health/ready', {
    config: { role: 'anyone' },
    schema: {
      operationId: 'getReadiness',
      summary: 'Check that all listeners and partitions are available.',
      tags: ['health'],
      response: { 200: readySchema, 503: notReadySchema, ...errorResponses },
    },
    handler: async (request, reply) => {
      const reasons = target.ready();
      if (reasons.length === 0) return { ready: true as const };
      const failing = (await maySeeReasons(request))
        ? [...reasons]
        : ['the hub is not ready; the reasons require the viewer role'];
      const error = { code: 'not_ready' as const, message: failing.join('; ') };
      reply.code(503);
      return { ready: false as const, failing, error };
    },
  });
}
