// Logs whose records and offsets come from another system.
export type { ImportedRecords } from './batches.ts';
export { type ImportedLog, ImportedLogs, type SegmentLimits, segmentBytesMax } from './imported-log.ts';
export { RecordDigest } from './record-digest.ts';
export { SizeSample } from './size-sample.ts';
