// Routes that manage and test access rules.

import { isIP } from 'node:net';
import * as z from 'zod';
import { qualify, qualifyingCustomer } from '../../../protocols/access/customers.ts';
import { createRuleCheck } from '../../../protocols/access/new-rules.ts';
import type { AccessDecision, AccessRuleView, Hub, Principal } from '../../../protocols/port/index.ts';
import { RULE_OPERATIONS, reservesName } from '../../config/definitions/access-rule.ts';
import { isReservedTopicName } from '../../config/definitions/topic-names.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageQuery, pageSchema, paginate } from '../http/paging.ts';
import { errorResponses, sourceSchema } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { CHANGE_ERRORS, requireSuccess } from './errors.ts';
import { watchFirstUse } from './first-customer.ts';

const RULES_PER_REQUEST_MAX = 1000;
const BODY_BYTES_MAX = 4 * 1024 * 1024;

const operation = z.enum(RULE_OPERATIONS).exclude(['all']);
const kind = z.enum(['topic', 'group', 'cluster', 'transactional-id', 'mqtt', 'client-id']);

const newRuleSchema = z
  .strictObject({
    user: z.string().meta({ description: 'A user name, or `*` for every user.' }),
    from: z.string().exactOptional().meta({ description: 'Client address or CIDR range. Default: any.' }),
    effect: z.enum(['allow', 'deny']),
    operations: z.array(z.enum(RULE_OPERATIONS)).min(1),
    kind,
    name: z.string().meta({ description: 'A resource name, `*` for all, or an MQTT filter.' }),
    prefixed: z.boolean().default(false).meta({ description: 'Whether `name` is a prefix.' }),
    overridable: z.boolean().exactOptional().meta({
      description:
        "Lets an `mqtt` allow rule that names the user override this `mqtt` deny rule for `*`, like Mosquitto's `pattern deny`.",
    }),
  })
  .meta({
    id: 'NewAccessRule',
    description: 'A rule to add.',
    examples: [{ user: '*', effect: 'allow', operations: ['write'], kind: 'mqtt', name: 'plant/{user}/#' }],
  });

export const ruleSchema = z
  .strictObject({
    id: z.string(),
    source: sourceSchema,
    ...newRuleSchema.shape,
    reserves: z.literal(true).exactOptional().meta({
      description: 'The rule closes a client ID or a share name to other users, so it outlasts its user.',
    }),
  })
  .meta({ id: 'AccessRule', description: 'An access rule.' });

const newRulesSchema = z
  .strictObject({
    rules: z.array(newRuleSchema).min(1).max(RULES_PER_REQUEST_MAX),
    force: z
      .boolean()
      .optional()
      .meta({ description: 'Accepts `*` in an MQTT filter, as a literal character.' }),
  })
  .meta({ id: 'NewAccessRules', description: 'Rules to add.' });

const testSchema = z
  .strictObject({
    user: z.string().min(1),
    operation,
    kind,
    name: z.string().meta({ description: 'A resource name or MQTT topic.' }),
    from: z
      .string()
      .refine((address) => isIP(address) !== 0, 'must be an IP address')
      .optional()
      .meta({ description: "The client's address. Default: the caller's." }),
    clientId: z.string().exactOptional().meta({ description: 'The value of `{client_id}`.' }),
  })
  .meta({ id: 'AccessTest', description: 'An operation to test against the access rules.' });

const decisionSchema = z
  .strictObject({ allowed: z.boolean(), reason: z.string(), rule: ruleSchema.nullable() })
  .meta({ id: 'AccessDecision', description: 'The decision and the rule that made it, if any.' });

const rulePage = pageSchema(ruleSchema, 'AccessRulePage', 'Access rules.');

const addedRulesSchema = z
  .strictObject({
    ...rulePage.shape,
    warnings: z
      .array(z.string())
      .optional()
      .meta({ description: 'Likely mistakes, such as an unknown user.' }),
  })
  .meta({ id: 'AddedAccessRules', description: 'The added rules.' });

export type AddedRules = z.output<typeof addedRulesSchema>;
export type RuleItem = z.output<typeof ruleSchema>;
export type DecisionItem = z.output<typeof decisionSchema>;

