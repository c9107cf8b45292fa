// `polylog log verify`. Holds the data directory lock unless --no-index is given.

import path from 'node:path';
import {
  type DirectoryLock,
  type FileSystem,
  type IndexDatabase,
  isMemberDirectory,
  lockDirectory,
  nodeFileSystem,
  refuseForeignDirectory,
  StorageError,
} from '../../../storage/index.ts';
import {
  checkNodeFile,
  checkTopicFile,
  emptyInspectionTotals,
  type Finding,
  Findings,
  type InspectedLog,
  type InspectionTarget,
  type InspectionTotals,
  logEndOf,
  openInspectedIndex,
  readLogEnds,
  type StoredLogEnds,
  verifyLog,
  viewWithJournal,
} from '../../../storage/inspect/index.ts';
import { missingTopicsProblem } from '../../hub/topics/missing-topics.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { LogProgress, totalSegmentBytes } from './progress.ts';
import { displayPath, type LogLocation, withLogTarget } from './target.ts';
import { findLogId, readStoredTopics, type StoredTopicsByName } from './topics.ts';

const LOST_METADATA_MESSAGE =
  'there are topics on disk but none in the metadata; restore meta/ or run polylog log rebuild-meta (for a partial copy, use --no-index)';

export interface VerifyOptions {
  /** False with `--no-index`. */
  readonly index: boolean;
  readonly output: 'text' | 'json';
}

export function verify(location: LogLocation, options: VerifyOptions, io: CliIo): Promise<number> {
  return withLogTarget(location, io, async (target) => {
    if (target.kind === 'file') {
      io.err(`polylog: ${target.path} is a file: verify its partition's directory\n`);
      return EXIT.failed;
    }
    const showsProgress = io.progress !== undefined;
    const progress = new LogProgress(io, showsProgress ? await totalSegmentBytes(target) : 0);
    const findings = new Findings((finding) => {
      progress.clear();
      printFinding(finding, options, io);
    });
    const totals = emptyInspectionTotals();
    const { lock, index, topics } = await openDatabases(target, options, findings, io);
    try {
      const { fileSystem, corruptBlocks, unplaced } = await viewWithJournal(
        target.volumeView ?? nodeFileSystem,
        target.dataDirectory,
      );
      for (const block of corruptBlocks)
        findings.error('damaged', block, 'corrupt journal block; its records may be lost');
      const directories = new Set(target.logs.map(({ directory }) => directory));
      for (const run of unplaced) {
        if (target.kind !== 'data' && !directories.has(path.dirname(run.path))) continue;
        const outcome =
          run.keptAs === undefined
            ? 'the next start sets them aside'
            : `they are kept in ${displayPath(run.keptAs, io)}`;
        findings.warning(
          'left-over',
          run,
          `the journal's offsets ${run.offset} to ${run.endOffset - 1} cannot be replayed, because ${run.reason}; ${outcome}`,
        );
      }
      const logEnds = topics && (await readLogEnds(nodeFileSystem, target.dataDirectory!)); // topics come from there
      await verifyTarget(target, { fileSystem, index, topics, logEnds, progress }, findings, totals);
    } finally {
      progress.clear();
      await index?.close();
      await lock?.close();
    }
    printSummary(findings, totals, index !== undefined, options, io);
    return findings.errors === 0 ? EXIT.done : EXIT.failed;
  });
}

/** Each is undefined if it is unavailable or --no-index was given. */
interface Databases {
  readonly index: IndexDatabase | undefined;
  readonly topics: StoredTopicsByName | undefined;
}

interface VerifyContext extends Databases {
  readonly fileSystem: FileSystem;
  readonly logEnds: StoredLogEnds | undefined;
  readonly progress: LogProgress;
}

/** Reports a corrupt index or MetaStore as a finding. Throws if the directory is locked. */
async function openDatabases(
  { dataDirectory, logs }: InspectionTarget,
  options: VerifyOptions,
  findings: Findings,
  io: CliIo,
): Promise<Databases & { readonly lock?: DirectoryLock | undefined }> {
  const noDatabases = { index: undefined, topics: undefined };
  if (!options.index || dataDirectory === undefined) return noDatabases;
  const reportAs = (code: Finding['code'], file: string) => (error: unknown) => {
    if (!(error instanceof StorageError) || error.code === 'locked') throw error;
    findings.error(code, { path: file }, error.message);
    return undefined;
  };
  await refuseForeignDirectory(dataDirectory);
  let lock: DirectoryLock | undefined;
  let index: IndexDatabase | undefined;
  try {
    lock = await lockDirectory(dataDirectory, 'tool').catch(reportAs('io', dataDirectory));
    if (await isMemberDirectory(nodeFileSystem, dataDirectory)) {
      io.err("polylog: skipping the index check, because a cluster member's log IDs are in etcd\n");
      return { ...noDatabases, lock };
    }
    if (lock === undefined) return noDatabases;
    index = await openInspectedIndex(nodeFileSystem, dataDirectory).catch(reportAs('index', dataDirectory));
    const topics = await readStoredTopics(dataDirectory)
      .then((storedTopics) => {
        if (storedTopics === undefined && logs.length > 0)
          throw new StorageError('data-directory', LOST_METADATA_MESSAGE);
        return storedTopics;
      })
      .catch(reportAs('meta', path.join(dataDirectory, 'meta')));
    if (index !== undefined && topics === undefined && logs.length > 0) {
      io.err('polylog: skipping the index check, which needs the log IDs in meta/\n');
    }
    return { lock, index, topics };
  } catch (error) {
    await index?.close();
    await lock?.close();
    if (!(error instanceof StorageError)) throw error;
    throw new StorageError('locked', `${error.message}: stop the hub or use --no-index`);
  }
}

