// A trie of topic filters. The separator and wildcards are configurable, as in mqemitter.

export interface FilterSyntax {
  readonly separator: string;
  /** Matches one level. */
  readonly wildcardOne: string;
  /** Matches zero or more trailing levels. */
  readonly wildcardSome: string;
  /** Whether `wildcardOne` matches an empty level. */
  readonly matchEmptyLevels: boolean;
}

export const MQTT_SYNTAX: FilterSyntax = {
  separator: '/',
  wildcardOne: '+',
  wildcardSome: '#',
  matchEmptyLevels: true,
};

interface Node<Value> {
  readonly children: Map<string, Node<Value>>;
  readonly values: Value[];
}

export class FilterTree<Value> {
  readonly #syntax: FilterSyntax;
  readonly #root: Node<Value> = newNode();

  constructor(syntax: FilterSyntax = MQTT_SYNTAX) {
    this.#syntax = syntax;
  }

  add(filter: string, value: Value): void {
    let node = this.#root;
    for (const level of filter.split(this.#syntax.separator)) {
      const child = node.children.getOrInsertComputed(level, newNode);
      node = child;
    }
    node.values.push(value);
  }

  /** Removes the filter's first value that satisfies `predicate`, or all its values if `predicate` is undefined. */
  remove(filter: string, predicate: ((value: Value) => boolean) | undefined): void {
    const path: (readonly [Node<Value>, string])[] = [];
    let node: Node<Value> | undefined = this.#root;
    for (const level of filter.split(this.#syntax.separator)) {
      path.push([node, level]);
      node = node.children.get(level);
      if (node === undefined) return;
    }
    const index = predicate === undefined ? 0 : node.values.findIndex(predicate);
    if (index >= 0) node.values.splice(index, predicate === undefined ? node.values.length : 1);
    // Prunes empty nodes from the leaf up.
    for (const [parent, level] of path.toReversed()) {
      const child = parent.children.get(level);
      if (child === undefined || child.values.length > 0 || child.children.size > 0) return;
      parent.children.delete(level);
    }
  }

  /** Returns the values of all filters that match the topic, wildcard matches first. */
  match(topic: string): Value[] {
    const { separator, wildcardOne, wildcardSome, matchEmptyLevels } = this.#syntax;
    const matches: Value[] = [];
    let nodes = [this.#root];
    for (const level of topic.split(separator)) {
      const next: Node<Value>[] = [];
      for (const node of nodes) {
        collect(matches, node.children.get(wildcardSome));
        const wildcard = level !== '' || matchEmptyLevels ? node.children.get(wildcardOne) : undefined;
        if (wildcard !== undefined) next.push(wildcard);
        const exact = node.children.get(level);
        // Avoids a double match when a topic level is itself a wildcard character.
        if (exact !== undefined && exact !== wildcard && level !== wildcardSome) next.push(exact);
      }
      nodes = next;
    }
    for (const node of nodes) {
      collect(matches, node.children.get(wildcardSome));
      for (const value of node.values) matches.push(value);
    }
    return matches;
  }
}

function collect<Value>(matches: Value[], node: Node<Value> | undefined): void {
  if (node !== undefined) for (const value of node.values) matches.push(value);
}

function newNode<Value>(): Node<Value> {
  return { children: new Map(), values: [] };
}
