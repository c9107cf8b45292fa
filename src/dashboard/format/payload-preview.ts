import type { PayloadPreview } from '../../admin/mqtt/payload-preview.ts';
import { previewValue } from './payload.ts';

export function previewText(preview: PayloadPreview): string {
  // Pass the full size, so that the gzip decoder accepts a truncated preview.
  return previewValue({ ...preview, valueBytes: preview.bytes }) || '(empty)';
}
