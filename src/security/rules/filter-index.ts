// A tree of `mqtt` rules with one node per filter level.
import type { AccessRuleView } from '../../../protocols/port/index.ts';
import { PLACEHOLDER } from '../../config/definitions/access-rule.ts';

interface Node {
  children?: Map<string, Node>;
  rules?: AccessRuleView[];
}

type Accept = (rule: AccessRuleView) => boolean;

export class FilterIndex {
  readonly #root: Node = {};

  constructor(rules: readonly AccessRuleView[]) {
    for (const rule of rules) {
      let node = this.#root;
      for (const level of widestLevels(rule.name)) {
        node.children ??= new Map();
        const child = node.children.get(level) ?? {};
        node.children.set(level, child);
        node = child;
      }
      node.rules ??= [];
      node.rules.push(rule);
    }
  }

  /**
   * Returns the first rule that overlaps the topic or filter in `levels` and satisfies `accept`. A level with a
   * placeholder is treated as `+`, so `accept` must check the exact match.
   */
  find(levels: readonly string[], accept: Accept): AccessRuleView | undefined {
    return search(this.#root, levels, 0, accept);
  }
}

/** Splits a rule's filter, with `+` for each level that contains a placeholder. */
export function widestLevels(filter: string): string[] {
  return filter.split('/').map((level) => (PLACEHOLDER.test(level) ? '+' : level));
}

function search(
  node: Node | undefined,
  levels: readonly string[],
  depth: number,
  accept: Accept,
): AccessRuleView | undefined {
  if (node === undefined) return undefined;
  const { children, rules } = node;
  const level = levels[depth];
  const here =
    children?.get('#')?.rules?.find(accept) ??
    (level === undefined || level === '#' ? rules?.find(accept) : undefined);
  if (here !== undefined || level === undefined || children === undefined) return here;
  const isWildcard = level === '+' || level === '#';
  for (const child of isWildcard ? children.values() : [children.get(level), children.get('+')]) {
    const found = search(child, levels, level === '#' ? depth : depth + 1, accept);
    if (found !== undefined) return found;
  }
  return undefined;
}
