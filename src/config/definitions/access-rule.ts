// Validation, canonical form and placeholders of a single access rule.

import { createHash } from 'node:crypto';
import { customerOfUser, DEVICE_LEVEL } from '../../../protocols/access/customers.ts';
import { ANONYMOUS } from '../../../protocols/access/principals.ts';
import { isTopicFilter, SHARE_PREFIX } from '../../../protocols/mapping/topic-filter.ts';
import type { AccessRule, AccessRuleView, Operation, Principal } from '../../../protocols/port/index.ts';
import { isNetwork } from '../address.ts';

export const RULE_OPERATIONS = [
  'all',
  'read',
  'write',
  'create',
  'delete',
  'alter',
  'describe',
  'describe-configs',
  'alter-configs',
  'cluster-action',
  'idempotent-write',
] as const;

/** Maximum number of rules, counted separately for the configuration file and for those created at run time. */
export const RULES_MAX = 100_000;
export const CLUSTER_NAME = 'kafka-cluster';
export const PLACEHOLDER = /\{(user|client_id|device)\}/;

const PLACEHOLDERS = new RegExp(PLACEHOLDER, 'g');
const FILTER_SYNTAX = /[+#/]/;
const TOPIC_PATTERN = /^(\*|([\w.-]|\{user\})+)$/;
const TEXT_LENGTH_MAX = 1024;
const KINDS: readonly AccessRule['kind'][] = [
  'mqtt',
  'topic',
  'group',
  'transactional-id',
  'cluster',
  'client-id',
];
const OPERATIONS_BY_KIND: Partial<Record<AccessRule['kind'], AccessRule['operations']>> = {
  mqtt: ['all', 'read', 'write'],
  'client-id': ['all', 'write'],
};

/** For each operation, the other operations that also grant it. As in Kafka, this applies only to allow rules. */
const IMPLIED_BY: Partial<Record<Operation, AccessRule['operations']>> = {
  describe: ['read', 'write', 'delete', 'alter'],
  'describe-configs': ['alter-configs'],
};

export interface RuleProblem {
  readonly field: keyof AccessRule;
  readonly message: string;
}

/** Returns the first reason why a rule is invalid. That includes mistakes that would silently disable a deny rule. */
export function ruleProblem(rule: AccessRule): RuleProblem | undefined {
  const messages: [keyof AccessRule, string | undefined][] = [
    ['kind', choiceProblem([rule.kind], KINDS)],
    ['effect', choiceProblem([rule.effect], ['allow', 'deny'])],
    ['user', textProblem(rule.user) ?? userProblem(rule.user)],
    ['from', networkProblem(rule.from)],
    ['overridable', overridableProblem(rule)],
    ['operations', choiceProblem(rule.operations, OPERATIONS_BY_KIND[rule.kind] ?? RULE_OPERATIONS)],
    ['name', rule.kind === 'cluster' ? undefined : (textProblem(rule.name) ?? nameProblem(rule))],
  ];
  for (const [field, message] of messages) if (message !== undefined) return { field, message };
  return undefined;
}

function choiceProblem(values: readonly string[], choices: readonly string[]): string | undefined {
  if (values.length === 0) return 'must not be empty';
  const unknown = values.filter((value) => !choices.includes(value));
  if (unknown.length === 0) return undefined;
  return `must be one of ${choices.join(', ')}, not ${JSON.stringify(unknown[0])}`;
}

function textProblem(text: string): string | undefined {
  if (text === '' || text.length > TEXT_LENGTH_MAX) return `must have 1 to ${TEXT_LENGTH_MAX} characters`;
  return /\p{Cc}/u.test(text) ? 'must not contain control characters' : undefined;
}

function userProblem(user: string): string | undefined {
  return user.startsWith('User:') ? 'must be only the user name, without "User:"' : undefined;
}

function overridableProblem({ overridable, user, effect, kind }: AccessRule): string | undefined {
  const isValid = !overridable || (user === '*' && effect === 'deny' && kind === 'mqtt');
  return isValid ? undefined : 'applies only to an mqtt deny rule for the user "*"';
}

function networkProblem(from: string | undefined): string | undefined {
  if (from === undefined || isNetwork(from)) return undefined;
  return `must be an IP address or a CIDR range such as "10.0.0.0/8", not ${JSON.stringify(from)}`;
}

function nameProblem({ kind, name, prefixed, effect }: AccessRule): string | undefined {
  if (name.includes(DEVICE_LEVEL)) {
    if (kind !== 'mqtt' || effect !== 'allow') return 'may contain {device} only in an mqtt allow rule';
    if (!name.split('/').includes(DEVICE_LEVEL) || name.split(DEVICE_LEVEL).length > 2)
      return 'may contain {device} only once, as a whole level';
  }
  if (kind !== 'mqtt') {
    if (name.includes('{client_id}')) return 'may contain {client_id} only in an mqtt rule';
    if (kind === 'client-id' && name.includes('*') && (prefixed || name !== '*'))
      return 'may have "*" only at its end';
    if (kind === 'client-id') return placeholderProblem(name, '{user}');
    if (kind !== 'topic' || TOPIC_PATTERN.test(name)) return undefined;
    return 'can match no topic name; use a name, a prefix or "*", or an mqtt rule for an MQTT filter';
  }
  if (prefixed) return 'cannot be a prefix in an mqtt rule; end the filter with /#';
  if (!isTopicFilter(name)) return 'must be a topic filter: + and # occupy a whole level, and # is last';
  if (/^\$(share|replay)\//.test(name)) return 'must be a plain filter, without $share or $replay';
  return placeholderProblem(name, '{user}, {client_id} or {device}');
}

function placeholderProblem(name: string, choices: string): string | undefined {
  const unknown = /\{[A-Za-z_]+\}/.exec(name.replace(PLACEHOLDERS, '-'))?.[0];
  return unknown && `contains the unknown placeholder ${unknown}; use ${choices}`;
}

/** Returns only the fields of `AccessRule`, in a fixed order, so that equal rules serialize to the same JSON. */
export function canonicalRule({
  user,
  from,
  effect,
  operations,
  kind,
  name,
  prefixed,
  overridable,
}: AccessRule): AccessRule {
  return {
    user,
    ...(from === undefined ? {} : { from }),
    effect,
    operations: RULE_OPERATIONS.filter((operation) => operations.includes(operation)),
    kind,
    name: kind === 'cluster' ? CLUSTER_NAME : name,
    prefixed: kind !== 'cluster' && prefixed,
    ...(overridable && { overridable }),
  };
}

export function ruleView(rule: AccessRule, source: AccessRuleView['source']): AccessRuleView {
  const canonical = canonicalRule(rule);
  const id = createHash('sha256').update(JSON.stringify(canonical)).digest('hex').slice(0, 16);
  return { id, source, ...canonical };
}

export function coversOperation({ effect, operations }: AccessRule, operation: Operation): boolean {
  const implying = effect === 'allow' ? IMPLIED_BY[operation] : undefined;
  for (const listed of operations)
    if (listed === operation || listed === 'all' || implying?.includes(listed)) return true;
  return false;
}

export const hasDeviceLevel = ({ name }: Pick<AccessRule, 'name'>): boolean => name.includes(DEVICE_LEVEL);

/** Whether a rule that is not an `mqtt` rule applies to every name. */
export function isWildcardRule({ kind, name, prefixed }: AccessRule): boolean {
  return kind === 'cluster' || (name === '*' && !prefixed);
}

/** Whether the rule closes a client ID or a share name to other users. Deleting it would open that name to all. */
export function reservesName(rule: AccessRule): boolean {
  if (rule.effect !== 'allow') return false;
  return rule.kind === 'group'
    ? rule.name.startsWith(SHARE_PREFIX)
    : rule.kind === 'client-id' && !isWildcardRule(rule);
}

/**
 * Fills in the placeholders. Returns undefined, which matches nothing, if a value is absent or would widen the rule.
 * `{device}` becomes `+`, so the result of such a rule matches more topics than the rule allows.
 */
export function expandName(name: string, principal: Principal): string | undefined {
  if (!name.includes('{')) return name;
  let isUsable = true;
  const expanded = name.replace(PLACEHOLDERS, (placeholder, _name, at: number) => {
    const value = placeholderValue(placeholder, at, principal);
    if (value === undefined) isUsable = false;
    return value ?? '';
  });
  return isUsable ? expanded : undefined;
}

/** The value of the placeholder at position `at` of a rule's name. Undefined if it is absent or would widen the rule. */
export function placeholderValue(placeholder: string, at: number, principal: Principal): string | undefined {
  if (placeholder === DEVICE_LEVEL) return customerOfUser(principal) === undefined ? undefined : '+';
  const user = principal.name === ANONYMOUS ? undefined : principal.name;
  const value = placeholder === '{user}' ? user : principal.clientId;
  if (!value || FILTER_SYNTAX.test(value) || (at === 0 && value.startsWith('$'))) return undefined;
  return value;
}

/** Formats a rule for messages and the audit log. */
export function describeRule({
  user,
  from,
  effect,
  operations,
  kind,
  name,
  prefixed,
  overridable,
}: AccessRule): string {
  const resource = kind === 'cluster' ? kind : `${kind} ${JSON.stringify(prefixed ? `${name}*` : name)}`;
  const origin = from === undefined ? '' : ` from ${from}`;
  return `${effect} ${operations.join(', ')} on ${resource} for user ${JSON.stringify(user)}${origin}${overridable ? ' (overridable)' : ''}`;
}
