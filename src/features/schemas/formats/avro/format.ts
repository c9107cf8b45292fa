// Avro schemas and their binary encoding.

import { type Json, parseSchemaJson, writeJson } from '../exact-json.ts';
import { flattenReferences } from '../limits.ts';
import type { ParsedSchema, ResolvedReference } from '../parsed-schema.ts';
import { avroIncompatibilities } from './compatibility.ts';
import { AvroSchemaReader } from './read-schema.ts';
import { AvroReader } from './reader.ts';
import type { AvroType } from './types.ts';

export function parse(text: string, references: readonly ResolvedReference[] = []): ParsedSchema {
  const reader = new AvroSchemaReader();
  for (const reference of flattenReferences(text, references)) reader.read(parseSchemaJson(reference.text));
  const { type, json, defects } = reader.read(parseSchemaJson(text));
  const parsed = new AvroSchema(type, json, defects);
  // The canonical text can be longer, and it must stay within the limit to be parsed again.
  flattenReferences(parsed.canonical, references);
  return parsed;
}

class AvroSchema extends AvroReader implements ParsedSchema {
  readonly type = 'AVRO';
  readonly canonical: string;
  readonly normalized: string;
  readonly serialized = undefined;
  readonly defects: readonly string[];
  readonly graph = this.model;
  readonly compiledBytes = 0;

  constructor(root: AvroType, json: Json, defects: readonly string[]) {
    super(root);
    this.defects = defects;
    this.canonical = writeJson(json);
    this.normalized = writeJson(json, true);
  }

  incompatibilities(writer: ParsedSchema): string[] {
    if (!(writer instanceof AvroSchema)) return [`An Avro schema cannot read ${writer.type} data.`];
    return avroIncompatibilities(this.model, writer.model);
  }
}
