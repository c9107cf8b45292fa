// Routes for cookie logins.
import { randomUUID } from 'node:crypto';
import * as z from 'zod';
import type { HttpServer } from '../http/http-server.ts';
import { errorResponses, milliseconds, roleSchema } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import type { Caller, HttpAuthenticator } from './authenticator.ts';
import { checkCsrfToken } from './browser.ts';
import { bearerCredentials, CREDENTIAL_LENGTH_MAX, type Credentials } from './credentials.ts';

const loginSchema = z
  .union(
    [z.strictObject({ user: z.string(), password: z.string() }), z.strictObject({ token: z.string() })],
    'must have user and password, or token',
  )
  .meta({ id: 'Login', description: 'A user name and password, or an API token or JWT.' });

const sessionSchema = z
  .strictObject({
    security: z.boolean().meta({ description: 'If false, every request is allowed.' }),
    mechanisms: z.array(z.string()).meta({ description: "The listener's login mechanisms." }),
    anonymous: z.boolean().meta({ description: 'Whether requests without credentials are admitted.' }),
    user: z.string().nullable().meta({ description: 'Null without credentials.' }),
    role: roleSchema.nullable(),
    csrfToken: z
      .string()
      .nullable()
      .meta({ description: 'Send as X-CSRF-Token with each write of a cookie session.' }),
    expiresAtMs: milliseconds.nullable(),
    instanceId: z
      .string()
      .meta({ description: 'Changes with each restart, which ends all cookie sessions.' }),
  })
  .meta({ id: 'Session', description: "The caller's identity." });
export type SessionInfo = z.output<typeof sessionSchema>;

export function authRoutes(server: HttpServer, { hub }: AdminTarget, auth: HttpAuthenticator): void {
  const instanceId = randomUUID();
  const describe = (caller: Caller | undefined): SessionInfo => ({
    security: auth.isEnforced,
    mechanisms: [...auth.mechanisms],
    anonymous: auth.admitsAnonymous,
    user: caller?.login.principal.name ?? null,
    role: (caller && hub.users.get(caller.login.principal.name)?.role) ?? null,
    csrfToken: caller?.session?.csrfToken ?? null,
    expiresAtMs: caller?.login.expiresAtMs === undefined ? null : Math.floor(caller.login.expiresAtMs),
    instanceId,
  });
  const config = { role: 'anyone', errorCodes: ['unauthorized', 'forbidden', 'too_many_requests'] } as const;

  server.get('/api/v1/auth/session', {
    config,
    schema: {
      operationId: 'getSession',
      summary: "Get the caller's user, role and CSRF token, and whether security is enabled.",
      tags: ['auth'],
      response: { 200: sessionSchema, ...errorResponses },
    },
    handler: async (request) => {
      const caller = await auth.identify(request);
      caller?.login.onAccepted?.();
      return describe(caller);
    },
  });

  server.post('/api/v1/auth/login', {
    config,
    bodyLimit: CREDENTIAL_LENGTH_MAX,
    schema: {
      operationId: 'logIn',
      summary: 'Start a cookie session.',
      tags: ['auth'],
      body: loginSchema,
      response: { 200: sessionSchema, ...errorResponses },
    },
    handler: async (request, reply) => {
      const { body } = request;
      const credentials: Credentials =
        'token' in body
          ? bearerCredentials(body.token)
          : { kind: 'password', user: body.user, password: Buffer.from(body.password) };
      const { session, cookie } = await auth.logIn(request, credentials);
      reply.header('set-cookie', cookie);
      return describe({ login: session, session });
    },
  });

  server.post('/api/v1/auth/logout', {
    config,
    bodyLimit: CREDENTIAL_LENGTH_MAX,
    schema: {
      operationId: 'logOut',
      summary: 'End the cookie session.',
      tags: ['auth'],
      response: { 204: z.null().meta({ description: 'The session has ended.' }), ...errorResponses },
    },
    handler: async (request, reply) => {
      const session = (await auth.identify(request))?.session;
      if (session !== undefined) checkCsrfToken(request, session);
      return reply.header('set-cookie', auth.logOut(request)).code(204).send(null);
    },
  });
}
