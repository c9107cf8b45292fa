// The schema, validation and resolution of `[[access]]` rules.
import * as z from 'zod';
import type { AccessRule } from '../../protocols/port/index.ts';
import { CLUSTER_NAME, RULE_OPERATIONS, RULES_MAX, ruleProblem } from './definitions/access-rule.ts';
import type { Indexed, RuleViolation } from './rule-violation.ts';

const text = (description: string) => z.string().optional().meta({ description });
const operations = (description: string) =>
  z
    .array(z.enum(RULE_OPERATIONS))
    .max(RULE_OPERATIONS.length)
    .optional()
    .meta({ description, form: 'list of operations' });

export const accessSchema = z.strictObject({
  user: z.string().meta({
    description: 'User name, `@devices` for all added devices, or `*` for all users, including `ANONYMOUS`.',
  }),
  from: text('Client address or CIDR range. Unset: any address.'),
  allow: operations(`Operations to allow: ${RULE_OPERATIONS.map((name) => `\`${name}\``).join(', ')}.`),
  deny: operations(
    'Operations to deny, even if another rule allows them. A rule has either `allow` or `deny`.',
  ),
  mqtt: text(
    'MQTT topic filter, which may contain `{user}`, `{client_id}` and `{device}`. A rule has exactly one of `mqtt`, `topic`, `group`, `transactional_id`, `cluster` and `client_id`.',
  ),
  topic: text('Topic name, `prefix*` or `*`, which may contain `{user}`. Applies to every protocol.'),
  group: text('Consumer group, written like `topic`.'),
  transactional_id: text('Transactional ID, written like `topic`.'),
  cluster: z.boolean().optional().meta({ description: 'Applies the rule to the Kafka cluster resource.' }),
  client_id: text(
    'MQTT client ID, written like `topic`. Allowing `write` confines the user to such IDs and reserves them.',
  ),
  overridable: z.boolean().optional().meta({
    description:
      "Lets an `mqtt` allow rule that names the user override this `mqtt` deny rule for `*`, like Mosquitto's `pattern deny`.",
  }),
});

export const accessListSchema = z.array(accessSchema).max(RULES_MAX).prefault([]);

type ValidatedAccess = z.output<typeof accessSchema>;

const RESOURCE_KEYS = ['mqtt', 'topic', 'group', 'transactional_id', 'cluster', 'client_id'] as const;

function presentResourceKeys(entry: ValidatedAccess) {
  return RESOURCE_KEYS.filter((key) => entry[key] !== undefined && entry[key] !== false);
}

/** @param entry must name a resource; see {@link accessViolations} */
export function resolveAccess(entry: ValidatedAccess): AccessRule {
  const { user, from, allow, deny } = entry;
  const key = presentResourceKeys(entry)[0]!;
  const name = key === 'cluster' ? CLUSTER_NAME : (entry[key] ?? '');
  const prefixed = key !== 'mqtt' && /[^*]\*+$/.test(name);
  return {
    user,
    ...(from === undefined ? {} : { from }),
    effect: deny === undefined ? 'allow' : 'deny',
    operations: deny ?? allow ?? [],
    kind: key === 'transactional_id' ? 'transactional-id' : key === 'client_id' ? 'client-id' : key,
    name: prefixed ? name.slice(0, -1) : name,
    prefixed,
    ...(entry.overridable && { overridable: true }),
  };
}

/**
 * Reports invalid rules, and rules that would not be enforced.
 * @param listeners the unvalidated listeners, so that `auth` is seen even on a listener that fails validation
 */
export function* accessViolations(
  entries: readonly Indexed<ValidatedAccess>[],
  listeners: unknown,
): Generator<RuleViolation> {
  const isSecured = Array.isArray(listeners) && listeners.some((listener) => listener?.auth !== undefined);
  if (entries[0] !== undefined && !isSecured) {
    yield {
      path: ['access', entries[0].index],
      message: 'would not be enforced, because no listener has auth',
      hint: 'set auth on a listener, or remove the [[access]] rules',
    };
  }
  for (const { index, value } of entries) {
    const violation = findViolation(value);
    if (violation) yield { ...violation, path: ['access', index, ...violation.path] };
  }
}

/** Reports valid rules that probably match less than intended. */
export function* accessWarnings(entries: readonly ValidatedAccess[]): Generator<RuleViolation> {
  for (const [index, { mqtt }] of entries.entries()) {
    if (!mqtt?.split('/').includes('*')) continue;
    yield {
      path: ['access', index, 'mqtt'],
      message: `the "*" in "${mqtt}" is a literal character in MQTT`,
      hint: 'use "+" for one level or "#" for all remaining levels',
    };
  }
}

function findViolation(entry: ValidatedAccess): RuleViolation | undefined {
  if ((entry.allow === undefined) === (entry.deny === undefined)) {
    return { path: [], message: 'must have exactly one of allow and deny' };
  }
  const [key, secondKey] = presentResourceKeys(entry);
  if (key === undefined || secondKey !== undefined) {
    return { path: [], message: `must have exactly one of ${RESOURCE_KEYS.join(', ')}` };
  }
  const rule = resolveAccess(entry);
  const problem = ruleProblem(rule);
  if (problem !== undefined) {
    const keys: Partial<Record<keyof AccessRule, string>> = { name: key, operations: rule.effect };
    return { path: [keys[problem.field] ?? problem.field], message: problem.message };
  }
  return undefined;
}
