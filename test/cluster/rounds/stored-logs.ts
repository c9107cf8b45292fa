// Reads the data directories of a stopped cluster and compares the replicas.
import { deepEqual, equal, fail, ok } from 'node:assert/strict';
import { type FileSystem, nodeFileSystem } from '../../../storage/index.ts';
import { dumpFrames, findInspectionTarget, listSegmentFiles } from '../../../storage/inspect/index.ts';
import { inspect } from '../../helpers/inspect.ts';
import type { HubNode } from '../harness/hub-node.ts';

export interface StoredLog {
  /** The offset, leader epoch, length and verified checksum of each batch. */
  readonly batches: string[];
  readonly values: string[];
}

/** By `topic:partition`. */
export type StoredLogs = ReadonlyMap<string, StoredLog>;

export async function readIdenticalReplicas(hubs: readonly HubNode[]): Promise<StoredLogs> {
  const [first, ...others] = await Promise.all(hubs.map((hub) => readLogs(hub.dataDirectory)));
  ok(first?.size, 'no logs were found');
  for (const [index, logs] of others.entries()) {
    const nodes = `nodes ${hubs[0]!.nodeId} and ${hubs[index + 1]!.nodeId}`;
    for (const name of new Set([...first.keys(), ...logs.keys()])) {
      const [left = [], right = []]: (string[] | undefined)[] = [
        first.get(name)?.batches,
        logs.get(name)?.batches,
      ];
      for (let at = 0; at < Math.max(left.length, right.length); at++)
        equal(left[at], right[at], `${name} differs on ${nodes}: ${left[at]} and ${right[at]}`);
    }
  }
  return first;
}

/** Verifies and reads a data directory or a shared volume. */
export async function readLogs(dataDirectory: string): Promise<StoredLogs> {
  deepEqual((await inspect(dataDirectory)).errors, []);
  const logs = new Map<string, StoredLog>();
  const target = await findInspectionTarget(nodeFileSystem, dataDirectory);
  for (const { directory, topic, partition } of target.logs)
    logs.set(`${topic}:${partition}`, await readLog(target.volumeView ?? nodeFileSystem, directory));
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
        log.batches.push(
          `offset ${frame.offset}, epoch ${frame.leaderEpoch}, ${frame.byteLength} bytes, CRC ${frame.checksum}`,
        );
    }
  }
  return log;
}
