import type { RuleItem } from '../../admin/security/rules.ts';

/** A stored rule, or the unvalidated values of the form. */
interface NewRule extends Pick<RuleItem, 'user' | 'name' | 'prefixed' | 'overridable'> {
  from?: string | undefined;
  effect: string;
  operations: string[];
  kind: string;
}

export const KINDS = {
  topic: 'Kafka topic',
  mqtt: 'MQTT topic',
  'client-id': 'MQTT client ID',
  group: 'Consumer group',
  'transactional-id': 'Transactional ID',
  cluster: 'Cluster',
};

/** The operations that apply to each kind of resource. */
export const OPERATIONS: Readonly<Record<string, readonly string[]>> = {
  topic: ['read', 'write', 'create', 'delete', 'alter', 'describe', 'describe-configs', 'alter-configs'],
  mqtt: ['read', 'write'],
  'client-id': ['write'],
  group: ['read', 'describe', 'delete'],
  'transactional-id': ['write', 'describe'],
  cluster: [
    'describe',
    'create',
    'alter',
    'describe-configs',
    'alter-configs',
    'cluster-action',
    'idempotent-write',
  ],
};

export function describeAccess({ operations, kind, name, prefixed, overridable, from }: NewRule): string {
  const resource =
    kind === 'cluster'
      ? kind
      : `${kind} ${name}${prefixed ? ' (prefix)' : ''}${overridable ? ' (overridable)' : ''}`;
  return `${operations.join(', ')} ${resource}${from ? ` from ${from}` : ''}`;
}

export function describeRule(rule: NewRule): string {
  return `${rule.effect} ${rule.user} to ${describeAccess(rule)}`;
}
