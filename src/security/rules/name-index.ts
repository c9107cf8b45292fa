// Finds the rules for a resource name with one map lookup per distinct prefix length.
import type { AccessRuleView } from '../../../protocols/port/index.ts';
import { isWildcardRule, PLACEHOLDER } from '../../config/definitions/access-rule.ts';

export class NameIndex {
  readonly #literals = new Map<string, AccessRuleView[]>();
  readonly #prefixes = new Map<string, AccessRuleView[]>();
  readonly #prefixLengths = new Set<number>();

  constructor(rules: readonly AccessRuleView[]) {
    for (const rule of rules) {
      const prefix = fixedPrefixOf(rule);
      if (prefix !== undefined) this.#prefixLengths.add(prefix.length);
      const map = prefix === undefined ? this.#literals : this.#prefixes;
      const siblings = map.get(prefix ?? rule.name);
      if (siblings === undefined) map.set(prefix ?? rule.name, [rule]);
      else siblings.push(rule);
    }
  }

  /**
   * Returns the first rule that may match `name` and satisfies `accept`. A rule is compared only up to its first
   * placeholder, so `accept` must check the exact match.
   */
  find(name: string, accept: (rule: AccessRuleView) => boolean): AccessRuleView | undefined {
    let found = this.#literals.get(name)?.find(accept);
    for (const length of this.#prefixLengths) {
      if (length <= name.length) found ??= this.#prefixes.get(name.slice(0, length))?.find(accept);
    }
    return found;
  }
}

/** Returns the prefix shared by all names that the rule can match, or undefined if the rule has a literal name. */
function fixedPrefixOf(rule: AccessRuleView): string | undefined {
  if (isWildcardRule(rule)) return '';
  const placeholderAt = rule.name.search(PLACEHOLDER);
  if (placeholderAt >= 0) return rule.name.slice(0, placeholderAt);
  return rule.prefixed ? rule.name : undefined;
}
