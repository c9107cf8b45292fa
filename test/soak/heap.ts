// Attributes the bytes of a heap snapshot to the class fields that hold them.
import { readFileSync } from 'node:fs';

interface Snapshot {
  readonly snapshot: {
    readonly meta: { node_fields: string[]; node_types: [string[]]; edge_types: [string[]] };
  };
  readonly nodes: number[];
  readonly edges: number[];
  readonly strings: string[];
}

const EDGE_FIELDS = 3;
/** Compiled code and its feedback grow while the process warms up, and hold no data. */
const CODE_TYPES = new Set(['code', 'object shape']);
/** Small buffers of many fields share a slab, so the field that reaches it first is a matter of chance. */
const SLABS_PART = "slabs of Node's buffer pool";
/** A slab is larger than `Buffer.poolSize`, because Node pads it for alignment. */
const SLAB_BYTES = Buffer.allocUnsafe(1).buffer.byteLength;
const CONTAINERS =
  /^(?:Object|Array|Map|Set|WeakMap|WeakSet|Promise|Buffer|\w+Array|ArrayBuffer|system \/ .*)$/;

/** Returns bytes, including those of buffers, by the last `Class.field` on each object's shortest path from a root. */
export function heapByField(path: string): Record<string, number> {
  const { snapshot, nodes, edges, strings }: Snapshot = JSON.parse(readFileSync(path, 'utf8'));
  const { node_fields: fields, node_types, edge_types } = snapshot.meta;
  const field = (name: string) => {
    const position = fields.indexOf(name);
    return (node: number) => nodes[node * fields.length + position]!;
  };
  const [typeOf, nameOf, sizeOf, edgeCountOf] = ['type', 'name', 'self_size', 'edge_count'].map(field);
  const firstEdges = [0];
  for (let node = 0; node < nodes.length / fields.length; node++)
    firstEdges.push(firstEdges[node]! + edgeCountOf!(node) * EDGE_FIELDS);
  const bytes: Record<string, number> = {};
  // A Map visits the entries that are added during its iteration, which makes this a breadth-first search.
  const labels = new Map([[0, 'other']]);
  for (const [node, label] of labels) {
    const type = node_types[0][typeOf!(node)]!;
    const name = strings[nameOf!(node)]!;
    if (CODE_TYPES.has(type)) continue;
    const isSlab = type === 'native' && sizeOf!(node) === SLAB_BYTES;
    const part = isSlab ? SLABS_PART : label;
    bytes[part] = (bytes[part] ?? 0) + sizeOf!(node);
    const isInstance = type === 'object' && !CONTAINERS.test(name);
    for (let edge = firstEdges[node]!; edge < firstEdges[node + 1]!; edge += EDGE_FIELDS) {
      const edgeType = edge_types[0][edges[edge]!];
      const child = edges[edge + 2]! / fields.length;
      if (edgeType === 'weak' || labels.has(child)) continue;
      labels.set(
        child,
        isInstance && edgeType === 'property' ? `${name}.${strings[edges[edge + 1]!]}` : label,
      );
    }
  }
  return bytes;
}
