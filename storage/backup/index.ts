// Snapshots of a running store, and directories restored from them.
export { isLogFilePath, RestoreTarget } from './restore-target.ts';
export { fileOf, type SnapshotFile, StoreSnapshot } from './snapshot.ts';
