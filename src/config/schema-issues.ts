// Converts zod issues to messages that name the key, its source, and the expected and actual values.
import type * as z from 'zod';
import { nearest } from './nearest.ts';
import { isSecret, nodeAt, type Path, type SchemaNode, schemaValues, type ValueNode } from './schema-tree.ts';
import { type ConfigIssue, dottedKey, type RawConfig, sourceOf, valueAt } from './sources.ts';
import { DURATION_EXAMPLES, SIZE_EXAMPLES } from './units.ts';

export function schemaIssues(
  tree: RawConfig,
  schema: SchemaNode,
  issues: readonly z.core.$ZodIssue[],
): ConfigIssue[] {
  return issues.flatMap((issue) => {
    const path = issue.path.map((step) => (typeof step === 'number' ? step : String(step)));
    if (issue.code !== 'unrecognized_keys') return [toIssue(tree, schema, path, issue)];
    return issue.keys.map((key) => unknownKey(tree, schema, path, key));
  });
}

function unknownKey(tree: RawConfig, schema: SchemaNode, table: Path, key: string): ConfigIssue {
  const path = [...table, key];
  const node = nodeAt(schema, table);
  const siblings = node?.kind === 'table' ? [...node.keys.keys()] : [];
  const similarKey = nearest(key, siblings);
  const keyInOtherSection = [...schemaValues(schema)]
    .find((value) => value.path.at(-1) === key)
    ?.path.join('.');
  const suggestion = similarKey ?? keyInOtherSection?.replace('.*.', '.<name>.');
  return {
    source: sourceOf(tree, path),
    key: dottedKey(tree.values, path),
    message: 'unknown key',
    hint: suggestion === undefined ? validKeysHint(siblings) : `did you mean ${suggestion}?`,
  };
}

function validKeysHint(keys: readonly string[]): string | undefined {
  return keys.length === 0 ? undefined : `valid keys: ${keys.join(', ')}`;
}

function toIssue(tree: RawConfig, schema: SchemaNode, path: Path, issue: z.core.$ZodIssue): ConfigIssue {
  const value = valueAt(tree.values, path);
  const location = { source: sourceOf(tree, path), key: dottedKey(tree.values, path) };
  const node = nodeAt(schema, path);
  if (value === undefined) return { ...location, message: 'is missing', hint: formHint(node) };
  if (isSecret(node) && issue.code !== 'custom') return { ...location, message: secretRule(node) };
  switch (issue.code) {
    case 'invalid_value': {
      const choices = issue.values.map(String);
      const suggestion = typeof value === 'string' ? nearest(value, choices) : undefined;
      return {
        ...location,
        message: `must be one of ${choices.join(', ')}, not ${formatValue(value)}`,
        hint: suggestion === undefined ? undefined : `did you mean ${suggestion}?`,
      };
    }
    case 'too_small':
    case 'too_big': {
      if (value === '') return { ...location, message: 'must not be empty' };
      const bound = issue.code === 'too_small' ? `at least ${issue.minimum}` : `at most ${issue.maximum}`;
      const unit = { string: ' characters', array: ' elements' }[issue.origin as string] ?? '';
      return {
        ...location,
        message: `must be ${bound}${unit}, not ${issue.origin === 'number' ? formatValue(value) : formatLength(value)}`,
      };
    }
    case 'invalid_format':
      return { ...location, message: `${issue.message}, not ${formatValue(value)}` };
    case 'custom':
      return { ...location, message: issue.message, hint: customHint(issue) };
    default:
      return {
        ...location,
        message: `must be ${expectedType(node)}, not ${formatValue(value)}`,
        hint: formHint(node),
      };
  }
}

/** The message about a secret cannot quote its value. */
function secretRule(node: SchemaNode | undefined): string {
  return node?.kind === 'value' && node.form === 'list of headers'
    ? 'must be a list of quoted strings, such as ["Name: value"]'
    : 'must be a quoted string';
}

function customHint(issue: z.core.$ZodIssueCustom): string | undefined {
  const hint: unknown = issue.params?.['hint'];
  return typeof hint === 'string' ? hint : undefined;
}

function expectedType(node: SchemaNode | undefined): string {
  if (node?.kind === 'table') return 'a table';
  if (node?.kind === 'tables') return 'an array of tables';
  if (node === undefined) return 'a different type';
  if (node.form === 'integer') return 'an integer';
  const article = /^(?:duration|size|string|number|list|table)/.test(node.form) ? 'a ' : '';
  return node.form === 'host:port' ? '"host:port"' : `${article}${node.form}`;
}

function formHint(node: SchemaNode | undefined): string | undefined {
  if (node?.kind !== 'value') return undefined;
  const forms: Readonly<Record<ValueNode['form'], string>> = {
    duration: `such as ${DURATION_EXAMPLES}`,
    size: `such as ${SIZE_EXAMPLES}`,
    'host:port': 'such as "127.0.0.1:9092"',
  };
  return forms[node.form] ?? (node.choices.length > 0 ? `one of ${node.choices.join(', ')}` : undefined);
}

function formatLength(value: unknown): string {
  return String(typeof value === 'string' || Array.isArray(value) ? value.length : value);
}

function formatValue(value: unknown): string {
  if (Array.isArray(value)) return 'an array';
  if (typeof value === 'object' && value !== null) return value instanceof Date ? 'a date' : 'a table';
  const text = typeof value === 'string' ? JSON.stringify(value) : String(value);
  return text.length > 80 ? `${text.slice(0, 77)}...` : text;
}
