// Classifies a path as a data, topic or partition directory or a file. Read-only.
import { basename, dirname, join, relative, resolve } from 'node:path';
import { errorCodeOf, StorageError, toStorageError } from '../errors.ts';
import {
  INDEX_DIRECTORY,
  LOG_DIR_IDENTITY_FILE,
  MANIFEST_FILE,
  NODE_FILE,
  parseSegmentFileName,
  TOPIC_FILE,
  TOPICS_DIRECTORY,
  topicOfDirectoryName,
} from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { readLogDirIdentity } from '../log-dirs/identity-file.ts';
import { DEFAULT_LOG_DIR } from '../log-dirs/log-dir.ts';
import { StoredPlacement } from '../log-dirs/stored-placement.ts';
import { findVolumeRoot, viewVolume } from '../volume/offline-view.ts';
import { findTopicsOnDisk } from './topics.ts';

export interface InspectionTarget {
  readonly kind: 'volume' | 'data' | 'topic' | 'partition' | 'file';
  /** Absolute path of the file or directory. */
  readonly path: string;
  /** The enclosing data directory, if any. */
  readonly dataDirectory: string | undefined;
  /** Sorted by topic and partition. Empty for a file. */
  readonly logs: readonly InspectedLog[];
  /** The partitions that are missing from `logs` because their pool volume cannot be read. */
  readonly offlineLogs?: readonly OfflineLog[];
  /** Set on a shared volume, whose logs must be read through their manifests. */
  readonly volumeView?: FileSystem;
}

/** A partition's directory. */
export interface InspectedLog {
  readonly directory: string;
  /** Derived from the directory names. */
  readonly topic: string | undefined;
  readonly partition: number | undefined;
}

export interface OfflineLog {
  readonly topic: string;
  readonly partition: number;
  readonly reason: string;
}

interface LogSelection {
  readonly topic: string;
  readonly partition: number | undefined;
}

const PARTITION_NAME = /^(?:0|[1-9][0-9]*)$/;

/** `TOPIC` or `TOPIC:PARTITION`; undefined for anything else. */
export function parseLogSelection(text: string): LogSelection | undefined {
  const match = /^([A-Za-z0-9._-]{1,249})(?::([0-9]{1,9}))?$/.exec(text);
  if (match === null || match[1] === '.' || match[1] === '..') return undefined;
  return { topic: match[1]!, partition: match[2] === undefined ? undefined : Number(match[2]) };
}

/** Resolves `path`, narrowed to `selection` if given. @throws StorageError data-directory, io */
export async function findInspectionTarget(
  fileSystem: FileSystem,
  path: string,
  selection?: LogSelection,
): Promise<InspectionTarget> {
  const absolutePath = resolve(path);
  try {
    const status = await fileSystem.stat(absolutePath);
    const volumeRoot = status.isDirectory ? await findVolumeRoot(fileSystem, absolutePath) : undefined;
    if (volumeRoot !== undefined) return await volumeTarget(fileSystem, volumeRoot, absolutePath, selection);
    const target = status.isDirectory
      ? await directoryTarget(fileSystem, absolutePath)
      : ({
          kind: 'file',
          path: absolutePath,
          dataDirectory: await findDataDirectory(fileSystem, dirname(absolutePath)),
          logs: [],
        } as const);
    await rejectWrongCase(fileSystem, target);
    return selection === undefined ? target : await select(fileSystem, target, selection);
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') throw new StorageError('data-directory', `${path} does not exist`);
    throw toStorageError(error, `inspecting ${path}`);
  }
}

