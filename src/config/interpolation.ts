// Substitutes `${NAME}`, `${NAME:default}` and `${NAME:-default}` from the environment. Substitution runs after
// parsing, so a variable cannot inject a key or a table.
import { isSecret, nodeAt, type Path, type SchemaNode } from './schema-tree.ts';
import { type ConfigIssue, dottedKey, isTable, type RawConfig, type RawTable, sourceOf } from './sources.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

/** The directory of the configuration file, unless the environment or the reference's default gives another value. */
export const CONFIG_DIR_VARIABLE = 'POLYLOG_CONFIG_DIR';

interface Variables {
  readonly environment: Environment;
  /** The variables that keys other than secrets may reference. */
  readonly publicEnvironment?: Environment;
  readonly configDirectory: string | undefined;
  readonly isEmbedded?: boolean;
}

interface SubstituteOptions {
  readonly isEmbedded?: boolean | undefined;
  readonly keepDash: boolean;
  readonly holdsSecret?: boolean;
  readonly configDirectory?: string | undefined;
}

/** Substitutes in place and converts each changed value to the type of its key. */
export function interpolate(
  tree: RawConfig,
  schema: SchemaNode,
  { environment, publicEnvironment = environment, configDirectory, isEmbedded }: Variables,
): ConfigIssue[] {
  const issues: ConfigIssue[] = [];
  const visit = (value: unknown, path: Path): unknown => {
    if (typeof value === 'string') return replace(value, path);
    if (Array.isArray(value)) return value.map((element, index) => visit(element, [...path, index]));
    if (isTable(value)) for (const key of Object.keys(value)) value[key] = visit(value[key], [...path, key]);
    return value;
  };
  const replace = (text: string, path: Path): unknown => {
    // For retention settings, `${NAME:-1}` defaults to -1 (unlimited). Shell syntax would give 1 ms or 1 byte, which
    // would delete the data.
    const keepDash = /retention\.(?:ms|bytes)$/.test(String(path.at(-1))) && /^\$\{\w+:-[12]\}$/.test(text);
    const options = { keepDash, configDirectory, isEmbedded };
    const result = isSecret(nodeAt(schema, path))
      ? substitute(text, environment, tree.secretVariables, { ...options, holdsSecret: true })
      : substitute(text, publicEnvironment, tree.variables, options);
    for (const problem of result.problems) {
      issues.push({ source: sourceOf(tree, path), key: dottedKey(tree.values, path), ...problem });
    }
    return result.text === text ? text : coerceString(nodeAt(schema, path), result.text);
  };
  visit(tree.values satisfies RawTable, []);
  return issues;
}

/**
 * Replaces the variables in one string and adds their names to `referencedNames`. As in a shell, the default after `:-` also applies
 * to an empty variable. With `keepDash`, the dash is the first character of the default instead.
 */
export function substitute(
  text: string,
  environment: Environment,
  referencedNames: Set<string>,
  { keepDash, holdsSecret = false, configDirectory, isEmbedded }: SubstituteOptions,
) {
  const problems: { message: string; hint: string }[] = [];
  const replaced = text.replace(
    /\$\$\{|\$\{(?:([A-Za-z_][A-Za-z0-9_]*)(:[^}]*)?\})?/g,
    (match, name: string | undefined, fallback: string | undefined) => {
      if (match === '$${') return '${';
      if (name === undefined) {
        problems.push({
          message: '"${" does not start a valid variable reference',
          // biome-ignore lint/suspicious/noTemplateCurlyInString: the hint shows the variable syntax.
          hint: 'write "${NAME}" or "${NAME:default}", or escape it as "$${"',
        });
        return match;
      }
      referencedNames.add(name);
      if (!keepDash && fallback?.startsWith(':-')) return environment[name] || fallback.slice(2);
      const builtIn = name === CONFIG_DIR_VARIABLE ? configDirectory : undefined;
      const value = environment[name] ?? fallback?.slice(1) ?? builtIn;
      if (value === undefined && isEmbedded) {
        problems.push({
          message:
            name === CONFIG_DIR_VARIABLE
              ? `environment variable ${name} is not set, and an embedded hub has no file`
              : `an embedded hub does not read ${name} from the environment`,
          hint: 'pass the value itself, or give startTestPolylog a configFile',
        });
      } else if (value === undefined) {
        problems.push({
          message: `environment variable ${name} is not set`,
          hint: holdsSecret ? 'set it to the secret' : `set it or write "\${${name}:default}"`,
        });
      }
      return value ?? match;
    },
  );
  return { text: replaced, problems };
}

/** Converts a string to the type of its key. An unconvertible string is returned unchanged. */
export function coerceString(node: SchemaNode | undefined, text: string): unknown {
  if (node?.kind !== 'value') return text;
  if (node.type === 'boolean' && /^(?:true|false)$/i.test(text)) return text.toLowerCase() === 'true';
  if (node.type === 'number' && /^-?\d{1,15}(?:\.\d+)?$/.test(text)) return Number(text);
  if (node.type === 'list')
    return text === '' ? [] : text.split(',').map((item) => coerceString(node.item, item.trim()));
  return node.type === 'map' ? (parseMap(text) ?? text) : text;
}

/** Reads `a=1,b=2`, with or without the braces and quotes of TOML. */
function parseMap(text: string): RawTable | undefined {
  const items = text.replaceAll(/[{}"'\s]/g, '').split(',');
  const entries = items.filter(Boolean).map((item) => item.split('='));
  return entries.every(({ length }) => length === 2) ? Object.fromEntries(entries) : undefined;
}
