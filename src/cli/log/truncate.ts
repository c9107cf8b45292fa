import path from 'node:path';
import { type IndexDatabase, lockDirectory, nodeFileSystem, StorageError } from '../../../storage/index.ts';
import {
  emptyJournal,
  type InspectedLog,
  openInspectedIndex,
  planTruncation,
  type TruncationPlan,
  truncateLog,
  viewWithJournal,
} from '../../../storage/inspect/index.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { displayPath, type LogLocation, withLogTarget } from './target.ts';
import { findLogId, readStoredTopics } from './topics.ts';

export interface TruncateOptions {
  /** The first offset to remove. */
  readonly at: number;
  readonly dryRun?: boolean;
}

export function truncate(location: LogLocation, options: TruncateOptions, io: CliIo): Promise<number> {
  return withLogTarget(location, io, async ({ kind, dataDirectory, logs, path: targetPath }) => {
    if (kind === 'volume') {
      io.err(
        `polylog: ${targetPath} is on a shared volume, whose logs only their leaders may change. Restore a damaged partition from a backup.\n`,
      );
      return EXIT.failed;
    }
    const [log] = logs;
    if (kind !== 'partition' || log === undefined) {
      io.err(`polylog: ${targetPath} is not a partition. Give a partition directory or TOPIC:PARTITION.\n`);
      return EXIT.usage;
    }
    const lock = dataDirectory === undefined ? undefined : await lockDirectory(dataDirectory, 'tool');
    let index: IndexDatabase | undefined;
    try {
      if (dataDirectory !== undefined) index = await openInspectedIndex(nodeFileSystem, dataDirectory);
      const { fileSystem } = await viewWithJournal(nodeFileSystem, dataDirectory);
      const plan = await planTruncation(fileSystem, log.directory, options.at);
      const logIndex =
        index === undefined || dataDirectory === undefined
          ? undefined
          : { database: index, logId: await requireLogId(dataDirectory, log) };
      if (plan.cutBytes > 0 && options.dryRun !== true) {
        // Reading `interrupted` installs a SIGINT handler, so Ctrl-C cannot stop the truncation halfway.
        void io.interrupted;
        if (dataDirectory !== undefined) await emptyJournal(nodeFileSystem, dataDirectory);
        await truncateLog(nodeFileSystem, plan, logIndex, dataDirectory);
      }
      printPlan(plan, options, io);
    } finally {
      await index?.close();
      await lock?.close();
    }
    return EXIT.done;
  });
}

/** The log ID is required: stale index rows would misdirect reads of records appended later. */
async function requireLogId(dataDirectory: string, log: InspectedLog): Promise<number> {
  const logId = findLogId(await readStoredTopics(dataDirectory), log);
  if (logId !== undefined) return logId;
  throw new StorageError(
    'data-directory',
    `meta/ has no log ID for this partition, so its index cannot be updated. Remove ${path.join(dataDirectory, 'index')} ` +
      'and retry; the next start rebuilds the index.',
  );
}

function printPlan(plan: TruncationPlan, { at, dryRun }: TruncateOptions, io: CliIo): void {
  const { endOffset, shortened, removed, cutBytes } = plan;
  const directory = displayPath(plan.directory, io);
  if (cutBytes === 0) {
    io.out(`${directory} ends at offset ${endOffset}: nothing to truncate\n`);
    return;
  }
  if (endOffset < at) {
    io.err(`polylog: offset ${at} is inside a batch or after a gap; truncating at ${endOffset}\n`);
  }
  const verb = dryRun ? 'would be' : 'was';
  for (const { path: file, byteSize } of removed) {
    io.out(`${displayPath(file, io)} ${verb} removed (${byteSize} bytes)\n`);
  }
  if (shortened !== undefined) {
    const { segment, position } = shortened;
    const bytes = segment.byteSize - position;
    const file = displayPath(segment.path, io);
    io.out(`${file} ${verb} truncated at byte ${position} (${bytes} bytes removed)\n`);
  }
  const endVerb = dryRun ? 'would end' : 'ends';
  io.out(
    `${directory} ${endVerb} at offset ${endOffset}; ${cutBytes} bytes ${dryRun ? 'would be' : 'are'} kept as *.cut\n`,
  );
}