async function volumeTarget(
  fileSystem: FileSystem,
  root: string,
  path: string,
  selection: LogSelection | undefined,
): Promise<InspectionTarget> {
  const view = await viewVolume(fileSystem, root, path);
  const logs = Array.from(view.partitions, ([directory, topic = basename(dirname(directory))]) => ({
    directory,
    topic,
    partition: Number(basename(directory)),
  }))
    .filter(
      ({ topic, partition }) =>
        (selection?.topic ?? topic) === topic && (selection?.partition ?? partition) === partition,
    )
    .sort((a, b) => a.topic.localeCompare(b.topic, 'en') || a.partition - b.partition);
  if (selection !== undefined && logs.length === 0)
    throw new StorageError('data-directory', `${path} has no matching partition of topic ${selection.topic}`);
  return { kind: 'volume', path, dataDirectory: undefined, logs, volumeView: view.fileSystem };
}

/** On a case-insensitive file system `topics/Plant` resolves to `topics/plant`, which is a different topic. */
async function rejectWrongCase(
  fileSystem: FileSystem,
  { kind, path, dataDirectory }: InspectionTarget,
): Promise<void> {
  if (kind === 'data' || dataDirectory === undefined) return;
  const topics = join(dataDirectory, TOPICS_DIRECTORY);
  const [requestedName = ''] = relative(topics, path).split('/');
  const names = await fileSystem.readdir(topics);
  const nameOnDisk = names.find((name) => name.toLowerCase() === requestedName.toLowerCase());
  if (nameOnDisk === undefined || names.includes(requestedName)) return;
  throw new StorageError(
    'data-directory',
    `${path} belongs to topic "${topicOfDirectoryName(nameOnDisk)}". Topic names are case-sensitive; use the directory name as listed in ${topics}.`,
  );
}

async function directoryTarget(fileSystem: FileSystem, path: string): Promise<InspectionTarget> {
  const names = await fileSystem.readdir(path);
  if (names.includes(LOG_DIR_IDENTITY_FILE)) {
    const { dataDirectory } = (await readLogDirIdentity(fileSystem, path))!;
    throw new StorageError(
      'data-directory',
      `${path} is a pool volume; give its data directory (${dataDirectory}), or a topic or partition directory`,
    );
  }
  if (names.includes(TOPICS_DIRECTORY)) return dataTarget(fileSystem, path);
  if (names.includes(MANIFEST_FILE) || names.some((name) => parseSegmentFileName(name) !== undefined)) {
    const dataDirectory = await findDataDirectory(fileSystem, path);
    const log = logAt(path);
    return { kind: 'partition', path, dataDirectory, logs: [log] };
  }
  if (names.includes(TOPIC_FILE) || names.some((name) => PARTITION_NAME.test(name))) {
    const dataDirectory = await findDataDirectory(fileSystem, path);
    return { kind: 'topic', path, dataDirectory, logs: await listTopicLogs(fileSystem, path) };
  }
  // A hub that never had a topic, or a partition that was never written to.
  if (names.includes(NODE_FILE)) return { kind: 'data', path, dataDirectory: path, logs: [] };
  if (names.length === 0 && parsePartition(basename(path)) !== undefined) {
    const log = logAt(path);
    return {
      kind: 'partition',
      path,
      dataDirectory: await findDataDirectory(fileSystem, path),
      logs: [log],
    };
  }
  throw new StorageError('data-directory', `${path} is not a data, topic or partition directory`);
}

/** Lists the copy of each partition that the hub would open, in the data directory or on a pool volume. */
async function dataTarget(fileSystem: FileSystem, path: string): Promise<InspectionTarget> {
  const stored = await StoredPlacement.read(fileSystem, path);
  const logs: InspectedLog[] = [];
  for (const [volume, root] of stored.roots) {
    const topics = join(root, TOPICS_DIRECTORY);
    for (const name of await fileSystem.readdir(topics)) {
      if (!(await fileSystem.stat(join(topics, name))).isDirectory) continue;
      for (const log of await listTopicLogs(fileSystem, join(topics, name)))
        if (stored.holds(volume, log.topic!, log.partition!)) logs.push(log);
    }
  }
  logs.sort((a, b) => (a.topic === b.topic ? a.partition! - b.partition! : a.topic! < b.topic! ? -1 : 1));
  const found = new Set(logs.map(({ topic, partition }) => `${topic}:${partition}`));
  const offlineLogs = stored.file.placements
    .filter(
      ({ topic, partition, volume }) => volume !== DEFAULT_LOG_DIR && !found.has(`${topic}:${partition}`),
    )
    .map(({ topic, partition, volume }) => ({
      topic,
      partition,
      reason: stored.problems.get(volume) ?? `its directory is missing from volume "${volume}"`,
    }));
  return { kind: 'data', path, dataDirectory: path, logs, ...(offlineLogs.length > 0 && { offlineLogs }) };
}

