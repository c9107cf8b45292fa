// The start of a payload, for lists.
import * as z from 'zod';
import type { RecordCursor } from '../../../protocols/port/index.ts';
import { bytesToText, textEncoding, truncatedEnd } from '../http/byte-text.ts';
import { count } from '../http/schemas.ts';

const PREVIEW_BYTES = 256;

export const payloadPreviewFields = {
  value: z.string().meta({ description: 'The start of the payload.' }),
  valueEncoding: textEncoding,
  bytes: count.meta({ description: 'The full payload size.' }),
};

export const payloadPreviewSchema = z.strictObject(payloadPreviewFields);
export type PayloadPreview = z.output<typeof payloadPreviewSchema>;

export function previewOf(payload: Buffer): PayloadPreview {
  const { text, encoding } = bytesToText(
    payload.subarray(0, truncatedEnd(payload, 0, payload.length, PREVIEW_BYTES)),
  );
  return { value: text, valueEncoding: encoding, bytes: payload.length };
}

export function previewOfValue({ bytes, valueStart, valueEnd }: RecordCursor): PayloadPreview {
  return previewOf(bytes.subarray(valueStart, Math.max(0, valueEnd)));
}
