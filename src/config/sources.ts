// Tracks the source of each value and formats issues as `file:line: key: message (hint)`.
import type { Path } from './schema-tree.ts';

export type Source =
  | { readonly kind: 'file'; readonly file: string; readonly line: number | undefined }
  | { readonly kind: 'environment'; readonly name: string }
  /** A value read from a file named by a `_FILE` variable. It is never displayed. */
  | { readonly kind: 'secret'; readonly name: string; readonly file: string }
  | { readonly kind: 'flag'; readonly flag: string }
  | { readonly kind: 'default' };

/** A configuration error or warning. */
export interface ConfigIssue {
  readonly source: Source;
  /** The dotted key, or empty if the issue concerns the whole file. */
  readonly key: string;
  readonly message: string;
  readonly hint?: string | undefined;
}

/** One-based line numbers by {@link pathKey}. */
export type KeyLines = ReadonlyMap<string, number>;

export function pathKey(path: Path): string {
  return JSON.stringify(path);
}

/** The unvalidated values from the file and overrides, with their sources. */
export interface RawConfig {
  readonly file: string;
  readonly values: RawTable;
  readonly lines: KeyLines;
  readonly overridden: Map<string, Source>;
  /**
   * The environment variables that the file references in non-secret keys. `secretVariables` lists those in secret
   * keys.
   */
  readonly variables: Set<string>;
  readonly secretVariables: Set<string>;
}

export type RawTable = { [key: string]: unknown };

export function isTable(value: unknown): value is RawTable {
  // Dates are the only other object type in TOML.
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !(value instanceof Date);
}

export function valueAt(tree: RawTable, path: Path): unknown {
  let value: unknown = tree;
  for (const step of path) {
    // Arrays are indexed the same way as tables.
    if (typeof value !== 'object' || value === null || !Object.hasOwn(value, step)) return undefined;
    value = (value as RawTable)[step];
  }
  return value;
}

/** Returns the source of a key, or of its closest enclosing table if the key is unset. */
export function sourceOf(tree: RawConfig, path: Path): Source {
  for (let length = path.length; length > 0; length--) {
    const key = pathKey(path.slice(0, length));
    const override = tree.overridden.get(key);
    if (override) return override;
    const line = tree.lines.get(key);
    if (line !== undefined) return { kind: 'file', file: tree.file, line };
  }
  return { kind: 'file', file: tree.file, line: undefined };
}

export function dottedKey(tree: RawTable, path: Path): string {
  let dotted = '';
  path.forEach((step, index) => {
    if (typeof step === 'string') {
      dotted += index === 0 ? step : `.${step}`;
      return;
    }
    const name = valueAt(tree, [...path.slice(0, index + 1), 'name']);
    dotted += typeof name === 'string' && name !== '' ? `.${name}` : `[${step}]`;
  });
  return dotted;
}

export function formatSource(source: Source): string {
  switch (source.kind) {
    case 'file':
      return source.line === undefined ? source.file : `${source.file}:${source.line}`;
    case 'environment':
    case 'secret':
      return source.name;
    case 'flag':
      return source.flag;
    case 'default':
      return 'default';
    default:
      throw new TypeError(`unknown source ${source satisfies never}`);
  }
}

export function formatIssue(issue: ConfigIssue): string {
  const sourceNamesKey = issue.source.kind === 'flag' && issue.source.flag.endsWith(` ${issue.key}`);
  const key = issue.key === '' || sourceNamesKey ? '' : `${issue.key}: `;
  const hint = issue.hint === undefined ? '' : ` (${issue.hint})`;
  // A quoted value may contain line breaks.
  return oneLine(`${formatSource(issue.source)}: ${key}${issue.message}${hint}`);
}

function oneLine(text: string): string {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: control characters must not reach the terminal.
  return text.replace(/[\u0000-\u001f\u007f-\u009f\u2028\u2029]/g, (character) => {
    return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
  });
}

/** Sorts file issues by line, followed by other issues in their original order. */
export function sortIssues(issues: readonly ConfigIssue[]): ConfigIssue[] {
  const rank = ({ source }: ConfigIssue) =>
    source.kind === 'file' ? (source.line ?? 0) : Number.MAX_SAFE_INTEGER;
  return [...issues].sort((left, right) => rank(left) - rank(right));
}
