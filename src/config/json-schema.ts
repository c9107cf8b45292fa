// Generates config/polylog.schema.json, which editors use to complete and validate `polylog.toml`.
import * as z from 'zod';
import { configSchema } from './schema.ts';

/** Any value may be a string that references an environment variable. */
const VARIABLE = '\\$\\{[A-Za-z_][A-Za-z0-9_]*(:[^}]*)?\\}';
const DURATION = '^([0-9]+(\\.[0-9]+)?(ms|[smhdwy]))+$';
const SIZE = '^[0-9]+(\\.[0-9]+)? ?([KMGT]iB|[kKMGT]B|B)$';
const ADDRESS = '^(\\[[0-9A-Fa-f:.%]+\\]|[^\\s:\\[\\]/]+):[0-9]{1,5}$';

/** String patterns by the `form` metadata set in value-kinds.ts. */
const PATTERNS: Readonly<Record<string, string>> = {
  duration: DURATION,
  size: SIZE,
  'host:port': ADDRESS,
};

type JsonSchema = z.core.JSONSchema.BaseSchema;

export function jsonSchemaText(): string {
  const schema = z.toJSONSchema(configSchema, { io: 'input', target: 'draft-7' });
  return `${JSON.stringify({ ...adaptForEditors(schema), title: 'Polylog configuration' }, null, 2)}\n`;
}

/** Adds the unit and variable patterns, and removes Polylog's own metadata. */
function adaptForEditors({ form, restart: _, ...schema }: JsonSchema): JsonSchema {
  if (schema.properties !== undefined) {
    // These properties are always schema objects, never JSON Schema's boolean form.
    const properties = Object.entries(schema.properties).map(([key, child]) => [
      key,
      adaptForEditors(child as JsonSchema),
    ]);
    return { ...schema, properties: Object.fromEntries(properties) };
  }
  if (typeof schema.additionalProperties === 'object')
    return { ...schema, additionalProperties: adaptForEditors(schema.additionalProperties) };
  if (schema.items !== undefined) return { ...schema, items: adaptForEditors(schema.items as JsonSchema) };
  const { description, default: defaultValue, ...constraints } = schema;
  if (constraints.maximum !== undefined && constraints.maximum >= Number.MAX_SAFE_INTEGER)
    delete constraints.maximum;
  const pattern = typeof form === 'string' ? PATTERNS[form] : undefined;
  const isPlainText =
    constraints.type === 'string' &&
    constraints.enum === undefined &&
    (pattern ?? constraints.pattern) === undefined;
  const valueSchema: JsonSchema = pattern === undefined ? constraints : { ...constraints, pattern };
  return {
    ...(description === undefined ? {} : { description }),
    ...(defaultValue === undefined ? {} : { default: defaultValue }),
    ...(isPlainText
      ? valueSchema
      : { anyOf: [...(valueSchema.anyOf ?? [valueSchema]), { type: 'string', pattern: VARIABLE }] }),
  };
}
