// JSON Schema, drafts 4 to 2020-12. A schema without `$schema` is draft 7.

import { isUtf8 } from 'node:buffer';
import {
  isNestedTooDeeply,
  type Json,
  parseSchemaJson,
  withExactIntegers,
  writeJson,
} from '../exact-json.ts';
import { DEPTH_MAX, flattenReferences } from '../limits.ts';
import type { DecodedValue, ParsedSchema, ResolvedReference, Trial, Violation } from '../parsed-schema.ts';
import { asBuffer, decodeErrorOf, failPayload, violationOf } from '../payload-error.ts';
import { jsonIncompatibilities } from './compatibility.ts';
import { Documents } from './documents.ts';
import type { Node } from './node.ts';
import { readSchema } from './read-schema.ts';
import { compileRules, type Rule } from './scan-rules.ts';
import { scan } from './scanner.ts';
import { compileValidator, type Validator } from './validator.ts';

export function parse(text: string, references: readonly ResolvedReference[] = []): ParsedSchema {
  const referenced = flattenReferences(text, references).map((reference) => ({
    name: reference.name,
    schema: parseSchemaJson(reference.text),
  }));
  const schema = parseSchemaJson(text);
  const parsed = new JsonSchema(schema, readSchema(new Documents(schema, referenced)));
  // The canonical text can be longer, and it must stay within the limit to be parsed again.
  flattenReferences(parsed.canonical, references);
  return parsed;
}

class JsonSchema implements ParsedSchema {
  readonly type = 'JSON';
  readonly canonical: string;
  readonly normalized: string;
  readonly serialized = undefined;
  readonly #root: Node;
  readonly #validator: Validator;
  #rule: Rule | undefined;

  constructor(schema: Json, root: Node) {
    this.canonical = writeJson(schema);
    this.normalized = writeJson(schema, true);
    this.#root = root;
    this.#validator = compileValidator(root);
  }

  incompatibilities(writer: ParsedSchema): string[] {
    if (!(writer instanceof JsonSchema)) return [`A JSON schema cannot read ${writer.type} data.`];
    return jsonIncompatibilities(this.#root, writer.#root);
  }

  accepts(bytes: Uint8Array, start: number, end: number): boolean {
    return this.#rule !== undefined && scan(this.#rule, bytes, start, end);
  }

  validate(payload: Uint8Array, _messageIndexes?: readonly number[], trial?: Trial): Violation | undefined {
    let value = trial?.value as Json | undefined;
    // Compiling can be slow, so it is not done in `accepts`, nor for the older versions that a trial goes on to.
    if (value === undefined) this.#rule ??= compileRules(this.#root);
    try {
      if (value === undefined) value = parsePayload(textOf(payload));
    } catch (failure) {
      if (trial !== undefined) trial.workLeft = 0;
      return violationOf(failure);
    }
    if (trial !== undefined) trial.value = value;
    return this.#validator(value, payload.length, trial);
  }

  decode(payload: Uint8Array): DecodedValue {
    try {
      const text = textOf(payload);
      return withExactIntegers(text, parsePayload(text));
    } catch (failure) {
      throw decodeErrorOf(failure);
    }
  }
}

function textOf(payload: Uint8Array): string {
  const text = asBuffer(payload).toString();
  if (text.includes('\ufffd') && !isUtf8(payload)) failPayload('is not valid UTF-8');
  return text;
}

function parsePayload(text: string): Json {
  if (isNestedTooDeeply(text)) failPayload(`is nested more than ${DEPTH_MAX} levels deep`);
  try {
    return JSON.parse(text);
  } catch {
    return failPayload(
      text.startsWith('\ufeff') ? 'is not valid JSON: remove its byte order mark' : 'is not valid JSON',
    );
  }
}