export function ruleRoutes(server: HttpServer, { hub }: AdminTarget): void {
  server.get('/api/v1/access/rules', {
    config: { role: 'admin' },
    schema: {
      operationId: 'listAccessRules',
      summary: 'List access rules by user and resource.',
      tags: ['access'],
      querystring: pageQuery.extend({
        user: z.string().optional().meta({ description: 'Only the rules that name this user.' }),
      }),
      response: { 200: rulePage, ...errorResponses },
    },
    handler: ({ query }) => {
      const sortedRules = hub.rules
        .list()
        .filter(({ user }) => query.user === undefined || user === query.user)
        .map((rule) => ({ rule, key: `${rule.user} ${rule.kind} ${rule.name} ${rule.id}` }))
        .sort((a, b) => (a.key < b.key ? -1 : 1));
      const { items, next } = paginate(sortedRules, ({ key }) => key, query);
      return { items: items.map(({ rule }) => ruleItem(rule)), next };
    },
  });

  server.post('/api/v1/access/rules', {
    config: { role: 'admin', errorCodes: CHANGE_ERRORS },
    bodyLimit: BODY_BYTES_MAX,
    schema: {
      operationId: 'addAccessRules',
      summary: 'Add access rules. Adding an existing rule has no effect.',
      tags: ['access'],
      body: newRulesSchema,
      response: { 201: addedRulesSchema, ...errorResponses },
    },
    handler: async ({ principal, body }, reply) => {
      const mistakes = body.rules.map(createRuleCheck(hub, body.force));
      for (const [index, ofRule] of mistakes.entries()) {
        const refused = ofRule.find(({ isRefused }) => isRefused);
        if (refused === undefined) continue;
        const hint =
          refused.field === 'name' ? 'if the topic really contains "*", force the rule' : undefined;
        throw new AdminError('invalid_request', refused.message, {
          field: `rules.${index}.${refused.field}`,
          hint,
        });
      }
      const firstUseWarning = watchFirstUse(hub);
      const items = requireSuccess(await hub.rules.add(principal, body.rules)).map(ruleItem);
      const warnings = [...new Set(mistakes.flat().map(({ message }) => message))].concat(
        firstUseWarning() ?? [],
      );
      return reply.code(201).send({ items, next: null, ...(warnings.length > 0 && { warnings }) });
    },
  });

  server.delete('/api/v1/access/rules/:id', {
    config: { role: 'admin', errorCodes: ['not_found', ...CHANGE_ERRORS] },
    schema: {
      operationId: 'deleteAccessRule',
      summary: 'Delete an access rule.',
      tags: ['access'],
      params: z.strictObject({ id: z.string().max(256) }),
      response: { 204: z.null().meta({ description: 'The rule was deleted.' }), ...errorResponses },
    },
    handler: async ({ principal, params }, reply) => {
      requireSuccess(await hub.rules.remove(principal, [params.id]));
      return reply.code(204).send(null);
    },
  });

  server.post('/api/v1/access/test', {
    config: { role: 'admin' },
    schema: {
      operationId: 'testAccess',
      summary: 'Explain whether a user may perform an operation.',
      tags: ['access'],
      body: testSchema,
      response: { 200: decisionSchema, ...errorResponses },
    },
    handler: ({ principal, body }) => {
      const user = {
        name: body.user,
        listener: principal.listener,
        remoteAddress: body.from ?? principal.remoteAddress,
      };
      const customer = qualifyingCustomer(hub, user);
      const clientId = customer && body.clientId ? qualify(customer, body.clientId) : body.clientId;
      const subject = clientId === undefined ? user : { ...user, clientId };
      const decision = hub.rules.explain(subject, body.operation, body.kind, body.name);
      const writesTopic = decision.allowed && body.kind === 'topic' && body.operation === 'write';
      const { allowed, reason, rule } = writesTopic
        ? withCreation(hub, subject, body.name, decision)
        : decision;
      return { allowed, reason, rule: rule === undefined ? null : ruleItem(rule) };
    },
  });
}

/** A Kafka or HTTP producer's first write also creates the topic. */
function withCreation(hub: Hub, subject: Principal, topic: string, write: AccessDecision): AccessDecision {
  if (
    hub.topics.get(topic) !== undefined ||
    hub.topics.illegalName(topic) !== undefined ||
    isReservedTopicName(topic)
  )
    return write;
  const missing = `Topic "${topic}" does not exist`;
  if (!hub.settings.autoCreate) return { ...write, reason: `${write.reason} ${missing}; create it first.` };
  const creation = hub.rules.explain(subject, 'create', 'topic', topic);
  const onCluster = hub.rules.explain(subject, 'create', 'cluster', hub.cluster.clusterId);
  if (creation.allowed || onCluster.rule?.effect === 'allow') return write;
  return {
    ...creation,
    reason: `${missing}, and the user has the write right but not the create right. Create the topic, or allow create on it. Only an MQTT publish needs no such rule.`,
  };
}

export function ruleItem({ addedAtMs: _addedAtMs, ...rule }: AccessRuleView): RuleItem {
  return { ...rule, operations: [...rule.operations], ...(reservesName(rule) && { reserves: true }) };
}
