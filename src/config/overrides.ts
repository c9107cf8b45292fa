// Applies overrides: `POLYLOG__SECTION__KEY`, `POLYLOG__SECTION__KEY_FILE` (reads the value from a file) and `--set
// section.key=value`. Array elements are addressed by name, as in `POLYLOG__LISTENER__kafka__BIND`.
import { readFileSync, statSync } from 'node:fs';
import { expandHome } from './data-directory.ts';
import { coerceString, type Environment } from './interpolation.ts';
import { nearest } from './nearest.ts';
import type { Path, SchemaNode, ValueNode } from './schema-tree.ts';
import {
  type ConfigIssue,
  isTable,
  pathKey,
  type RawConfig,
  type RawTable,
  type Source,
  valueAt,
} from './sources.ts';
import { decodeSecret, NO_BREAK_SPACE, secretOddity } from './text-files.ts';

const ENVIRONMENT_PREFIX = 'POLYLOG__';
const FILE_SUFFIX = '_FILE';
const SECRET_BYTES_MAX = 64 * 1024;

/** The key syntax of environment variables or of flags. */
interface KeySyntax {
  readonly separator: string;
  normalize(key: string): string;
}

const ENVIRONMENT_SYNTAX: KeySyntax = {
  separator: '__',
  normalize: (key) => key.toUpperCase().replace(/[.-]/g, '_'),
};

const FLAG_SYNTAX: KeySyntax = { separator: '.', normalize: (key) => key };

export function overrideFromEnvironment(
  tree: RawConfig,
  schema: SchemaNode,
  environment: Environment,
): { readonly issues: ConfigIssue[]; readonly warnings: ConfigIssue[] } {
  const issues: ConfigIssue[] = [];
  const warnings: ConfigIssue[] = [];
  for (const name of Object.keys(environment).sort()) {
    const text = environment[name];
    if (!name.startsWith(ENVIRONMENT_PREFIX) || text === undefined) continue;
    const issue = overrideByVariable(tree, schema, name, text, warnings);
    if (issue) issues.push(issue);
  }
  return { issues, warnings };
}

function overrideByVariable(
  tree: RawConfig,
  schema: SchemaNode,
  name: string,
  text: string,
  warnings: ConfigIssue[],
): ConfigIssue | undefined {
  const source = { kind: 'environment', name } as const;
  const key = name.slice(ENVIRONMENT_PREFIX.length);
  const lookup = findKey(tree.values, schema, key, ENVIRONMENT_SYNTAX);
  const valueKey = key.endsWith(FILE_SUFFIX) ? key.slice(0, -FILE_SUFFIX.length) : undefined;
  if (!('message' in lookup) || valueKey === undefined)
    return override(tree, schema, source, key, text, ENVIRONMENT_SYNTAX);
  const fileTarget = findKey(tree.values, schema, valueKey, ENVIRONMENT_SYNTAX);
  if ('message' in fileTarget) return { source, key: '', ...fileTarget };
  if (tree.overridden.has(pathKey(fileTarget.path))) {
    const hint = `unset it or ${ENVIRONMENT_PREFIX}${valueKey}`;
    return { source, key: '', message: 'sets the same key as another variable', hint };
  }
  const secret = readSecret(expandHome(text));
  if ('problem' in secret) return { source, key: '', message: secret.problem };
  const oddity = secretOddity(secret.text);
  if (oddity !== undefined) warnings.push({ source, key: '', message: `${text} ${oddity}` });
  return override(
    tree,
    schema,
    { kind: 'secret', name, file: text },
    valueKey,
    secret.text,
    ENVIRONMENT_SYNTAX,
  );
}

function readSecret(file: string): { readonly text: string } | { readonly problem: string } {
  try {
    const bytes = statSync(file).size;
    if (bytes > SECRET_BYTES_MAX)
      return { problem: `${file} is too large: ${bytes} bytes, the limit is ${SECRET_BYTES_MAX}` };
    const text = decodeSecret(readFileSync(file));
    if (typeof text !== 'string') return { problem: `${file} ${text.message} (${text.hint})` };
    if (!NO_BREAK_SPACE.test(text)) return { text };
    return {
      problem: `${file} contains a no-break space (remove it, or pass the value in an environment variable)`,
    };
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    return { problem: `cannot read the file: ${reason}` };
  }
}

/** @param settings as given to `--set`: `section.key=value`. */
export function overrideFromFlags(
  tree: RawConfig,
  schema: SchemaNode,
  settings: readonly string[],
): ConfigIssue[] {
  const issues: ConfigIssue[] = [];
  for (const setting of settings) {
    const equals = setting.indexOf('=');
    const key = equals < 0 ? setting : setting.slice(0, equals);
    const source = { kind: 'flag', flag: `--set ${key}` } as const;
    const issue =
      equals < 0
        ? { source, key: '', message: 'has no value', hint: 'write --set section.key=value' }
        : override(tree, schema, source, unquote(key.trim()), setting.slice(equals + 1), FLAG_SYNTAX);
    if (issue) issues.push(issue);
  }
  return issues;
}

