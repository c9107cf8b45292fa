// Loads the configuration: file → `${NAME}` → environment → flags → schema → cross-field rules → resolved values. All
// issues are collected and reported together.

import { readFile, stat } from 'node:fs/promises';
import path from 'node:path';
import { ParseError } from 'toml-eslint-parser';
import { accessWarnings } from './access.ts';
import type { BrokerConfig } from './broker-config.ts';
import { DATA_DIR_PATH, expandDataDirectory, expandHome } from './data-directory.ts';
import { type Environment, interpolate } from './interpolation.ts';
import { mappingWarnings } from './mappings.ts';
import { overrideFromEnvironment, overrideFromFlags } from './overrides.ts';
import { type LogConfig, resolveBroker } from './resolve.ts';
import { findRuleViolations } from './rules.ts';
import { configSchema, type ValidatedConfig } from './schema.ts';
import { schemaIssues } from './schema-issues.ts';
import { type Path, schemaTree } from './schema-tree.ts';
import {
  type ConfigIssue,
  dottedKey,
  formatSource,
  pathKey,
  type RawConfig,
  type RawTable,
  sortIssues,
  sourceOf,
  valueAt,
} from './sources.ts';
import { normalizeKeys, normalizeValues } from './spellings.ts';
import { decodeText, LONE_CARRIAGE_RETURN, NO_BREAK_SPACE } from './text-files.ts';
import { parseToml } from './toml-document.ts';
import { disableUnconfiguredMechanisms } from './unconfigured-mechanisms.ts';
import { NO_JIT } from './value-kinds.ts';
import { overlappingVolumes } from './volumes.ts';

export interface LoadedConfig {
  readonly file: string;
  /** The absolute path of the file's directory. Undefined for an embedded hub. */
  readonly directory: string | undefined;
  readonly broker: BrokerConfig;
  readonly log: LogConfig;
  /** The validated values from which `broker` and `log` were resolved. */
  readonly validated: ValidatedConfig;
  /** The values before validation, with their sources. */
  readonly raw: RawConfig;
  /** Problems that do not prevent a start. */
  readonly warnings: readonly ConfigIssue[];
}

export type ConfigResult =
  | { readonly config: LoadedConfig; readonly issues?: undefined }
  | { readonly config?: undefined; readonly issues: readonly ConfigIssue[] };

export interface LoadOptions {
  /** Shown verbatim in messages and resolved against `workingDirectory`. */
  readonly file: string;
  readonly environment: Environment;
  /** The variables that keys other than secrets may reference. Defaults to `environment`. */
  readonly publicEnvironment?: Environment;
  /** `section.key=value`, from flags. */
  readonly settings: readonly string[];
  /** The base for relative paths. */
  readonly workingDirectory: string;
  /** An embedded hub needs no listener and gets no default listeners. */
  readonly isEmbedded?: boolean;
  /** Rejects a file without `[[listener]]` instead of adding the default listeners. */
  readonly requiresListener?: boolean;
}

/** The same listeners as in config/polylog.toml. */
const DEFAULT_LISTENERS = [
  { name: 'kafka', protocol: 'kafka', bind: '127.0.0.1:9092' },
  { name: 'mqtt', protocol: 'mqtt', bind: '127.0.0.1:1883' },
  { name: 'mqtt-ws', protocol: 'mqtt-ws', bind: '127.0.0.1:8083' },
  { name: 'admin', protocol: 'http', bind: '127.0.0.1:9640' },
];

/** Guards against reading a wrong file, such as a log, into memory. */
const FILE_BYTES_MAX = 16 * 1024 ** 2;

export async function loadConfig(options: LoadOptions): Promise<ConfigResult> {
  const text = await readConfigFile(options.file, options.workingDirectory);
  if (typeof text !== 'string') return { issues: [text] };
  return readConfig(text, options);
}

/**
 * Reads a file's unvalidated values, in the form that an embedded hub takes, or returns the issues.
 * @param edit changes the values before their variables are substituted
 */
export async function loadValues(
  options: LoadOptions,
  edit: (values: RawTable) => void,
): Promise<RawTable | ConfigIssue[]> {
  const text = await readConfigFile(options.file, options.workingDirectory);
  const document = typeof text === 'string' ? parseDocument(text, options) : text;
  if ('message' in document) return [document];
  const schema = schemaTree(configSchema);
  const { tree, issues } = normalizeKeys(document, schema);
  edit(tree.values);
  issues.push(...interpolate(tree, schema, { ...options, configDirectory: directoryOf(options) }));
  normalizeValues(tree.values, schema);
  // The hub substitutes again.
  return issues.length > 0 ? issues : JSON.parse(JSON.stringify(tree.values).replaceAll('${', () => '$${'));
}