async function verifyTarget(
  target: InspectionTarget,
  context: VerifyContext,
  findings: Findings,
  totals: InspectionTotals,
): Promise<void> {
  if (target.kind === 'data') {
    await checkNodeFile(nodeFileSystem, target.path, findings);
    for (const { topic, partition, reason } of target.offlineLogs ?? [])
      findings.error('io', { path: target.path }, `${topic}:${partition} cannot be read: ${reason}`);
    if (context.topics !== undefined) await checkPartitionsMatchMetadata(target, context.topics, findings);
  }
  let lastTopicDirectory: string | undefined;
  for (const log of target.logs) {
    const topicDirectory = path.dirname(log.directory);
    const storedTopic = context.topics?.get(log.topic ?? '');
    if (topicDirectory !== lastTopicDirectory && target.kind !== 'volume') {
      lastTopicDirectory = topicDirectory;
      await checkTopicFile(nodeFileSystem, topicDirectory, storedTopic?.topicId, findings);
    }
    await verifyPartition(log, context, findings, totals);
  }
}

async function verifyPartition(
  log: InspectedLog,
  { index, topics, logEnds, progress, fileSystem }: VerifyContext,
  findings: Findings,
  totals: InspectionTotals,
): Promise<void> {
  const logId = findLogId(topics, log);
  const { topicId = '' } = topics?.get(log.topic ?? '') ?? {};
  const options = {
    reachedOffset: logEnds && logEndOf(logEnds, { topicId, partition: log.partition ?? -1 }).floor,
    fileSystem,
    directory: log.directory,
    index: index !== undefined && logId !== undefined ? { database: index, logId } : undefined,
    compacts: topics?.get(log.topic ?? '')?.compacts,
    onRead: (bytes: number) => progress.update(bytes),
  };
  await verifyLog(options, findings, totals);
}

/** Reports partitions that exist only in the MetaStore or only on disk. A crash during creation can cause either. */
async function checkPartitionsMatchMetadata(
  { path: dataDirectory, logs, offlineLogs = [] }: InspectionTarget,
  topics: StoredTopicsByName,
  findings: Findings,
): Promise<void> {
  const logEnds = await readLogEnds(nodeFileSystem, dataDirectory);
  const problem = await missingTopicsProblem(dataDirectory, topics);
  if (problem !== undefined)
    findings.error('records-missing', { path: dataDirectory }, `the hub will not start: ${problem}`);
  const partitionsOnDisk = new Map(
    logs.map(({ topic, partition, directory }) => [`${topic}:${partition}`, directory]),
  );
  const offline = new Set(offlineLogs.map(({ topic, partition }) => `${topic}:${partition}`));
  const directories = new Map(logs.map(({ topic, directory }) => [topic, path.dirname(directory)]));
  for (const [name, { topicId, logIds }] of topics) {
    const directory = directories.get(name) ?? path.join(dataDirectory, 'topics', name);
    for (const partition of logIds.keys()) {
      if (partitionsOnDisk.delete(`${name}:${partition}`) || offline.has(`${name}:${partition}`)) continue;
      const place = { path: path.join(directory, `${partition}`) };
      const missing = `${name}:${partition} is in meta/ but not on disk`;
      if (logEndOf(logEnds, { topicId, partition }).bound > 0)
        findings.error(
          'records-missing',
          place,
          `${missing}, so its records are missing; restore the directory`,
        );
      else findings.warning('records-missing', place, `${missing}; the next start creates it empty`);
    }
  }
  for (const [log, directory] of partitionsOnDisk) {
    const message = `${log} is on disk but not in meta/, so the hub does not serve it`;
    findings.warning('left-over', { path: directory }, message);
  }
}

function printFinding(finding: Finding, { output }: VerifyOptions, io: CliIo): void {
  const { severity, code, position, offset, message } = finding;
  const file = displayPath(finding.path, io);
  if (output === 'json') {
    io.out(`${JSON.stringify({ severity, code, file, position, offset, message })}\n`);
    return;
  }
  const atByte = position === undefined ? '' : ` byte ${position}`;
  const atOffset = offset === undefined ? '' : ` offset ${offset}`;
  io.out(`${severity} ${code}: ${file}${atByte}${atOffset}: ${message}\n`);
}

function printSummary(
  { errors, warnings }: Findings,
  totals: InspectionTotals,
  withIndex: boolean,
  { output }: VerifyOptions,
  io: CliIo,
): void {
  if (output === 'json') {
    io.out(`${JSON.stringify({ summary: { ...totals, withIndex, errors, warnings } })}\n`);
    return;
  }
  const { logs, segments, batches, records, bytes, indexEntries } = totals;
  const index = withIndex ? `${indexEntries} index entries` : 'index skipped';
  const counts = `${logs} logs, ${segments} segments, ${batches} batches, ${records} records, ${bytes} bytes, ${index}`;
  const errorText = errors === 0 ? 'no errors' : `${errors} ${errors === 1 ? 'error' : 'errors'}`;
  const warningText = warnings === 0 ? '' : `, ${warnings} warnings`;
  io.out(`${counts}: ${errorText}${warningText}\n`);
}