/** Removes pairs of TOML quotes: `config."retention.ms"` gives `config.retention.ms`. */
function unquote(text: string): string {
  return text.replace(/(["'])(.*?)\1/g, '$2');
}

function override(
  tree: RawConfig,
  schema: SchemaNode,
  source: Source,
  key: string,
  text: string,
  syntax: KeySyntax,
): ConfigIssue | undefined {
  const lookup = findKey(tree.values, schema, key, syntax);
  if ('message' in lookup) return { source, key: '', ...lookup };
  // Quotes and spaces can be part of free text, but not of a number, duration, size, address or choice.
  const isFreeText = lookup.node.type === 'list' || ['string', 'path'].includes(lookup.node.form);
  setValue(tree.values, lookup.path, coerceString(lookup.node, isFreeText ? text : unquote(text.trim())));
  tree.overridden.set(pathKey(lookup.path), source);
  return undefined;
}

type KeyLookup =
  { readonly path: Path; readonly node: ValueNode } | { readonly message: string; readonly hint?: string };

function findKey(values: RawTable, schema: SchemaNode, key: string, syntax: KeySyntax): KeyLookup {
  let node = schema;
  let path: Path = [];
  let remainingKey = key;
  const matchedPrefix = () => key.slice(0, key.length - remainingKey.length);
  for (;;) {
    const steps = childSteps(values, node, path);
    const step = longestMatch(steps, remainingKey, syntax);
    if (!step) {
      const word = remainingKey.split(syntax.separator, 1)[0]!;
      if (node.kind === 'tables') return unknownElement(path, word, steps);
      const closest = nearest(
        syntax.normalize(word),
        steps.map(([name]) => syntax.normalize(name)),
      );
      const closestKey = steps.find(([name]) => syntax.normalize(name) === closest)?.[0];
      if (closestKey === undefined) {
        const validKeys = steps.map(([name]) => syntax.normalize(name)).join(', ');
        return { message: 'unknown key', hint: `valid keys: ${validKeys}` };
      }
      const prefix = syntax === ENVIRONMENT_SYNTAX ? ENVIRONMENT_PREFIX : '';
      const suggestion = `${prefix}${matchedPrefix()}${syntax.normalize(closestKey)}${remainingKey.slice(word.length)}`;
      return { message: 'unknown key', hint: `did you mean ${suggestion}?` };
    }
    const [name, segment, child] = step;
    node = child;
    path = [...path, segment];
    if (remainingKey.length === name.length) {
      if (node.kind === 'value') return { path, node };
      const childKeys = childSteps(values, node, path).map(([childKey]) => childKey);
      return { message: 'is a table, not a value', hint: `set one of its keys: ${childKeys.join(', ')}` };
    }
    remainingKey = remainingKey.slice(name.length + syntax.separator.length);
  }
}

type PathStep = readonly [name: string, at: string | number, child: SchemaNode];

/** Lists the children of `path`: a table's keys or the names of an array's elements. */
function childSteps(values: RawTable, node: SchemaNode, path: Path): PathStep[] {
  if (node.kind === 'table') return [...node.keys].map(([key, child]) => [key, key, child] as const);
  if (node.kind === 'value') return [];
  const elements = valueAt(values, path);
  const steps: PathStep[] = [];
  if (!Array.isArray(elements)) return steps;
  elements.forEach((element: unknown, index) => {
    const name = isTable(element) ? element['name'] : undefined;
    if (typeof name === 'string') steps.push([name, index, node.element]);
  });
  return steps;
}

/** Picks the longest match, because keys may contain the separator (`segment.bytes`, a topic `a__b`). */
function longestMatch(
  steps: readonly PathStep[],
  remainingKey: string,
  syntax: KeySyntax,
): PathStep | undefined {
  const normalized = syntax.normalize(remainingKey);
  let best: PathStep | undefined;
  for (const step of steps) {
    const name = syntax.normalize(step[0]);
    const matches = normalized === name || normalized.startsWith(name + syntax.separator);
    if (matches && name.length > (best?.[0].length ?? -1)) best = step;
  }
  return best;
}

function unknownElement(path: Path, word: string, steps: readonly PathStep[]): KeyLookup {
  const names = steps.map(([name]) => name);
  return {
    message: `no [[${path.join('.')}]] is named "${word}"`,
    hint: names.length === 0 ? 'the file has none' : `valid names: ${names.join(', ')}`,
  };
}

/** Creates missing parent tables. A parent of the wrong type is left for schema validation to report. */
function setValue(values: RawTable, path: Path, value: unknown): void {
  let target = values;
  for (const step of path.slice(0, -1)) {
    if (!Object.hasOwn(target, step)) target[step] = {};
    const next = target[step];
    if (typeof next !== 'object' || next === null) return;
    // Arrays are indexed the same way as tables.
    target = next as RawTable;
  }
  target[path[path.length - 1]!] = value;
}
