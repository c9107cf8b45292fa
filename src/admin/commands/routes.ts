// The routes that send a command to devices, and report its outcomes.

import type { FastifyReply, FastifyRequest } from 'fastify';
import type { HttpAuthenticator } from '../auth/authenticator.ts';
import { admitRequest } from '../auth/guard.ts';
import { confirmedQuery } from '../http/confirmed.ts';
import type { HttpServer } from '../http/http-server.ts';
import { admitRead } from '../http/read-quota.ts';
import type { RequestLimits } from '../http/request-limits.ts';
import { memoryOf } from '../http/request-memory.ts';
import { errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { admitUpload, MESSAGE_BODY_BYTES_MAX } from '../mqtt/publish.ts';
import { CommandRequest } from './command-request.ts';
import type { CommandWriter } from './command-writer.ts';
import {
  type CommandStatus,
  commandParams,
  commandQuery,
  newCommandSchema,
  statusSchema,
} from './schemas.ts';

interface Parts {
  readonly target: AdminTarget;
  readonly limits: RequestLimits;
  readonly commands: CommandWriter;
}

export function commandRoutes(server: HttpServer, parts: Parts, auth: HttpAuthenticator): void {
  const { target, limits, commands } = parts;
  const { hub } = target;

  async function serve(
    request: FastifyRequest,
    reply: FastifyReply,
    run: (work: CommandRequest) => Promise<CommandStatus>,
  ): Promise<CommandStatus> {
    const work = new CommandRequest(target, limits, request.principal);
    reply.raw.once('close', () => work.cancel());
    const status = await run(work).finally(() => work.release());
    // The caller's credentials may have been revoked during the wait.
    await admitRequest(hub, auth, request, 'user');
    return status;
  }

  server.post('/api/v1/commands', {
    config: {
      role: 'user',
      errorCodes: [
        'not_found',
        'conflict',
        'limit_reached',
        'precondition_failed',
        'schema_mismatch',
        'too_many_requests',
        'quota_exceeded',
        'storage',
        'not_ready',
      ],
    },
    bodyLimit: MESSAGE_BODY_BYTES_MAX,
    onRequest: async (request) => admitUpload(hub, request),
    schema: {
      operationId: 'sendCommand',
      summary: 'Send a command to a device, a group or all devices, and wait for the receipts.',
      tags: ['mqtt'],
      querystring: confirmedQuery('recipients'),
      body: newCommandSchema,
      response: { 200: statusSchema, ...errorResponses },
    },
    handler: (request, reply) =>
      serve(request, reply, async (work) => {
        const memory = memoryOf(request);
        const { isDuplicate, ...sent } = await memory
          .during(() => work.send(commands, request.body, request.query))
          .catch((error) => {
            server.counters.commands.failed++;
            throw error;
          });
        server.counters.commands[isDuplicate ? 'duplicate' : 'stored']++;
        // A waiting caller holds no payload.
        memory.hold('body', 0);
        return { ...(await work.status(sent, request.body)), duplicate: isDuplicate };
      }),
  });

  server.get('/api/v1/commands/:id', {
    config: {
      role: 'user',
      errorCodes: [
        'not_found',
        'limit_reached',
        'too_many_requests',
        'quota_exceeded',
        'storage',
        'not_ready',
      ],
    },
    schema: {
      operationId: 'getCommand',
      summary: 'Get the outcomes of a command, and the devices that lack it.',
      tags: ['mqtt'],
      params: commandParams,
      querystring: commandQuery,
      response: { 200: statusSchema, ...errorResponses },
    },
    handler: (request, reply) =>
      serve(request, reply, async (work) => {
        const { principal, params, query } = request;
        const quota = admitRead(hub, principal);
        const status = await work.status(await work.find(params.id, query), query);
        if (!quota.isUnlimited) quota.charge(JSON.stringify(status).length);
        return status;
      }),
  });
}
