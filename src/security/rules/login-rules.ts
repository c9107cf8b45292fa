// The rules that come with one login. They travel in `Principal.loginRules` as compact text, which is stored with MQTT
// sessions and wills: a JSON array of `[effect, operations, kind, name, prefixed]`.
import type { AccessRule, AccessRuleView, Principal } from '../../../protocols/port/index.ts';

export type LoginRule = Pick<AccessRule, 'effect' | 'operations' | 'kind' | 'name' | 'prefixed'>;

export interface RankedRule extends AccessRuleView {
  /** A login rule's index in its list. */
  readonly position?: number;
}

type Encoded = [AccessRule['effect'], AccessRule['operations'], AccessRule['kind'], string, boolean];

export function encodeLoginRules(rules: readonly LoginRule[]): string {
  return JSON.stringify(
    rules.map(
      ({ effect, operations, kind, name, prefixed }): Encoded => [effect, operations, kind, name, prefixed],
    ),
  );
}

export function decodeLoginRules({ name: user, loginRules = '[]' }: Principal): RankedRule[] {
  return (JSON.parse(loginRules) as Encoded[]).map(([effect, operations, kind, name, prefixed], position) => {
    return { id: '', source: 'runtime', user, effect, operations, kind, name, prefixed, position };
  });
}

/** Whether an `mqtt` allow rule may take precedence over this deny rule. */
export const hasExceptions = ({ overridable, position, effect, kind }: RankedRule): boolean =>
  overridable === true || (position !== undefined && effect === 'deny' && kind === 'mqtt');

/**
 * An overridable deny rule yields to an allow rule that names the user. A login's deny rule yields only to an earlier
 * allow rule of that login, so that the first match in its list decides.
 */
export function overrides(allow: RankedRule, deny: RankedRule): boolean {
  if (deny.position === undefined) return deny.overridable === true && allow.user !== '*';
  return allow.position !== undefined && allow.position < deny.position;
}
