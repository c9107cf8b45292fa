import { utimes } from 'node:fs/promises';
import { join, sep } from 'node:path';
import { lockDirectory, nodeFileSystem, StorageError } from '../../../storage/index.ts';
import {
  type CompressedSegment,
  decompressLog,
  findCompressedSegments,
  type InspectedLog,
  readNodeIdentity,
  unlistFeature,
} from '../../../storage/inspect/index.ts';
import { formatByteCount } from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { LogProgress } from './progress.ts';
import { displayPath, type LogLocation, withLogTarget } from './target.ts';

export interface DecompressOptions {
  readonly dryRun?: boolean;
}

const RETENTION_WARNING =
  'polylog: warning: retention.bytes and storage.retention_size count the decompressed size. If you use them, raise them before the next start, or the hub deletes the oldest records.\n';

const sum = (segments: readonly CompressedSegment[], size: 'byteSize' | 'fileBytes'): number =>
  segments.reduce((bytes, segment) => bytes + segment[size], 0);

export function decompress(location: LogLocation, { dryRun }: DecompressOptions, io: CliIo): Promise<number> {
  return withLogTarget(
    location,
    io,
    async ({ kind, dataDirectory, logs, path, offlineLogs: [offline] = [] }) => {
      if (kind === 'volume') {
        io.err(`polylog: ${path} is on a shared volume, whose logs only their leaders may change.\n`);
        return EXIT.failed;
      }
      if (kind === 'file') {
        io.err(`polylog: ${path} is a file. Give a data, topic or partition directory.\n`);
        return EXIT.usage;
      }
      // The feature must stay listed while a log may still hold compressed segments.
      if (offline !== undefined)
        throw new StorageError(
          'offline',
          `${offline.topic}:${offline.partition} cannot be read: ${offline.reason}`,
        );
      const lock = dataDirectory === undefined ? undefined : await lockDirectory(dataDirectory, 'tool');
      try {
        // Refuses a directory of a newer format before anything changes.
        if (dataDirectory !== undefined) await readNodeIdentity(nodeFileSystem, dataDirectory);
        const segments: CompressedSegment[] = [];
        for (const { directory } of logs)
          for (const segment of await findCompressedSegments(nodeFileSystem, directory))
            segments.push(segment);
        if (!dryRun) {
          const roots = new Set(logs.map(({ directory }) => join(directory, '..', '..', '..')));
          for (const root of roots) await requireSpace(root, segments);
          await decompressLogs(logs, new LogProgress(io, sum(segments, 'byteSize')));
        }
        const sizes = `${formatByteCount(sum(segments, 'fileBytes'))} to ${formatByteCount(sum(segments, 'byteSize'))}`;
        const count = `${segments.length} segment${segments.length === 1 ? '' : 's'}`;
        io.out(
          `${displayPath(path, io)}: ${dryRun ? 'would decompress' : 'decompressed'} ${count} from ${sizes}\n`,
        );
        if (segments.length > 0) io.err(RETENTION_WARNING);
        if (kind === 'data' && !dryRun) {
          await unlistFeature(nodeFileSystem, path, 'compression');
          io.out('The hub compresses the directory again unless storage.compression is "none".\n');
        }
      } finally {
        await lock?.close();
      }
      return EXIT.done;
    },
  );
}

/** A segment exists in both forms until it is replaced. */
async function requireSpace(directory: string, segments: readonly CompressedSegment[]): Promise<void> {
  const local = segments.filter(({ path }) => path.startsWith(join(directory, sep)));
  const largestBytes = local.reduce((bytes, { fileBytes }) => Math.max(bytes, fileBytes), 0);
  const neededBytes = sum(local, 'byteSize') - sum(local, 'fileBytes') + largestBytes;
  const freeBytes = await nodeFileSystem.freeBytes(directory).catch(() => neededBytes);
  if (freeBytes >= neededBytes) return;
  throw new StorageError(
    'disk-full',
    `decompressing ${directory} needs ${formatByteCount(neededBytes)}, but ${formatByteCount(freeBytes)} is free; free up space or delete records first`,
  );
}

async function decompressLogs(logs: readonly InspectedLog[], progress: LogProgress): Promise<void> {
  let doneBytes = 0;
  const onDecompressed = async ({ path, byteSize, mtimeMs }: CompressedSegment): Promise<void> => {
    // Retention takes a segment's age from its modification time until it is indexed.
    await utimes(path, new Date(mtimeMs), new Date(mtimeMs));
    doneBytes += byteSize;
    progress.update(doneBytes);
  };
  try {
    for (const { directory } of logs) await decompressLog(nodeFileSystem, directory, onDecompressed);
  } finally {
    progress.clear();
  }
}