/** Like {@link loadConfig}, but takes the file's content. */
export function readConfig(text: string, options: LoadOptions): ConfigResult {
  const document = parseDocument(text, options);
  if ('message' in document) return { issues: [document] };
  const schema = schemaTree(configSchema);
  const { tree, issues } = normalizeKeys(document, schema);
  if (options.isEmbedded !== true && options.requiresListener !== true) addDefaultListeners(tree);
  const dataDirTemplate = valueAt(tree.values, DATA_DIR_PATH);
  issues.push(...interpolate(tree, schema, { ...options, configDirectory: directoryOf(options) }));
  const fromEnvironment = overrideFromEnvironment(tree, schema, options.environment);
  issues.push(...fromEnvironment.issues);
  issues.push(...overrideFromFlags(tree, schema, options.settings));
  normalizeValues(tree.values, schema);
  const warnings = [
    ...fromEnvironment.warnings,
    ...expandDataDirectory(tree, dataDirTemplate, options),
    ...disableUnconfiguredMechanisms(tree),
  ];
  const parsed = configSchema.safeParse(tree.values, NO_JIT);
  if (!parsed.success) issues.push(...schemaIssues(tree, schema, parsed.error.issues));
  for (const { path: keyPath, ...violation } of findRuleViolations(tree.values, options)) {
    issues.push({ source: sourceOf(tree, keyPath), key: dottedKey(tree.values, keyPath), ...violation });
  }
  if (!parsed.success || issues.length > 0)
    return { issues: sortIssues(firstIssuePerKey(issues)).map(redactSecret).map(hintAtNoBreakSpace) };
  const doubtful = [...accessWarnings(parsed.data.access), ...mappingWarnings(parsed.data.mapping)];
  for (const { path: keyPath, ...warning } of doubtful) {
    warnings.push({ source: sourceOf(tree, keyPath), key: dottedKey(tree.values, keyPath), ...warning });
  }
  const config = resolve(parsed.data, tree, warnings, options);
  const { logDirs = [], dataDirectory, cluster } = config.broker;
  const others = { 'server.data_dir': dataDirectory, 'cluster.shared_dir': cluster?.sharedDirectory };
  for (const { path: keyPath, ...violation } of overlappingVolumes(logDirs, others)) {
    issues.push({ source: sourceOf(tree, keyPath), key: dottedKey(tree.values, keyPath), ...violation });
  }
  return issues.length > 0 ? { issues } : { config };
}

/** Symbolic links are not resolved, because Kubernetes deletes their targets whenever it updates a mounted Secret. */
function directoryOf({ file, workingDirectory, isEmbedded }: LoadOptions): string | undefined {
  return isEmbedded === true ? undefined : path.dirname(path.resolve(workingDirectory, expandHome(file)));
}

/** A quoted value that contains a no-break space looks valid in the message. */
function hintAtNoBreakSpace(issue: ConfigIssue): ConfigIssue {
  if (!NO_BREAK_SPACE.test(issue.key + issue.message)) return issue;
  return { ...issue, hint: 'it contains a non-breaking space; remove it or use a plain space' };
}

function addDefaultListeners(tree: RawConfig): void {
  if (tree.values['listener'] !== undefined) return;
  tree.values['listener'] = structuredClone(DEFAULT_LISTENERS);
  tree.overridden.set(pathKey(['listener']), { kind: 'default' });
}

function resolve(
  validated: ValidatedConfig,
  raw: RawConfig,
  warnings: readonly ConfigIssue[],
  options: LoadOptions,
): LoadedConfig {
  const locate = (path: Path) => formatSource(sourceOf(raw, path));
  const broker = resolveBroker(validated, options.workingDirectory, locate);
  return {
    file: options.file,
    directory: directoryOf(options),
    broker,
    log: validated.log,
    validated,
    raw,
    warnings,
  };
}

