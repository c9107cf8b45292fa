// The jobs of the schema worker. A job carries all its input, so the worker can stop at any time.

import type { DecodingJob, DecodingOutcome } from '../formats/decode-payload.ts';
import type { PackedModel } from '../formats/model.ts';
import type { ParsedSchema, ResolvedReference, SchemaType } from '../formats/parsed-schema.ts';

export interface SchemaSource {
  readonly type: SchemaType;
  readonly text: string;
  /** Direct and transitive references, each after those that it refers to, and without references of its own. */
  readonly references: readonly ResolvedReference[];
}

export type SchemaTexts = Pick<ParsedSchema, 'canonical' | 'normalized' | 'serialized' | 'defects'>;

export interface Jobs {
  parse(schema: SchemaSource): SchemaTexts;
  /** `bytes` bounds the memory of a reader that is created from the model. */
  model(schema: SchemaSource): { readonly model: PackedModel; readonly bytes: number };
  compare(schemas: { readonly reader: SchemaSource; readonly writer: SchemaSource }): string[];
  decode(job: DecodingJob & { readonly schema: SchemaSource }): DecodingOutcome;
  decodeSparkplug(job: DecodingJob & { readonly birth: Uint8Array | undefined }): DecodingOutcome;
  /** The `Definitions` of a Sparkplug birth message. */
  defineMetrics(birth: Uint8Array): PackedModel;
  reduceBirth(birth: Uint8Array): Uint8Array;
}

export type JobName = keyof Jobs;
export type JobInput<Name extends JobName> = Parameters<Jobs[Name]>[0];
export type JobResult<Name extends JobName> = ReturnType<Jobs[Name]>;

export interface JobRequest {
  readonly name: JobName;
  readonly input: unknown;
}

export interface JobReply {
  readonly result?: unknown;
  /** The message of a SchemaError with the code `INVALID_SCHEMA`. */
  readonly invalidSchema?: string;
}
