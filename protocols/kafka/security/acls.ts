// Translates between Kafka ACLs and access rules. A rule appears as one ACL per operation. `mqtt` and `client-id` rules
// have no Kafka form, so the ACL APIs neither list nor delete them.

import type { AccessRule, AccessRuleView, Operation, ResourceKind } from '../../port/index.ts';
import type { DescribeAclsRequest as AclFilter } from '../messages/describe-acls.ts';

/** The name of the cluster resource, regardless of the cluster id. */
export const CLUSTER_NAME = 'kafka-cluster';

export const OPERATION_CODES: Readonly<Record<Operation | 'all', number>> = {
  all: 2,
  read: 3,
  write: 4,
  create: 5,
  delete: 6,
  alter: 7,
  describe: 8,
  'cluster-action': 9,
  'describe-configs': 10,
  'alter-configs': 11,
  'idempotent-write': 12,
};
const RESOURCE_CODES: Readonly<Record<ResourceKind, number>> = {
  topic: 2,
  group: 3,
  cluster: 4,
  'transactional-id': 5,
};
const PERMISSION_CODES = { deny: 2, allow: 3 };
const PATTERN = { match: 2, literal: 3, prefixed: 4 };
/** In a filter, matches every value of an enumeration. */
const ANY = 1;
/** The highest codes in Kafka 4.4: USER and TWO_PHASE_COMMIT. */
const RESOURCE_CODE_MAX = 7;
const OPERATION_CODE_MAX = 15;
const USER_PREFIX = 'User:';
const WILDCARD = '*';

export interface Acl {
  readonly resourceType: number;
  readonly resourceName: string;
  readonly patternType: number;
  readonly principal: string;
  readonly host: string;
  readonly operation: number;
  readonly permissionType: number;
}

export interface AclEntry {
  readonly acl: Acl;
  /** The access rules that translate to this ACL. */
  readonly rules: AccessRuleView[];
}

/** Translates access rules to ACLs, merging duplicates. */
export function aclsOf(rules: readonly AccessRuleView[]): AclEntry[] {
  const entries = new Map<string, AclEntry>();
  for (const rule of rules) {
    if (rule.kind === 'mqtt' || rule.kind === 'client-id') continue;
    for (const operation of rule.operations) {
      const acl: Acl = {
        resourceType: RESOURCE_CODES[rule.kind],
        resourceName: rule.kind === 'cluster' ? CLUSTER_NAME : rule.name,
        patternType: rule.prefixed ? PATTERN.prefixed : PATTERN.literal,
        principal: USER_PREFIX + rule.user,
        host: rule.from ?? WILDCARD,
        operation: OPERATION_CODES[operation],
        permissionType: PERMISSION_CODES[rule.effect],
      };
      const key = JSON.stringify(acl);
      const entry = entries.get(key) ?? { acl, rules: [] };
      entry.rules.push(rule);
      entries.set(key, entry);
    }
  }
  return [...entries.values()];
}

/** Returns the rule, or the reason why the ACL cannot be enforced. */
export function ruleOf(acl: Acl): AccessRule | string {
  const kind = nameOfCode(RESOURCE_CODES, acl.resourceType);
  const operation = nameOfCode(OPERATION_CODES, acl.operation);
  const effect = nameOfCode(PERMISSION_CODES, acl.permissionType);
  const prefixed = acl.patternType === PATTERN.prefixed;
  if (kind === undefined)
    return `Unsupported resource type ${acl.resourceType}. Use TOPIC, GROUP, CLUSTER or TRANSACTIONAL_ID.`;
  if (operation === undefined) return `Unsupported operation ${acl.operation}.`;
  if (effect === undefined) return `Invalid permission type ${acl.permissionType}. Use ALLOW or DENY.`;
  if (!prefixed && acl.patternType !== PATTERN.literal)
    return `Invalid pattern type ${acl.patternType}. Use LITERAL or PREFIXED.`;
  if (acl.resourceName === '') return 'The resource name must not be empty.';
  if (kind === 'cluster' && acl.resourceName !== CLUSTER_NAME)
    return `The only valid name for the CLUSTER resource is ${CLUSTER_NAME}.`;
  if (!acl.principal.startsWith(USER_PREFIX)) return `The principal must have the form ${USER_PREFIX}NAME.`;
  return {
    user: acl.principal.slice(USER_PREFIX.length),
    ...(acl.host === WILDCARD ? {} : { from: acl.host }),
    effect,
    operations: [operation],
    kind,
    name: kind === 'cluster' ? WILDCARD : acl.resourceName,
    prefixed: prefixed && kind !== 'cluster',
  };
}

export const INVALID_FILTER =
  'The filter has an unknown resource type, pattern type, operation or permission type.';

export function isValidFilter(filter: AclFilter): boolean {
  const isKnown = (code: number, max: number): boolean => code >= ANY && code <= max;
  return (
    isKnown(filter.resourceTypeFilter, RESOURCE_CODE_MAX) &&
    isKnown(filter.patternTypeFilter, PATTERN.prefixed) &&
    isKnown(filter.operation, OPERATION_CODE_MAX) &&
    isKnown(filter.permissionType, PERMISSION_CODES.allow)
  );
}

export function matchesFilter(filter: AclFilter, acl: Acl): boolean {
  return (
    matchesCode(filter.resourceTypeFilter, acl.resourceType) &&
    matchesCode(filter.operation, acl.operation) &&
    matchesCode(filter.permissionType, acl.permissionType) &&
    (filter.principalFilter ?? acl.principal) === acl.principal &&
    (filter.hostFilter ?? acl.host) === acl.host &&
    matchesPattern(filter, acl)
  );
}

/** MATCH selects the ACLs that apply to a resource; the other pattern types compare names exactly (KIP-290). */
function matchesPattern(
  { patternTypeFilter, resourceNameFilter }: AclFilter,
  { patternType, resourceName }: Acl,
): boolean {
  const name = resourceNameFilter ?? resourceName;
  if (patternTypeFilter !== PATTERN.match)
    return matchesCode(patternTypeFilter, patternType) && name === resourceName;
  if (patternType === PATTERN.prefixed) return name.startsWith(resourceName);
  return resourceName === name || resourceName === WILDCARD;
}

function matchesCode(filter: number, code: number): boolean {
  return filter === ANY || filter === code;
}

function nameOfCode<Name extends string>(
  codes: Readonly<Record<Name, number>>,
  code: number,
): Name | undefined {
  return (Object.keys(codes) as Name[]).find((name) => codes[name] === code);
}
