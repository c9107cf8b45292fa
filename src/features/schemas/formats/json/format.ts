// JSON Schema, drafts 4 to 2020-12. A schema without `$schema` is draft 7.

import { type Json, parseSchemaJson, writeJson } from '../exact-json.ts';
import { flattenReferences } from '../limits.ts';
import type { ParsedSchema, ResolvedReference } from '../parsed-schema.ts';
import { jsonIncompatibilities } from './compatibility.ts';
import { compiledNodeBytes } from './compiled-bytes.ts';
import { Documents } from './documents.ts';
import { readSchema, type SchemaGraph } from './read-schema.ts';
import { JsonReader } from './reader.ts';

export function parse(text: string, references: readonly ResolvedReference[] = []): ParsedSchema {
  const referenced = flattenReferences(text, references).map((reference) => ({
    name: reference.name,
    schema: parseSchemaJson(reference.text),
  }));
  const schema = parseSchemaJson(text);
  const documents = new Documents(schema, referenced);
  const parsed = new JsonSchema(schema, readSchema(documents));
  // The canonical text can be longer, and it must stay within the limit to be parsed again.
  flattenReferences(parsed.canonical, references);
  return parsed;
}

class JsonSchema extends JsonReader implements ParsedSchema {
  readonly type = 'JSON';
  readonly canonical: string;
  readonly normalized: string;
  readonly serialized = undefined;
  readonly defects: readonly string[];
  readonly graph = this.model;
  readonly compiledBytes: number;

  constructor(schema: Json, { root, nodes, patterns }: SchemaGraph) {
    super({ root, patterns: patterns.all });
    this.canonical = writeJson(schema);
    this.normalized = writeJson(schema, true);
    this.defects = patterns.defects;
    this.compiledBytes = nodes.reduce(
      (bytes, node) => bytes + compiledNodeBytes(node),
      patterns.compiledBytes,
    );
  }

  incompatibilities(writer: ParsedSchema): string[] {
    if (!(writer instanceof JsonSchema)) return [`A JSON schema cannot read ${writer.type} data.`];
    return jsonIncompatibilities(this.model.root, writer.model.root);
  }
}
