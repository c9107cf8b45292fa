// Snapshots of a running store, and directories restored from them.

export { readCursorFile, writeCursorFile } from './cursor-file.ts';
export { type LogPosition, type LogSlice, LogSlices } from './log-slices.ts';
export { isLogFilePath, RestoreTarget } from './restore-target.ts';
export { fileOf, type SnapshotFile, StoreSnapshot } from './snapshot.ts';
