// Logs whose records and offsets come from another system.
export type { ImportedRecords } from './batches.ts';
export { type ImportedLog, ImportedLogs, type SegmentLimits } from './imported-log.ts';
export { RecordDigest } from './record-digest.ts';
