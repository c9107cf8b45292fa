// Avro schemas and their binary encoding.

import { type Json, parseSchemaJson, writeJson } from '../exact-json.ts';
import { flattenReferences } from '../limits.ts';
import type { DecodedValue, ParsedSchema, ResolvedReference, Violation } from '../parsed-schema.ts';
import { decodeErrorOf, violationOf } from '../payload-error.ts';
import { avroIncompatibilities } from './compatibility.ts';
import { AvroSchemaReader } from './read-schema.ts';
import { readAvro } from './read-value.ts';
import type { AvroType } from './types.ts';

export function parse(text: string, references: readonly ResolvedReference[] = []): ParsedSchema {
  const reader = new AvroSchemaReader();
  for (const reference of flattenReferences(text, references)) reader.read(parseSchemaJson(reference.text));
  const { type, json } = reader.read(parseSchemaJson(text));
  const parsed = new AvroSchema(type, json);
  // The canonical text can be longer, and it must stay within the limit to be parsed again.
  flattenReferences(parsed.canonical, references);
  return parsed;
}

class AvroSchema implements ParsedSchema {
  readonly type = 'AVRO';
  readonly canonical: string;
  readonly normalized: string;
  readonly serialized = undefined;
  readonly #root: AvroType;

  constructor(root: AvroType, json: Json) {
    this.#root = root;
    this.canonical = writeJson(json);
    this.normalized = writeJson(json, true);
  }

  incompatibilities(writer: ParsedSchema): string[] {
    if (!(writer instanceof AvroSchema)) return [`An Avro schema cannot read ${writer.type} data.`];
    return avroIncompatibilities(this.#root, writer.#root);
  }

  validate(payload: Uint8Array): Violation | undefined {
    try {
      readAvro(this.#root, payload, false);
      return undefined;
    } catch (failure) {
      return violationOf(failure);
    }
  }

  decode(payload: Uint8Array): DecodedValue {
    try {
      return readAvro(this.#root, payload, true);
    } catch (failure) {
      throw decodeErrorOf(failure);
    }
  }
}