async function listTopicLogs(fileSystem: FileSystem, directory: string): Promise<InspectedLog[]> {
  const partitions = (await fileSystem.readdir(directory)).filter((name) => PARTITION_NAME.test(name));
  return partitions
    .map(Number)
    .sort((a, b) => a - b)
    .map((partition) => logAt(join(directory, String(partition))));
}

function logAt(directory: string): InspectedLog {
  const topic = topicOfDirectoryName(basename(dirname(directory)));
  return { directory, topic, partition: parsePartition(basename(directory)) };
}

async function select(
  fileSystem: FileSystem,
  target: InspectionTarget,
  { topic, partition }: LogSelection,
): Promise<InspectionTarget> {
  if (target.kind !== 'data') {
    throw new StorageError(
      'data-directory',
      `${target.path} is not a data directory, so a topic cannot be selected from it`,
    );
  }
  const logs = target.logs.filter(
    (log) => log.topic === topic && (partition === undefined || log.partition === partition),
  );
  const offline = target.offlineLogs?.find(
    (log) => log.topic === topic && (partition ?? log.partition) === log.partition,
  );
  if (offline !== undefined)
    throw new StorageError('offline', `${topic}:${offline.partition} cannot be read: ${offline.reason}`);
  const [first] = logs;
  if (first !== undefined) {
    const kind = partition === undefined ? 'topic' : 'partition';
    const path = partition === undefined ? dirname(first.directory) : first.directory;
    return { kind, path, dataDirectory: target.path, logs };
  }
  const topics = await findTopicsOnDisk(fileSystem, target.path);
  if (!topics.some(({ name }) => name === topic)) {
    throw new StorageError('data-directory', `${target.path} has no topic ${topic}`);
  }
  throw new StorageError('data-directory', `${topic} has no partition ${partition ?? ''} in ${target.path}`);
}

/**
 * Finds the ancestor that contains `path` under `topics/` and has a node file or an index, or the owner of a pool volume.
 * A copy that a move has left or not yet committed has none, because the index and the journal describe the other copy.
 */
async function findDataDirectory(fileSystem: FileSystem, path: string): Promise<string | undefined> {
  for (let ancestor = dirname(path); ancestor !== dirname(ancestor); ancestor = dirname(ancestor)) {
    const [first, topicDirectory = '', partition] = relative(ancestor, path).split('/');
    if (first !== TOPICS_DIRECTORY) continue;
    const names = await fileSystem.readdir(ancestor);
    const identity = names.includes(LOG_DIR_IDENTITY_FILE)
      ? await readLogDirIdentity(fileSystem, ancestor)
      : undefined;
    if (identity === undefined && !names.includes(NODE_FILE) && !names.includes(INDEX_DIRECTORY))
      return undefined;
    const { name = DEFAULT_LOG_DIR, dataDirectory = ancestor } = identity ?? {};
    const stored = await StoredPlacement.read(fileSystem, dataDirectory);
    const isCurrent =
      partition === undefined || stored.holds(name, topicOfDirectoryName(topicDirectory), Number(partition));
    return isCurrent && stored.roots.get(name) === ancestor ? dataDirectory : undefined;
  }
  return undefined;
}

function parsePartition(name: string): number | undefined {
  return PARTITION_NAME.test(name) ? Number(name) : undefined;
}
