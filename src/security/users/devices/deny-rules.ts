// The deny rules of a removed device that has a certificate or a JWT. The tombstone refuses such a login, but a
// cluster that is rebuilt without etcd keeps only the rules.
import { ruleView } from '../../../config/definitions/access-rule.ts';
import type { Put } from '../../../hub/stored-map.ts';
import { RULES_PREFIX } from '../../service.ts';

export function denyRuleWrites(user: string, action: 'put' | 'delete'): Put[] {
  return (['client-id', 'topic'] as const).map((kind) => {
    const rule = ruleView(
      { user, effect: 'deny', operations: ['all'], kind, name: '*', prefixed: false },
      'runtime',
    );
    return { key: RULES_PREFIX + rule.id, value: action === 'put' ? rule : undefined };
  });
}
