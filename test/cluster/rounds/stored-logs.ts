// Reads the data directories of a stopped cluster.
import { deepEqual, fail } from 'node:assert/strict';
import { type FileSystem, nodeFileSystem } from '../../../storage/index.ts';
import {
  dumpFrames,
  emptyInspectionTotals,
  Findings,
  findInspectionTarget,
  listSegmentFiles,
  verifyLog,
} from '../../../storage/inspect/index.ts';
import { inspect } from '../../helpers/inspect.ts';

export interface StoredLog {
  /** `summary` has the offset, leader epoch, length and verified checksum. */
  readonly batches: { readonly endOffset: number; readonly summary: string }[];
  readonly values: string[];
}

/** By `topic:partition`. */
export type StoredLogs = ReadonlyMap<string, StoredLog>;

/** Verifies and reads a data directory or a shared volume. */
export async function readLogs(dataDirectory: string): Promise<StoredLogs> {
  deepEqual((await inspect(dataDirectory)).errors, []);
  const logs = new Map<string, StoredLog>();
  const target = await findInspectionTarget(nodeFileSystem, dataDirectory);
  const fileSystem = target.volumeView ?? nodeFileSystem;
  const findings = new Findings(({ severity, path, message }) => {
    if (severity === 'error') fail(`${path}: ${message}`);
  });
  for (const { directory, topic, partition } of target.logs) {
    // `log verify` must assume that any replica is compacted. Here only the internal topics are.
    const options = { fileSystem, directory, index: undefined, compacts: topic?.startsWith('__') ?? false };
    await verifyLog(options, findings, emptyInspectionTotals());
    logs.set(`${topic}:${partition}`, await readLog(fileSystem, directory));
  }
  return logs;
}

async function readLog(fileSystem: FileSystem, directory: string): Promise<StoredLog> {
  const log: StoredLog = { batches: [], values: [] };
  const everything = { fromOffset: 0, toOffset: Number.POSITIVE_INFINITY };
  for (const { path } of await listSegmentFiles(fileSystem, directory)) {
    for await (const frame of dumpFrames(fileSystem, path, everything)) {
      if (frame.kind === 'invalid') fail(`${path}: ${frame.reason}`);
      else if (frame.kind === 'record') log.values.push(`${frame.value}`);
      else
        log.batches.push({
          endOffset: Number(frame.offset) + frame.lastOffsetDelta + 1,
          summary: `offset ${frame.offset}, epoch ${frame.leaderEpoch}, ${frame.byteLength} bytes, CRC ${frame.checksum}`,
        });
    }
  }
  return log;
}
