// Reads values of a JSON Schema.

import { isUtf8 } from 'node:buffer';
import { yieldIfDue } from '../../../../../storage/base/scheduler.ts';
import { isNestedTooDeeply, type Json, withExactIntegers } from '../exact-json.ts';
import { DEPTH_MAX } from '../limits.ts';
import type { DecodedValue, Trial, ValueReader, Violation } from '../parsed-schema.ts';
import { asBuffer, decodeErrorOf, failPayload, violationOf } from '../payload-error.ts';
import type { Node } from './node.ts';
import { type Pattern, preparePattern } from './pattern.ts';
import { compileRules, type Rule } from './scan-rules.ts';
import { scan } from './scanner.ts';
import { compileValidator, type Validator } from './validator.ts';

export interface JsonModel {
  readonly root: Node;
  readonly patterns: readonly Pattern[];
}

/** Compiles each pattern in the scheduler's slices, so that the first value does not compile them all. */
export async function createReader(model: object): Promise<ValueReader> {
  for (const pattern of (model as JsonModel).patterns) {
    await yieldIfDue('schemas');
    preparePattern(pattern);
  }
  return new JsonReader(model as JsonModel);
}

export class JsonReader implements ValueReader {
  readonly model: JsonModel;
  readonly #validator: Validator;
  #rule: Rule | undefined;

  constructor(model: JsonModel) {
    this.model = model;
    this.#validator = compileValidator(model.root);
  }

  accepts(bytes: Uint8Array, start: number, end: number): boolean {
    return this.#rule !== undefined && scan(this.#rule, bytes, start, end);
  }

  validate(payload: Uint8Array, _messageIndexes?: readonly number[], trial?: Trial): Violation | undefined {
    let value = trial?.value as Json | undefined;
    // Compiling can be slow, so it is not done in `accepts`, nor for the older versions that a trial goes on to.
    if (value === undefined) this.#rule ??= compileRules(this.model.root);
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
