// Rewrites alternative spellings of keys and values to the ones in the schema. Anything unrecognized is left unchanged
// for validation to report.
import { coerceString } from './interpolation.ts';
import type { Path, SchemaNode, TableNode, ValueNode } from './schema-tree.ts';
import {
  type ConfigIssue,
  dottedKey,
  isTable,
  pathKey,
  type RawConfig,
  type RawTable,
  sourceOf,
} from './sources.ts';

/**
 * Returns the tree with known keys in lower case and unquoted dotted keys joined: TOML parses `retention.ms = 1` as a table
 * `retention`, whereas the schema has one key `"retention.ms"`. A key given in two spellings is an issue.
 */
export function normalizeKeys(
  tree: RawConfig,
  schema: SchemaNode,
): { readonly tree: RawConfig; readonly issues: ConfigIssue[] } {
  const lines = new Map(tree.lines);
  const issues: ConfigIssue[] = [];
  const visit = (value: unknown, node: SchemaNode | undefined, originalPath: Path, path: Path): unknown => {
    const line = tree.lines.get(pathKey(originalPath));
    if (line !== undefined) lines.set(pathKey(path), line);
    if (node?.kind === 'tables' && Array.isArray(value)) {
      return value.map((element, index) =>
        visit(element, node.element, [...originalPath, index], [...path, index]),
      );
    }
    if (node?.kind !== 'table' || !isTable(value)) return value;
    const entries = new Map<string, unknown>();
    for (const [parts, child] of dottedEntries(value, node)) {
      const originalKey = parts.join('.');
      const key = node.keys.has(originalKey.toLowerCase()) ? originalKey.toLowerCase() : originalKey;
      const childPath = [...originalPath, ...parts];
      if (entries.has(key)) {
        issues.push({
          source: sourceOf(tree, childPath),
          key: dottedKey(tree.values, childPath),
          message: 'is set twice, in different spellings',
          hint: 'remove one',
        });
      } else entries.set(key, visit(child, node.keys.get(key), childPath, [...path, key]));
    }
    return Object.fromEntries(entries);
  };
  // Visiting a table returns a table.
  const values = visit(tree.values, schema, [], []) as RawTable;
  return { tree: { ...tree, values, lines }, issues };
}

/** Yields the entries of a table, descending into subtables whose name starts a dotted key of the schema. */
function* dottedEntries(
  table: RawTable,
  node: TableNode,
  prefix: readonly string[] = [],
): Generator<[parts: string[], value: unknown]> {
  for (const [key, value] of Object.entries(table)) {
    const parts = [...prefix, key];
    const start = `${parts.join('.').toLowerCase()}.`;
    if (isTable(value) && [...node.keys.keys()].some((schemaKey) => schemaKey.startsWith(start))) {
      yield* dottedEntries(value, node, parts);
    } else yield [parts, value];
  }
}

/** Normalizes enumerated values, quoted numbers and booleans, and 64-bit integers in place. */
export function normalizeValues(values: unknown, node: SchemaNode): void {
  if (node.kind === 'tables' && Array.isArray(values)) {
    for (const element of values) normalizeValues(element, node.element);
  }
  if (node.kind !== 'table' || !isTable(values)) return;
  for (const [key, value] of Object.entries(values)) {
    const child = node.keys.get(key);
    if (child?.kind === 'value') values[key] = normalizeValue(value, child);
    else if (child !== undefined) normalizeValues(value, child);
  }
}

function normalizeValue(value: unknown, node: ValueNode): unknown {
  // A string keeps every digit and, unlike a bigint, can be serialized as JSON.
  if (typeof value === 'bigint') return node.type === 'number-or-string' ? String(value) : Number(value);
  if (typeof value !== 'string') return value;
  if (node.type === 'number' || node.type === 'boolean') return coerceString(node, value);
  return node.choices.find((choice) => normalizeChoice(choice) === normalizeChoice(value)) ?? value;
}

/** Ignores letter case, and the order and spacing of a list such as `delete, compact`. */
function normalizeChoice(choice: string): string {
  return choice
    .toLowerCase()
    .split(',')
    .map((item) => item.trim())
    .sort()
    .join();
}
