// Interprets the login service's response, which follows EMQX's HTTP authentication. Unknown fields are ignored, except
// in a rule, where they may be restrictions.
import * as z from 'zod';
import { accessSchema, resolveAccess } from '../../config/access.ts';
import { ruleProblem } from '../../config/definitions/access-rule.ts';
import { isReservedTopicName } from '../../config/definitions/topic-names.ts';
import { encodeLoginRules, type LoginRule } from '../rules/login-rules.ts';

const RULES_MAX = 256;
/** In the year 5138. A later time is probably in milliseconds. */
const EXPIRY_SECONDS_MAX = 1e11;

export interface Permit {
  readonly expiresAtMs: number | undefined;
  /** The value for `Principal.loginRules`. */
  readonly loginRules: string;
}

const OPERATIONS_BY_ACTION = { publish: ['write'], subscribe: ['read'], all: ['read', 'write'] } as const;

const aclEntrySchema = z.strictObject({
  permission: z.enum(['allow', 'deny']),
  action: z.enum(['publish', 'subscribe', 'all']),
  topic: z.string(),
  qos: z
    .array(z.int())
    .refine((levels) => [0, 1, 2].every((qos) => levels.includes(qos)), 'rules cannot depend on the QoS')
    .nullish(),
  retain: z.literal('all', 'rules cannot depend on the retain flag').nullish(),
});
type AclEntry = z.output<typeof aclEntrySchema>;

const topicsSchema = z.array(z.string()).default([]);
const topicListsSchema = z.strictObject({ pub: topicsSchema, sub: topicsSchema, all: topicsSchema });

const RESOURCES = { mqtt: true, topic: true, group: true, transactional_id: true } as const;

/** A `cluster` rule is not offered: it would let a client manage local users and their rules. */
const ruleSchema = accessSchema
  .pick({ allow: true, deny: true, ...RESOURCES })
  .refine(({ allow, deny }) => !allow !== !deny, 'must have exactly one of allow and deny')
  .refine(
    (rule) => Object.keys(rule).filter((key) => key in RESOURCES).length === 1,
    `must have exactly one of ${Object.keys(RESOURCES).join(', ')}`,
  );

const resultSchema = z.object({ result: z.enum(['allow', 'deny', 'ignore']) });
const permitSchema = z.object({
  expire_at: z.number().max(EXPIRY_SECONDS_MAX, 'must be a Unix time in seconds').nullish(),
  acl: z.array(aclEntrySchema).nullish(),
  rules: z.array(ruleSchema).nullish(),
});

/**
 * Returns undefined if the service denies the login.
 * @throws Error if the response is no decision
 */
export function parseResponse(status: number, body: string): Permit | undefined {
  if (status === 401 || status === 403) return undefined;
  if (status === 204) return { expiresAtMs: undefined, loginRules: encodeLoginRules([]) };
  if (status !== 200) throw new Error(`HTTP status ${status}`);
  const json = parseJson(body);
  if (parse(resultSchema, json).result !== 'allow') return undefined;
  const { acl: rawAcl, ...others } = json as Record<string, unknown>;
  const { expire_at, acl, rules } = parse(permitSchema, { ...others, acl: asAclEntries(rawAcl) });
  const unordered = (rules ?? []).map((rule) => resolveAccess({ ...rule, user: '*' }));
  // A deny in `rules` comes first, so that nothing overrides it.
  const ordered = [
    ...unordered.filter(({ effect }) => effect === 'deny'),
    ...(acl ?? []).flatMap(rulesOfAclEntry),
    ...unordered.filter(({ effect }) => effect === 'allow'),
  ];
  if (ordered.length > RULES_MAX) throw new Error(`the response has more than ${RULES_MAX} rules`);
  for (const rule of ordered) checkRule(rule);
  return {
    expiresAtMs: typeof expire_at === 'number' ? Math.floor(expire_at * 1000) : undefined,
    loginRules: encodeLoginRules(ordered),
  };
}

/** The parser's own message would quote the body, which may repeat the password. */
function parseJson(body: string): unknown {
  try {
    return JSON.parse(body);
  } catch {
    throw new Error('the response is not JSON');
  }
}

function parse<Value>(schema: z.ZodType<Value>, json: unknown): Value {
  const { data, error } = schema.safeParse(json);
  if (error === undefined) return data;
  const { path, message } = error.issues[0]!;
  throw new Error(`invalid ${path.join('.') || 'response'}: ${message}`);
}

/** Converts EMQX's older form, an object with the only topics that the client may use. */
function asAclEntries(acl: unknown): unknown {
  if (typeof acl !== 'object' || acl === null || Array.isArray(acl)) return acl;
  const { pub, sub, all } = parse(z.object({ acl: topicListsSchema }), { acl }).acl;
  const allow = (action: AclEntry['action']) => (topic: string) => ({ permission: 'allow', action, topic });
  return [
    ...pub.map(allow('publish')),
    ...sub.map(allow('subscribe')),
    ...all.map(allow('all')),
    ...['#', '$SYS/#'].map((topic) => ({ permission: 'deny', action: 'all', topic })),
  ];
}

function rulesOfAclEntry({ permission: effect, action, topic }: AclEntry): LoginRule[] {
  const isExact = topic.startsWith('eq ');
  const name = isExact
    ? topic.slice('eq '.length)
    : topic.replace(/\$\{username\}/g, '{user}').replace(/\$\{clientid\}/g, '{client_id}');
  if (name.includes('${'))
    throw new Error('invalid acl: only the placeholders username and clientid are known');
  const rule = {
    effect,
    operations: OPERATIONS_BY_ACTION[action],
    kind: 'mqtt',
    name,
    prefixed: false,
  } as const;
  if (!isExact || !/[+#]/.test(name)) return [rule];
  // Such an entry names one spelling of a subscription. Access is decided per message, so denying it has no effect.
  return effect === 'allow' && action !== 'publish' ? [{ ...rule, operations: ['read'] }] : [];
}

function checkRule(rule: LoginRule): void {
  const problem = ruleProblem({ ...rule, user: '*' });
  if (problem !== undefined)
    throw new Error(`invalid ${rule.kind} rule: its ${problem.field} ${problem.message}`);
  if (rule.effect === 'allow' && rule.kind === 'topic' && !rule.prefixed && isReservedTopicName(rule.name))
    throw new Error('invalid topic rule: the service cannot allow an internal topic');
  // Only the hub's own rules can restrict a share name, so this one would not be enforced.
  if (rule.effect === 'deny' && rule.kind === 'group' && rule.name.startsWith('$share/'))
    throw new Error('invalid group rule: the service cannot deny a share name');
}
