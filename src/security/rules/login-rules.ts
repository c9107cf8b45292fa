// The rules that come with one login. They travel in `Principal.loginRules` as compact text, which is stored with MQTT
// sessions and wills: a JSON array of `[effect, operations, kind, name, prefixed]`, or of that with a condition added.
import type { AccessRule, AccessRuleView, MqttRequest } from '../../../protocols/port/index.ts';

/** Limits an `mqtt` rule to certain PUBLISH or SUBSCRIBE packets. */
export interface RuleCondition {
  readonly qos?: readonly number[];
  readonly retain?: boolean;
  /** The subscription's filter must be the rule's name, character for character. */
  readonly isExact?: true;
}

export interface LoginRule extends Pick<AccessRule, 'effect' | 'operations' | 'kind' | 'name' | 'prefixed'> {
  readonly condition?: RuleCondition | undefined;
}

export interface RankedRule extends AccessRuleView {
  /** A login rule's index in its list. */
  readonly position?: number;
  readonly condition?: RuleCondition | undefined;
}

type Operations = AccessRule['operations'];
type Encoded = [
  AccessRule['effect'],
  Operations,
  AccessRule['kind'],
  string,
  boolean,
  RuleCondition?,
  Operations?,
];

export function encodeLoginRules(rules: readonly LoginRule[]): string {
  return JSON.stringify(
    rules.map(
      ({ effect, operations, kind, name, prefixed, condition }): Encoded =>
        condition === undefined
          ? [effect, operations, kind, name, prefixed]
          : [effect, operations, kind, name, prefixed, condition],
    ),
  );
}

/** The rules name no user, so that all logins with the same text can share them. */
export function decodeLoginRules(text: string): RankedRule[] {
  return (JSON.parse(text) as Encoded[]).map((fields, position) => {
    // A stored rule can have a seventh field, which replaces the second.
    const [effect, unconditional, kind, name, prefixed, condition, operations = unconditional] = fields;
    return {
      id: '',
      source: 'runtime',
      user: '',
      effect,
      operations,
      kind,
      name,
      prefixed,
      position,
      condition,
    };
  });
}

/**
 * Whether a rule's condition, if it has one, is met. Without a packet, as for a delivery, the question is whether any
 * packet could be allowed: allow rules then apply, and deny rules do not.
 */
export function holds({ condition, effect, name }: RankedRule, request: MqttRequest | undefined): boolean {
  if (condition === undefined) return true;
  if (request === undefined) return effect === 'allow';
  const { qos, retain, isExact } = condition;
  return (
    (qos === undefined || qos.includes(request.qos)) &&
    (retain === undefined || retain === request.retain) &&
    (isExact === undefined || name === request.filter)
  );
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
