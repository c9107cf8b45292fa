// Parses a TOML document into its values and their positions.

import { type AST, parseTOML } from 'toml-eslint-parser';
import type { Path } from './schema-tree.ts';
import { type KeyLines, pathKey } from './sources.ts';

interface Span {
  readonly start: number;
  readonly end: number;
}

type Table = Record<string | number, unknown>;

export interface TomlDocument {
  /** An integer beyond the safe range is a bigint. */
  readonly values: Table;
  readonly lines: KeyLines;
  /** The offsets of each value, and of each table from its header to its last value, by {@link pathKey} in lower case. */
  readonly spans: ReadonlyMap<string, Span>;
}

/** @throws the parser's `ParseError`, or a `RangeError` if a value exceeds the parser's stack */
export function parseToml(text: string): TomlDocument {
  const values = newTable();
  const lines = new Map<string, number>();
  const spans = new Map<string, Span>();

  /** Stores the node's value, and creates the tables and arrays that lead to it. */
  function define(path: Path, node: AST.TOMLTable | AST.TOMLContentNode): void {
    let parent = values;
    for (const [index, key] of path.entries()) {
      if (parent[key] === undefined) {
        const next = path[index + 1];
        parent[key] = next === undefined ? initialValue(node) : typeof next === 'number' ? [] : newTable();
        lines.set(pathKey(path.slice(0, index + 1)), node.loc.start.line);
      }
      parent = parent[key] as Table;
    }
    spans.set(pathKey(path).toLowerCase(), { start: node.range[0], end: node.range[1] });
    if (node.type === 'TOMLArray')
      for (const [index, item] of node.elements.entries()) define([...path, index], item);
    else if (node.type !== 'TOMLValue')
      for (const pair of node.body) define([...path, ...keysOf(pair)], pair.value);
  }

  for (const node of parseTOML(text, { tomlVersion: '1.1' }).body[0].body) {
    if (node.type === 'TOMLTable') define(node.resolvedKey, node);
    else define(keysOf(node), node.value);
  }
  return { values, lines, spans };
}

/** Without a prototype, `__proto__` is an ordinary key. The parser's `getStaticTOMLValue` would write to the prototype. */
function newTable(): Table {
  return Object.create(null);
}

function initialValue(node: AST.TOMLTable | AST.TOMLContentNode): unknown {
  if (node.type !== 'TOMLValue') return node.type === 'TOMLArray' ? [] : newTable();
  return node.kind === 'integer' && !Number.isSafeInteger(node.value) ? node.bigint : node.value;
}

function keysOf({ key }: AST.TOMLKeyValue): string[] {
  return key.keys.map((part) => (part.type === 'TOMLBare' ? part.name : part.value));
}
