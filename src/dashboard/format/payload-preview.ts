import type { EncodedValue } from '../api/types.ts';
import { previewValue } from './payload.ts';

/** The start of a payload, with its full size. */
export interface PayloadPreview extends EncodedValue {
  bytes: number;
}

export function previewText(preview: PayloadPreview): string {
  // Pass the full size, so that the gzip decoder accepts a truncated preview.
  return previewValue({ ...preview, valueBytes: preview.bytes }) || '(empty)';
}
