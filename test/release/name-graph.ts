// A set of public names as a labelled graph. Only edge labels are compared, so the types and objects behind them can be
// renamed, split or merged freely.

/**
 * Edge labels by node. A node is keyed by the first path that reached it; the root is `''`. An edge leads to the node
 * `path + label`, unless it is written `label -> node`. Nodes without edges are omitted.
 */
export type NameGraph = Readonly<Record<string, readonly string[]>>;

/** An edge without a target is a leaf. */
export type Edge<Node> = readonly [label: string, target?: Node | undefined];

const ARROW = ' -> ';

/** Walks breadth first. Edges with the same label are merged, as needed for unions, overloads and array items. */
export function buildGraph<Node>(
  roots: readonly Edge<Node>[],
  edgesOf: (node: Node) => Edge<Node>[],
): NameGraph {
  const expanded = new Map<Node, { id: number; edges: Edge<Node>[] }>();
  const expand = (node: Node) => {
    if (!expanded.has(node)) expanded.set(node, { id: expanded.size, edges: edgesOf(node) });
    return expanded.get(node)!;
  };
  const graph: Record<string, string[]> = {};
  const pathByTargets = new Map<string, string>();
  const queue = [{ path: '', edges: roots }];
  for (const { path, edges } of queue) {
    graph[path] = [...new Set(edges.map(([label]) => label))].sort().map((label) => {
      const nodes = edges.flatMap(([name, node]) =>
        name === label && node !== undefined ? [expand(node)] : [],
      );
      const targets = [...new Set(nodes)].filter((target) => target.edges.length > 0);
      if (targets.length === 0) return label;
      const key = targets
        .map(({ id }) => id)
        .sort()
        .join();
      const known = pathByTargets.get(key);
      if (known !== undefined) return label + ARROW + known;
      pathByTargets.set(key, path + label);
      queue.push({ path: path + label, edges: targets.flatMap((target) => target.edges) });
      return label;
    });
  }
  return graph;
}

/** A graph of two levels: names, each with a list of further names. */
export function listGraph(lists: readonly Edge<readonly string[]>[]): NameGraph {
  return buildGraph(lists, (names) => names.map((name) => [` ${name}`]));
}

/** The paths that exist in `released` but not in `current`. */
export function missingNames(released: NameGraph, current: NameGraph): string[] {
  const missing: string[] = [];
  const visited = new Set<string>();
  const queue = [{ path: '', releasedNode: '', currentNode: '' }];
  for (const { path, releasedNode, currentNode } of queue) {
    const pair = releasedNode + ARROW + currentNode;
    if (visited.has(pair)) continue;
    visited.add(pair);
    const available = targetsOf(current, currentNode);
    for (const [label, target] of targetsOf(released, releasedNode)) {
      const match = available.get(label);
      if (match === undefined) missing.push(path + label);
      else queue.push({ path: path + label, releasedNode: target, currentNode: match });
    }
  }
  return missing;
}

/** The part of a graph that is reachable through the accepted labels. */
export function withLabels(graph: NameGraph, accepts: (label: string) => boolean): NameGraph {
  const edgesOf = (node: string): Edge<string>[] =>
    [...targetsOf(graph, node)].filter(([label]) => accepts(label));
  return buildGraph(edgesOf(''), edgesOf);
}

function targetsOf(graph: NameGraph, node: string): Map<string, string> {
  return new Map(
    (graph[node] ?? []).map((edge) => {
      const [label = '', target = node + label] = edge.split(ARROW);
      return [label, target];
    }),
  );
}