export async function readConfigFile(file: string, workingDirectory: string): Promise<string | ConfigIssue> {
  const source = { kind: 'file', file, line: undefined } as const;
  try {
    const absolute = path.resolve(workingDirectory, expandHome(file));
    const { size } = await stat(absolute);
    if (size > FILE_BYTES_MAX)
      return { source, key: '', message: `is too large: ${size} bytes, the limit is ${FILE_BYTES_MAX}` };
    const text = decodeText(await readFile(absolute));
    if (typeof text === 'string') return text;
    return { source: { ...source, line: text.line }, key: '', message: text.message, hint: text.hint };
  } catch (error) {
    return { source, key: '', message: describeReadError(error) };
  }
}

function describeReadError(error: unknown): string {
  const code = error instanceof Error && 'code' in error ? error.code : undefined;
  switch (code) {
    case 'ENOENT':
      return 'no such file';
    case 'EACCES':
      return 'permission denied';
    case 'EISDIR':
      return 'is a directory';
    default:
      return `cannot be read: ${error instanceof Error ? error.message : String(error)}`;
  }
}

function parseDocument(text: string, { file, isEmbedded }: LoadOptions): RawConfig | ConfigIssue {
  const issue = (message: string, hint: string, line?: number): ConfigIssue => ({
    source: { kind: 'file', file, line },
    key: '',
    message,
    hint,
  });
  // The parser would end a comment at a lone CR, which TOML forbids.
  if (LONE_CARRIAGE_RETURN.test(text)) return issue('has CR-only line ends', 'save it with LF or CRLF');
  // An empty file is usually a failed copy, and the default retention could delete data that the real file keeps.
  if (isEmbedded !== true && text.replace(/#.*/g, '').trim() === '')
    return issue('has no settings', 'to use the defaults, add a line such as [server]');
  try {
    const { values, lines } = parseToml(text);
    return {
      file,
      values,
      // Embedded options have no line numbers.
      lines: isEmbedded === true ? new Map() : lines,
      overridden: new Map(),
      variables: new Set(),
      secretVariables: new Set(),
    };
  } catch (error) {
    if (error instanceof RangeError)
      return issue(
        'has a value that is too long or too deeply nested',
        'keep a string below 100,000 characters',
      );
    if (!(error instanceof ParseError)) throw error;
    const { message, lineNumber, column } = error;
    const reason = message.charAt(0).toLowerCase() + message.slice(1);
    return issue(`invalid TOML: ${reason}`, syntaxHint(text, lineNumber, column + 1), lineNumber);
  }
}

/**
 * Returns the column of a syntax error, and points out a non-breaking space or typographic quote there. Both are common
 * in pasted text and hard to see in an editor.
 */
function syntaxHint(text: string, line: number, column: number): string {
  const lines = text.split('\n');
  const content = lines[line - 1] ?? '';
  if (content.startsWith('```')) return 'this line is a Markdown code fence; remove it';
  const header = /^\s*(\[[^[\]]+\])\s*(#|$)/.exec(content)?.[1];
  const earlier = header
    ? lines.slice(0, line - 1).findLastIndex((each) => each.trim().startsWith(header))
    : -1;
  if (earlier >= 0) return `${header} is already on line ${earlier + 1}; move these keys there`;
  const character = content.charAt(column - 1);
  // The parser may report the start of the key or value that contains the space.
  const spaceIndex = content
    .replace(/"[^"]*"|'[^']*'|#.*/g, (quoted) => ' '.repeat(quoted.length))
    .search(NO_BREAK_SPACE);
  if (spaceIndex >= 0) return `column ${spaceIndex + 1} is a non-breaking space; use a plain space`;
  if (/[\u2018-\u201E]/.test(character)) return `column ${column} is a typographic quote; use "`;
  if (/^[^"'#]*=\s*\d[\d.]* ?[a-z]+\s*(#.*)?$/i.test(content.trimEnd()))
    return `column ${column}; put a value with a unit in quotes, as in "30s"`;
  return `column ${column}`;
}

/** Redacts an issue about a secret, because messages quote the invalid value. */
function redactSecret(issue: ConfigIssue): ConfigIssue {
  if (issue.source.kind !== 'secret' || issue.key === '') return issue;
  return {
    ...issue,
    message: `${issue.source.file} contains an invalid value for this key`,
    hint: undefined,
  };
}

/** Keeps the first issue per key. An unset variable would otherwise also be reported by the schema. */
function firstIssuePerKey(issues: readonly ConfigIssue[]): ConfigIssue[] {
  const seen = new Set<string>();
  return issues.filter((issue) => {
    if (issue.key === '') return true;
    if (seen.has(issue.key)) return false;
    seen.add(issue.key);
    return true;
  });
}
