// Finds the likely mistakes in rules that an administrator adds. Stored rules and those of files are not checked.
import type { AccessRule, Hub } from '../port/index.ts';
import { ALL_DEVICES, ANONYMOUS } from './principals.ts';

export interface RuleMistake {
  readonly field: 'user' | 'name';
  readonly message: string;
  /** Whether the rule must not be added. Otherwise, the message is a warning. */
  readonly isRefused: boolean;
}

const SELECTORS: readonly string[] = ['*', ALL_DEVICES, ANONYMOUS];

/**
 * Returns a function that lists a rule's mistakes, for the duration of a request.
 * @param isForced whether `*` in a filter is meant literally
 */
export function createRuleCheck(
  { users, rules }: Pick<Hub, 'users' | 'rules'>,
  isForced = false,
): (rule: AccessRule) => RuleMistake[] {
  let existing: Set<string> | undefined;
  // A script that repeats its rules keeps working.
  const isNew = (rule: AccessRule): boolean => {
    existing ??= new Set(rules.list().map(keyOf));
    return !existing.has(keyOf(rule));
  };
  return (rule) => {
    const { user, kind, name, effect } = rule;
    const mistakes: RuleMistake[] = [];
    if (!SELECTORS.includes(user) && users.get(user) === undefined) {
      const isPadded = user !== user.trim();
      const message = isPadded
        ? `The user name ${JSON.stringify(user)} starts or ends with a space. Remove the space.`
        : `No user is named ${JSON.stringify(user)}. The rule applies once a user, JWT or certificate has that name.`;
      mistakes.push({ field: 'user', message, isRefused: isPadded && isNew(rule) });
    }
    const level = kind === 'mqtt' && !isForced ? name.split('/').find((one) => one.includes('*')) : undefined;
    if (level !== undefined)
      mistakes.push({
        field: 'name',
        message: `The level ${JSON.stringify(level)} matches only that exact text, because "*" is no wildcard in an MQTT filter. Use + for a whole level, or one rule for each name.`,
        isRefused: effect === 'allow' && isNew(rule),
      });
    return mistakes;
  };
}

function keyOf({ user, effect, kind, name }: AccessRule): string {
  return JSON.stringify([user, effect, kind, name]);
}
