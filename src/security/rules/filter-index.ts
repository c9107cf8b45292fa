// A tree of `mqtt` rules with one node per filter level.
import type { AccessRuleView } from '../../../protocols/port/index.ts';
import { PLACEHOLDER } from '../../config/definitions/access-rule.ts';

interface Node {
  children?: Map<string, Node>;
  rules?: AccessRuleView[];
}

type Accept = (rule: AccessRuleView) => boolean;
type AcceptTopic<Query> = (rule: AccessRuleView, query: Query, topic: string) => boolean;

export class FilterIndex {
  readonly #root: Node = {};

  constructor(rules: readonly AccessRuleView[]) {
    for (const rule of rules) {
      let node = this.#root;
      for (const level of widestLevels(rule.name)) {
        node.children ??= new Map();
        const child = node.children.getOrInsert(level, {});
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

  /** Like {@link find} for a topic name, which it does not split. `accept` gets its arguments, so it need be no closure. */
  findByTopic<Query>(topic: string, accept: AcceptTopic<Query>, query: Query): AccessRuleView | undefined {
    return searchTopic(this.#root, topic, 0, accept, query);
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

/** @param start the position of the topic's next level, which is beyond its length after the last one */
function searchTopic<Query>(
  node: Node | undefined,
  topic: string,
  start: number,
  accept: AcceptTopic<Query>,
  query: Query,
): AccessRuleView | undefined {
  if (node === undefined) return undefined;
  const { children, rules } = node;
  const here = findAccepted(children?.get('#')?.rules, topic, accept, query);
  if (start > topic.length) return here ?? findAccepted(rules, topic, accept, query);
  if (here !== undefined || children === undefined) return here;
  const slash = topic.indexOf('/', start);
  const end = slash < 0 ? topic.length : slash;
  const any = children.get('+');
  const hasLiterals = children.size > (any === undefined ? 0 : 1);
  const literal = hasLiterals ? children.get(topic.slice(start, end)) : undefined;
  // A level that is itself `+` must not double the search.
  const found = literal === any ? undefined : searchTopic(literal, topic, end + 1, accept, query);
  return found ?? searchTopic(any, topic, end + 1, accept, query);
}

function findAccepted<Query>(
  rules: readonly AccessRuleView[] | undefined,
  topic: string,
  accept: AcceptTopic<Query>,
  query: Query,
): AccessRuleView | undefined {
  if (rules !== undefined) for (const rule of rules) if (accept(rule, query, topic)) return rule;
  return undefined;
}
