// The `decode` parameter of the record routes, and its results.
import * as z from 'zod';
import type { DecodedField, RecordCursor, RecordPart } from '../../../protocols/port/index.ts';
import { count } from '../http/schemas.ts';

const decodedForm = z.enum(['json', 'text']);
export type DecodedForm = z.output<typeof decodedForm>;

export const decodeQuery = decodedForm.optional().meta({
  description:
    'Decodes registered schemas and Sparkplug B, also for `where`. Use `text` if your JSON parser rounds 64-bit integers.',
});

export const decodedSchema = z
  .strictObject({
    format: z.enum(['avro', 'json-schema', 'protobuf', 'sparkplug-b']).optional(),
    schemaId: z.int().optional(),
    data: z.unknown().optional().meta({ description: 'With decode=json. Bytes are in base64.' }),
    text: z
      .string()
      .optional()
      .meta({ description: '`data` as JSON text: with decode=text, or if truncated.' }),
    textBytes: count.optional().meta({ description: 'The full size; present only if `text` is truncated.' }),
    warning: z.string().optional(),
    error: z.string().optional().meta({ description: 'The reason why there is no `data` or `text`.' }),
  })
  .meta({ id: 'Decoded', description: 'A decoded key or value.' });
export type Decoded = z.output<typeof decodedSchema>;

export type SelectedPaths = Readonly<Record<RecordPart, readonly (readonly string[])[]>>;
/** The field at each path. A part is undefined if it has no paths or cannot be decoded. */
export type SelectedFields = Readonly<Record<RecordPart, readonly DecodedField[] | undefined>>;

/**
 * Decodes the records of one request. The methods return undefined at once for a record without a known format. They copy
 * what they need from the cursor, and their promises do not reject.
 */
export interface Decoder {
  /** Set when the request has used up its decoding time. A range read then ends with a cursor. */
  readonly isExhausted: boolean;
  select(cursor: RecordCursor, partition: number, paths: SelectedPaths): Promise<SelectedFields> | undefined;
  /** Returns `decodedKey` and `decodedValue` as JSON members, each preceded by a comma. */
  members(cursor: RecordCursor, partition: number): Promise<string> | undefined;
}
