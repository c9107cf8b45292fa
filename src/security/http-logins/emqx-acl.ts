// Converts the `acl` of an EMQX authentication response to login rules, which never grant more than EMQX would.
import * as z from 'zod';
import type { Principal } from '../../../protocols/port/index.ts';
import { expandName, PLACEHOLDER, ruleProblem } from '../../config/definitions/access-rule.ts';
import type { LoginRule, RuleCondition } from '../rules/login-rules.ts';

const OPERATIONS_BY_ACTION = {
  publish: ['write'],
  pub: ['write'],
  subscribe: ['read'],
  sub: ['read'],
  all: ['read', 'write'],
} as const;
type Action = keyof typeof OPERATIONS_BY_ACTION;

const QOS_LEVELS = [0, 1, 2];
const qosLevel = z.literal([0, 1, 2, '0', '1', '2']).transform(Number);
const qosLevels = z.preprocess(
  (value) => (typeof value === 'string' ? value.split(',') : [value ?? QOS_LEVELS].flat()),
  z.array(qosLevel),
);
const retainFlag = z
  .literal([true, 'true', 1, '1', false, 'false', 0, '0', 'all'])
  .nullish()
  .transform((value) => ((value ?? 'all') === 'all' ? undefined : /^(true|1)$/.test(String(value))));

/** Unknown fields are kept, because they may be restrictions. */
const entrySchema = z
  .looseObject({
    permission: z.enum(['allow', 'deny']),
    action: z.enum(Object.keys(OPERATIONS_BY_ACTION) as Action[]),
    topic: z.string().nullish(),
    topics: z.array(z.string()).nullish(),
    qos: qosLevels.prefault(QOS_LEVELS),
    retain: retainFlag,
  })
  .refine(({ topic, topics }) => (topic ?? topics ?? undefined) !== undefined, 'must have topic or topics');
type Entry = z.output<typeof entrySchema>;

const topicsSchema = z.array(z.string()).default([]);

/** EMQX's older form lists the only topics that the client may use. */
const topicListsSchema = z
  .strictObject({ pub: topicsSchema, sub: topicsSchema, all: topicsSchema })
  .transform((lists): Entry[] => {
    const entry = (permission: Entry['permission'], action: Action, topics: string[]): Entry => {
      return { permission, action, topics, qos: QOS_LEVELS, retain: undefined };
    };
    const allowed = (['pub', 'sub', 'all'] as const).map((action) => entry('allow', action, lists[action]));
    return [...allowed, entry('deny', 'all', ['#', '$SYS/#'])];
  });

/** Selects the schema by the form of `acl`, so that an error names the field at fault. */
export function aclSchemaFor(acl: unknown): z.ZodType<readonly Entry[] | null | undefined> {
  const isLists = typeof acl === 'object' && acl !== null && !Array.isArray(acl);
  return isLists ? topicListsSchema : z.array(entrySchema).nullish();
}

/** The login must be refused, because ignoring the rule could grant what it denies. */
export class UnsupportedDenyRule extends Error {}

export interface ConvertedAcl {
  readonly rules: readonly LoginRule[];
  /** Why the first allow rule that cannot be represented was left out. */
  readonly omission: string | undefined;
}

/** The client's name is `ANONYMOUS` if it gave none. Its ID is undefined if it has none, or the hub will assign one. */
export type AclClient = Pick<Principal, 'name' | 'clientId'> & {
  /** `mqtt.queues`. Without it, `$queue/` starts an ordinary filter. */
  readonly hasQueues: boolean;
  /** Whether the client sent a token as its user name, and `name` is the token's digest. */
  readonly isToken?: boolean;
};

/** @throws UnsupportedDenyRule */
export function convertAcl(entries: readonly Entry[], client: AclClient): ConvertedAcl {
  const rules: LoginRule[] = [];
  let omission: string | undefined;
  for (const [index, entry] of entries.entries()) {
    for (const topic of typeof entry.topic === 'string' ? [entry.topic] : (entry.topics ?? [])) {
      const isExact = topic.startsWith('eq ');
      const source = isExact ? topic.slice('eq '.length) : topic;
      // EMQX does not fill in placeholders after `eq`.
      const name = isExact
        ? source
        : source.replace(/\$\{username\}/g, '{user}').replace(/\$\{clientid\}/g, '{client_id}');
      const problem = fieldProblem(entry) ?? topicProblem(source, name, entry, client);
      if (problem === undefined) rules.push(...rulesOf(entry, name, isExact && /[+#]/.test(name)));
      else if (entry.permission === 'deny')
        throw new UnsupportedDenyRule(`the deny rule acl.${index} ${problem}`);
      else omission ??= `the allow rule acl.${index} ${problem}`;
    }
  }
  return { rules, omission };
}

function fieldProblem(entry: Entry): string | undefined {
  const unknown = Object.keys(entry).find(
    (key) => !Object.hasOwn(entrySchema.shape, key) && entry[key] !== null,
  );
  return unknown && `has the unsupported field ${JSON.stringify(unknown)}`;
}

function topicProblem(
  source: string,
  name: string,
  { permission: effect, action }: Entry,
  client: AclClient,
): string | undefined {
  if (name.includes('${')) return 'has a placeholder other than username and clientid, or one after "eq"';
  if (PLACEHOLDER.test(source.replaceAll('${', '')))
    return 'has {user}, {client_id} or {device} as literal text';
  // EMQX would insert the token, which must not be stored with the rules.
  if (client.isToken && name.includes('{user}')) return 'has the placeholder username, which is a token';
  // A queue subscription is checked by its group and its plain filter, so this rule would never match it.
  if (client.hasQueues && name.startsWith('$queue/') && !action.startsWith('pub'))
    return 'has a topic that must be a plain filter, without $queue and the group';
  const problem = ruleProblem({
    user: '*',
    effect,
    operations: ['all'],
    kind: 'mqtt',
    name,
    prefixed: false,
  });
  if (problem !== undefined) return `has a topic that ${problem.message}`;
  // A rule whose placeholder cannot be filled in matches nothing, whereas EMQX would insert the value.
  const principal = {
    listener: '',
    remoteAddress: '',
    name: client.name,
    clientId: client.clientId ?? 'assigned',
  };
  if (effect === 'deny' && expandName(name, principal) === undefined)
    return 'has a placeholder whose value is missing, contains "/", "+" or "#", or starts the topic with "$"';
  return undefined;
}

function rulesOf(
  { permission: effect, action, qos, retain }: Entry,
  name: string,
  isExact: boolean,
): LoginRule[] {
  const rule = (operations: LoginRule['operations'], condition: RuleCondition): LoginRule => {
    const hasCondition = Object.keys(condition).length > 0;
    return { effect, operations, kind: 'mqtt', name, prefixed: false, ...(hasCondition && { condition }) };
  };
  const levels = QOS_LEVELS.filter((level) => qos.includes(level));
  if (levels.length === 0) return [];
  const byQos = levels.length < QOS_LEVELS.length ? { qos: levels } : {};
  const operations: LoginRule['operations'] = OPERATIONS_BY_ACTION[action];
  if (!isExact && retain === undefined) return [rule(operations, byQos)];
  // The retain flag applies only to publishes, and no publish has a wildcard in its topic.
  return operations.flatMap((operation) => {
    if (operation === 'read') return [rule(['read'], isExact ? { ...byQos, isExact } : byQos)];
    return isExact || retain === undefined ? [] : [rule(['write'], { ...byQos, retain })];
  });
}
