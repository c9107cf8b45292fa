// Snapshots of a running store, and directories restored from them.

export { topicOfDirectoryName } from '../files/file-names.ts';
export { TopicLayout } from '../files/topic-layout.ts';
export { compress, decompress } from '../zstd-files/zstd.ts';
export { fitGap, intactBatches } from './batches.ts';
export { readCursorFile, writeCursorFile } from './cursor-file.ts';
export { describeBatch, type LogPosition, type LogSlice, LogSlices } from './log-slices.ts';
export { isLogFilePath, RestoreTarget } from './restore-target.ts';
export { RestoredLogs } from './restored-logs.ts';
export { fileOf, type SegmentFeature, type SnapshotFile, StoreSnapshot } from './snapshot.ts';
