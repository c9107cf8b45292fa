// The offline tools behind `polylog log`.

export { readNodeIdentity } from '../files/data-directory.ts';
export { logEndOf, readLogEnds, type StoredLogEnds } from '../files/log-ends.ts';
export { statSegment } from '../zstd-files/either-form.ts';
export {
  type CompressedSegment,
  decompressLog,
  findCompressedSegments,
  unlistFeature,
} from './decompress.ts';
export {
  type DumpedBatch,
  type DumpedFrame,
  type DumpedPair,
  type DumpedRecord,
  dumpFrames,
  listSegmentFiles,
} from './dump.ts';
export { emptyInspectionTotals, type Finding, Findings, type InspectionTotals } from './findings.ts';
export { emptyJournal, viewWithJournal } from './journal.ts';
export { planFileRepairs } from './repair-files.ts';
export {
  findInspectionTarget,
  type InspectedLog,
  type InspectionTarget,
  parseLogSelection,
} from './targets.ts';
export { planTruncation, type TruncationPlan, truncateLog } from './truncate.ts';
export { verifyLog } from './verify.ts';
export { openInspectedIndex } from './verify-index.ts';
export { checkNodeFile, checkTopicFile } from './verify-metadata-files.ts';
