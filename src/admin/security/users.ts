// Routes that manage users and their API tokens.

import * as z from 'zod';
import type { Hub, Principal, TokenView, UserView } from '../../../protocols/port/index.ts';
import { confirmedQuery, requireConfirmed } from '../http/confirmed.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageQuery, pageSchema, paginate } from '../http/paging.ts';
import {
  booleanQuery,
  count,
  errorResponses,
  milliseconds,
  roleSchema,
  sourceSchema,
} from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { CHANGE_ERRORS, requireSuccess } from './errors.ts';
import { type RuleItem, ruleItem, ruleSchema } from './rules.ts';

const name = z.string().min(1).max(1024);
const userParams = z.strictObject({ name });

const tokenSchema = z
  .strictObject({
    id: z.string(),
    label: z.string(),
    createdAtMs: milliseconds,
    expiresAtMs: milliseconds.nullable(),
  })
  .meta({ id: 'Token', description: 'An API token, without its secret.' });

const newTokenSchema = z
  .strictObject({ label: z.string().max(256).optional(), expiresAtMs: milliseconds.max(8.64e15).nullish() })
  .meta({ id: 'NewToken', description: 'A token to create. By default it never expires.' });

const createdTokenSchema = z
  .strictObject({ ...tokenSchema.shape, token: z.string() })
  .meta({ id: 'CreatedToken', description: 'The new token. Its secret cannot be retrieved again.' });

const userSchema = z
  .strictObject({
    name: z.string(),
    role: roleSchema.nullable(),
    source: sourceSchema,
    hasPassword: z.boolean(),
    isDevice: z
      .literal(true)
      .exactOptional()
      .meta({ description: 'An added device keeps its rules when it is deleted.' }),
    scram: z.array(z.strictObject({ mechanism: z.string(), iterations: count })),
    tokens: z.array(tokenSchema),
  })
  .meta({ id: 'User', description: 'A user. Secrets and hashes are never returned.' });

const changeSchema = z
  .strictObject({
    role: roleSchema.nullable().exactOptional().meta({ description: 'Null removes the role.' }),
    password: z.string().min(1).exactOptional(),
    passwordHash: z.string().exactOptional().meta({ description: "In Polylog's or Mosquitto's format." }),
  })
  .meta({ id: 'UserChange', description: 'Absent fields keep their value.' });

const newUserSchema = z
  .strictObject({
    name,
    ...changeSchema.shape,
    retry: z.boolean().exactOptional().meta({
      description: 'With true, a user that already has this `password` and role counts as created.',
    }),
  })
  .meta({ id: 'NewUser', description: 'A user to create.' });

const deletionSchema = z
  .strictObject({ deletedRules: z.array(ruleSchema), keptRules: z.array(ruleSchema) })
  .meta({
    id: 'UserDeletion',
    description: 'The rules that named the user. A new user of its name gets the kept ones.',
  });

const userPage = pageSchema(userSchema, 'UserPage', 'A page of users, by name.');
const tokenPage = pageSchema(tokenSchema, 'TokenPage', "All of a user's tokens.");
const readConfig = { role: 'admin', errorCodes: ['not_found'] } as const;
const changeConfig = { role: 'admin', errorCodes: ['not_found', ...CHANGE_ERRORS] } as const;

export type UserItem = z.output<typeof userSchema>;
export type UserDeletion = z.output<typeof deletionSchema>;
export type TokenItem = z.output<typeof tokenSchema>;
export type CreatedToken = z.output<typeof createdTokenSchema>;

