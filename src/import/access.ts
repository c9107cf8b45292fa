// Translates the source's ACLs to access rules, and lists the logins and quotas that must be recreated.
import { ANONYMOUS } from '../../protocols/access/principals.ts';
import { ERROR_CODES } from '../../protocols/kafka/error-codes.ts';
import { type Acl, ruleOf } from '../../protocols/kafka/security/acls.ts';
import type { AccessRuleView } from '../../protocols/port/index.ts';
import { PLACEHOLDER, RULES_MAX, ruleProblem, ruleView } from '../config/definitions/access-rule.ts';
import { checkErrorCode, ImportError } from './errors.ts';
import { DESCRIBE_ACLS, DESCRIBE_CLIENT_QUOTAS, DESCRIBE_USER_SCRAM_CREDENTIALS } from './requests.ts';
import type { KafkaSource } from './source.ts';

const ANY = 1;
const DENY = 2;
const ALL_ACLS = {
  resourceTypeFilter: ANY,
  resourceNameFilter: null,
  patternTypeFilter: ANY,
  principalFilter: null,
  hostFilter: null,
  operation: ANY,
  permissionType: ANY,
};

interface Access {
  readonly rules: readonly AccessRuleView[];
  readonly omitted: readonly string[];
}

export async function readAcls(source: KafkaSource): Promise<readonly Acl[]> {
  const { errorCode, resources } = await source.request(DESCRIBE_ACLS, ALL_ACLS);
  if (errorCode !== ERROR_CODES.SECURITY_DISABLED) checkErrorCode(errorCode, 'the ACLs');
  return resources.flatMap(({ acls, ...resource }) => acls.map((acl) => ({ ...resource, ...acl })));
}

export async function readAccess(source: KafkaSource, acls: readonly Acl[]): Promise<Access> {
  const { rules, omitted } = toRules(acls);
  return {
    rules,
    omitted: [...omitted, ...(await listLogins(source, rules)), ...(await listQuotas(source))],
  };
}

export function toRules(acls: readonly Acl[]): Access {
  if (acls.length > RULES_MAX)
    throw new ImportError('failed', `Kafka has ${acls.length} ACLs, but a hub stores at most ${RULES_MAX}.`);
  const rules = new Map<string, AccessRuleView>();
  const omitted: string[] = [];
  for (const acl of acls) {
    const rule = toRule(acl);
    const effect = acl.permissionType === DENY ? 'DENY' : 'ALLOW';
    if (typeof rule !== 'string') rules.set(rule.id, rule);
    else
      omitted.push(`The ${effect} ACL of ${acl.principal} on ${JSON.stringify(acl.resourceName)}: ${rule}`);
  }
  return { rules: [...rules.values()], omitted };
}

function toRule(acl: Acl): AccessRuleView | string {
  const rule = ruleOf(acl);
  if (typeof rule === 'string') return rule;
  if (PLACEHOLDER.test(rule.name)) return 'The hub would read part of the name as a placeholder.';
  const problem = ruleProblem(rule);
  return problem === undefined ? ruleView(rule, 'runtime') : `"${problem.field}" ${problem.message}.`;
}

/** Describes where the rules grant more than they did in Kafka. */
export function ruleWarnings(rules: readonly AccessRuleView[]): string[] {
  if (rules.length === 0) return [];
  const warnings = rules
    .filter(({ user, effect }) => effect === 'allow' && (user === '*' || user === ANONYMOUS))
    .map(
      ({ user }) =>
        `The ALLOW ACLs of User:${user} also apply to ${user === '*' ? 'all' : 'anonymous'} MQTT and HTTP clients. Check them with polylog access list before you add devices.`,
    );
  return ['The ACLs apply only once a listener of the hub has auth.', ...new Set(warnings)];
}

async function listLogins(source: KafkaSource, rules: readonly AccessRuleView[]): Promise<string[]> {
  // An empty list also means all users. Kafka never answers an unauthorized request that has a null list.
  const scram = await source.request(DESCRIBE_USER_SCRAM_CREDENTIALS, { users: [] }).catch(ifUnsupported);
  const users = new Set([...(scram?.results ?? []), ...rules].map(({ user }) => user));
  const names = [...users].filter((user) => user !== '*' && user !== ANONYMOUS).sort();
  const known =
    names.length === 0 ? '' : ` Known users: ${names.map((name) => JSON.stringify(name)).join(', ')}.`;
  return [`Passwords and super users: recreate them with polylog users create.${known}`];
}

async function listQuotas(source: KafkaSource): Promise<string[]> {
  const request = { components: [], strict: false };
  const response = await source.request(DESCRIBE_CLIENT_QUOTAS, request).catch(ifUnsupported);
  if (response?.errorCode !== ERROR_CODES.NONE) return ['Quotas, if there are any: Kafka did not list them.'];
  return (response.entries ?? []).map(({ entity, values }) => {
    const owner = entity.map(({ entityType, entityName }) => `${entityType} ${entityName ?? '(default)'}`);
    const limits = values.map(({ key, value }) => `${key}=${value}`);
    return `The quota ${limits.join(', ')} of ${owner.join(', ')}: recreate it with polylog quotas set.`;
  });
}

function ifUnsupported(error: unknown): undefined {
  if (error instanceof ImportError && error.code === 'unsupported') return undefined;
  throw error;
}