export function userRoutes(server: HttpServer, { hub }: AdminTarget): void {
  const userItem = (user: UserView): UserItem => ({
    ...user,
    role: user.role ?? null,
    scram: [...user.scram],
    tokens: user.tokens.map(tokenItem),
    ...(hub.users.devices.added.has(user.name) && { isDevice: true }),
  });
  const requireUser = (userName: string): UserItem => {
    const user = hub.users.get(userName);
    if (user !== undefined) return userItem(user);
    throw new AdminError('not_found', `user "${userName}" does not exist`, { field: 'name' });
  };

  server.get('/api/v1/users', {
    config: { role: 'admin' },
    schema: {
      operationId: 'listUsers',
      summary: 'List users.',
      tags: ['users'],
      querystring: pageQuery,
      response: { 200: userPage, ...errorResponses },
    },
    handler: ({ query }) => {
      const sortedUsers = hub.users.list().toSorted((a, b) => (a.name < b.name ? -1 : 1));
      const { items, next } = paginate(sortedUsers, (user) => user.name, query);
      return { items: items.map(userItem), next };
    },
  });

  server.post('/api/v1/users', {
    config: { role: 'admin', errorCodes: ['exists', ...CHANGE_ERRORS] },
    schema: {
      operationId: 'createUser',
      summary: 'Create a user.',
      tags: ['users'],
      body: newUserSchema,
      response: { 201: userSchema, ...errorResponses },
    },
    handler: async ({ principal, body: { name: userName, retry, ...change } }, reply) => {
      const result = await hub.users.put(principal, userName, change, 'create');
      const isRepeat =
        retry === true &&
        'error' in result &&
        result.error === 'exists' &&
        change.password !== undefined &&
        requireUser(userName).role === (change.role ?? null) &&
        (await hub.users.matchesPassword(principal, userName, change.password));
      return reply.code(201).send(isRepeat ? requireUser(userName) : userItem(requireSuccess(result)));
    },
  });

  server.get('/api/v1/users/:name', {
    config: readConfig,
    schema: {
      operationId: 'getUser',
      summary: 'Get a user.',
      tags: ['users'],
      params: userParams,
      response: { 200: userSchema, ...errorResponses },
    },
    handler: ({ params }) => requireUser(params.name),
  });

  server.patch('/api/v1/users/:name', {
    config: changeConfig,
    schema: {
      operationId: 'alterUser',
      summary: "Change a user's role or password.",
      tags: ['users'],
      params: userParams,
      body: changeSchema,
      response: { 200: userSchema, ...errorResponses },
    },
    handler: async ({ principal, params, body }) =>
      userItem(requireSuccess(await hub.users.put(principal, params.name, body, 'update'))),
  });

  server.get('/api/v1/users/:name/deletion-preview', {
    config: readConfig,
    schema: {
      operationId: 'previewUserDeletion',
      summary: 'List the rules that deleting a user would delete and keep.',
      tags: ['users'],
      params: userParams,
      response: { 200: deletionSchema, ...errorResponses },
    },
    handler: ({ params }) => divideRules(hub, requireUser(params.name).name),
  });

  server.delete('/api/v1/users/:name', {
    config: { role: 'admin', errorCodes: [...changeConfig.errorCodes, 'precondition_failed'] },
    schema: {
      operationId: 'deleteUser',
      summary: 'Delete a user, its tokens and its run-time allow rules, except those with `reserves`.',
      tags: ['users'],
      params: userParams,
      querystring: confirmedQuery('tokens and deleted rules').extend({
        external: booleanQuery(
          'With true, ends the connections, sessions and wills of a user of the login service, a JWT or a certificate.',
        ),
        rules: booleanQuery('With true, the response lists the deleted and the kept rules.'),
      }),
      response: {
        200: deletionSchema,
        204: z.null().meta({ description: 'The user was deleted.' }),
        ...errorResponses,
      },
    },
    handler: async ({ principal, params: { name }, query }, reply) => {
      const { external, rules } = query;
      await requireConfirmed(
        query,
        () => requireUser(name).tokens.length + divideRules(hub, name).deletedRules.length,
      );
      const deletedRules = external ? [] : await deleteAllowRules(hub, principal, name);
      requireSuccess(
        await (external ? hub.users.removeExternal(principal, name) : hub.users.remove(principal, name)),
      );
      return rules ? { deletedRules, keptRules: rulesOf(hub, name) } : reply.code(204).send(null);
    },
  });

  server.get('/api/v1/users/:name/tokens', {
    config: readConfig,
    schema: {
      operationId: 'listTokens',
      summary: "List a user's API tokens.",
      tags: ['users'],
      params: userParams,
      response: { 200: tokenPage, ...errorResponses },
    },
    handler: ({ params }) => ({ items: requireUser(params.name).tokens, next: null }),
  });

  server.post('/api/v1/users/:name/tokens', {
    config: changeConfig,
    schema: {
      operationId: 'createToken',
      summary: "Create an API token with the user's permissions.",
      tags: ['users'],
      params: userParams,
      body: newTokenSchema,
      response: { 201: createdTokenSchema, ...errorResponses },
    },
    handler: async ({ principal, params, body }, reply) => {
      const options = { label: body.label ?? '', expiresAtMs: body.expiresAtMs ?? undefined };
      const createdToken = requireSuccess(await hub.users.createToken(principal, params.name, options));
      return reply.code(201).send({ ...tokenItem(createdToken), token: createdToken.token });
    },
  });

  server.delete('/api/v1/users/:name/tokens/:id', {
    config: changeConfig,
    schema: {
      operationId: 'deleteToken',
      summary: 'Revoke an API token.',
      tags: ['users'],
      params: z.strictObject({ name, id: z.string().max(256) }),
      response: { 204: z.null().meta({ description: 'The token was revoked.' }), ...errorResponses },
    },
    handler: async ({ principal, params }, reply) => {
      requireSuccess(await hub.users.removeToken(principal, params.name, params.id));
      return reply.code(204).send(null);
    },
  });
}

/** A later user of this name must not inherit allow rules. A device keeps them, because its removal can be undone. */
function divideRules(hub: Hub, name: string): UserDeletion {
  const keepsAll = hub.users.get(name)?.source !== 'runtime' || hub.users.devices.added.has(name);
  const { deletedRules = [], keptRules = [] } = Object.groupBy(rulesOf(hub, name), (rule) =>
    keepsAll || rule.source !== 'runtime' || rule.effect !== 'allow' || rule.reserves
      ? 'keptRules'
      : 'deletedRules',
  );
  return { deletedRules, keptRules };
}

/** The rules go before their user, so that an interrupted request can be repeated. */
async function deleteAllowRules(hub: Hub, actor: Principal, name: string): Promise<RuleItem[]> {
  const { deletedRules } = divideRules(hub, name);
  const ids = deletedRules.map(({ id }) => id);
  if (ids.length > 0) requireSuccess(await hub.rules.remove(actor, ids));
  return deletedRules;
}

function rulesOf({ rules }: Hub, name: string): RuleItem[] {
  return rules.list().flatMap((rule) => (rule.user === name ? ruleItem(rule) : []));
}

function tokenItem({ id, label, createdAtMs, expiresAtMs }: TokenView): TokenItem {
  return { id, label, createdAtMs, expiresAtMs: expiresAtMs ?? null };
}
