// Creates and validates the data directory and its identity file, `node.json`.
import { dirname, join } from 'node:path';
import type { Random } from '../base/environment.ts';
import { errorCodeOf, StorageError, toStorageError } from '../errors.ts';
import { NODE_FILE, TOPICS_DIRECTORY } from './file-names.ts';
import type { FileSystem } from './file-system.ts';
import { FORMAT_FEATURES, type FormatFeature } from './format-features.ts';
import { checkFormatVersion } from './manifest.ts';
import {
  asFields,
  CorruptFileError,
  makeDirectory,
  readJsonFile,
  repairCommand,
  UNREADABLE,
  writeJsonFile,
} from './metadata-file.ts';

const CLUSTER_MEMBER_VERSION = 4;
/** States membership and the features in use as fields. */
const FEATURES_VERSION = 5;
/** The highest `formatVersion` in `node.json` that this release opens. */
export const LAYOUT_VERSION_MAX = FEATURES_VERSION;

export interface NodeIdentity {
  readonly clusterId: string;
  readonly nodeId: number;
  readonly diskId: string;
  readonly previousStopWasClean: boolean;
  readonly isClusterMember?: true;
  readonly features?: readonly FormatFeature[];
}

/** Creates the directory if necessary. @throws StorageError data-directory */
export async function prepareDirectory(fileSystem: FileSystem, directory: string): Promise<void> {
  try {
    // Other users could otherwise read records and password hashes. An existing directory keeps its mode.
    const isNew = await makeDirectory(fileSystem, directory, 0o700);
    if (!(await fileSystem.stat(directory)).isDirectory) {
      throw new StorageError('data-directory', `data directory ${directory} is a file, not a directory`);
    }
    await fileSystem.checkWritable(directory);
    // A killed process may have created the directory without syncing its parent. node.json is written after that sync.
    const needsSync = isNew || !(await fileSystem.readdir(directory)).includes(NODE_FILE);
    if (needsSync) await fileSystem.syncDirectory(dirname(directory));
  } catch (error) {
    if (error instanceof StorageError) throw error;
    throw new StorageError('data-directory', describe(error, directory), error);
  }
}

/**
 * Reads `node.json`, or generates an identity for {@link writeIdentity} to persist. Requires the directory lock.
 * @param clusterId the cluster that the node joins; undefined for a single node
 * @throws StorageError data-directory, format, io
 */
export async function loadNodeIdentity(
  fileSystem: FileSystem,
  directory: string,
  nodeId: number,
  random: Random,
  clusterId?: string,
): Promise<NodeIdentity> {
  const command = repairCommand(
    directory,
    ` --node-id ${nodeId}${clusterId === undefined ? '' : ` --cluster-id ${clusterId}`}`,
  );
  const stored = await readNodeIdentity(fileSystem, directory, command);
  if (stored !== undefined && stored.nodeId !== nodeId) {
    throw new StorageError(
      'data-directory',
      `${directory} belongs to node ${stored.nodeId}, but this is node ${nodeId}; change the node id or use another data directory`,
    );
  }
  if (stored !== undefined) {
    const problem = membershipProblem(stored, clusterId);
    if (problem !== undefined) throw new StorageError('data-directory', `${directory} ${problem}`);
    return stored;
  }
  if (clusterId === undefined)
    return { clusterId: random.uuid(), nodeId, diskId: random.uuid(), previousStopWasClean: true };
  if (await hasTopics(fileSystem, directory)) {
    throw new StorageError(
      'data-directory',
      `${directory} has topics but no ${NODE_FILE}; restore that file, join the cluster with an empty data directory, or run ${command}`,
    );
  }
  return { clusterId, nodeId, diskId: random.uuid(), previousStopWasClean: true, isClusterMember: true };
}

/** For the offline tools. False if `node.json` is missing or unreadable. */
export async function isMemberDirectory(fileSystem: FileSystem, directory: string): Promise<boolean> {
  const identity = await readNodeIdentity(fileSystem, directory).catch(() => undefined);
  return identity?.isClusterMember === true;
}

/** Turns a single node's directory into a cluster member's, which cannot start alone. Requires the directory lock. */
export function markAsMember(
  fileSystem: FileSystem,
  directory: string,
  identity: NodeIdentity,
): Promise<void> {
  return writeIdentity(
    fileSystem,
    directory,
    { ...identity, isClusterMember: true },
    identity.previousStopWasClean,
  );
}

function membershipProblem(stored: NodeIdentity, clusterId: string | undefined): string | undefined {
  if (!stored.isClusterMember) {
    if (clusterId === undefined) return undefined;
    return 'holds the data of a single node; convert it with `polylog cluster init --from`, remove [cluster], or join with an empty data directory';
  }
  if (clusterId === undefined)
    return `belongs to a member of cluster ${stored.clusterId} and cannot start alone; add [cluster] to the configuration`;
  if (clusterId === stored.clusterId) return undefined;
  return `belongs to cluster ${stored.clusterId}, but the cluster in etcd has the id ${clusterId}; check cluster.name and cluster.etcd.endpoints`;
}

export async function hasTopics(fileSystem: FileSystem, directory: string): Promise<boolean> {
  if (!(await fileSystem.readdir(directory)).includes(TOPICS_DIRECTORY)) return false;
  return (await fileSystem.readdir(join(directory, TOPICS_DIRECTORY))).length > 0;
}

export function writeIdentity(
  fileSystem: FileSystem,
  directory: string,
  { clusterId, nodeId, diskId, isClusterMember, features = [] }: NodeIdentity,
  cleanStop: boolean,
): Promise<void> {
  return writeJsonFile(fileSystem, join(directory, NODE_FILE), {
    formatVersion: FEATURES_VERSION,
    features,
    clusterMember: isClusterMember === true,
    clusterId,
    nodeId,
    diskId,
    cleanStop,
  });
}

/** Undefined if there is no `node.json`. @throws StorageError format, io */
export async function readNodeIdentity(
  fileSystem: FileSystem,
  directory: string,
  command = repairCommand(directory),
): Promise<NodeIdentity | undefined> {
  const path = join(directory, NODE_FILE);
  let content: unknown;
  try {
    content = await readJsonFile(fileSystem, path);
  } catch (error) {
    throw toStorageError(error, `reading ${path}`);
  }
  if (content === undefined) return undefined;
  const fields = asFields(content) ?? {};
  if (fields['restoring'] === true) {
    throw new StorageError(
      'data-directory',
      `${dirname(path)} holds an unfinished restore or import; empty it and run \`polylog restore\` or \`polylog import\` again`,
    );
  }
  checkFormatVersion(fields['formatVersion'], path, LAYOUT_VERSION_MAX);
  const { clusterId, nodeId, diskId, cleanStop } = fields;
  if (
    content === UNREADABLE ||
    typeof clusterId !== 'string' ||
    typeof diskId !== 'string' ||
    typeof nodeId !== 'number'
  ) {
    // Generating a new identity here would silently change the cluster and disk ids.
    throw new CorruptFileError(`${path} is corrupt; restore it, or generate a new identity with ${command}`);
  }
  const { formatVersion, clusterMember } = fields;
  return {
    clusterId,
    nodeId,
    diskId,
    previousStopWasClean: cleanStop === true,
    ...((formatVersion === CLUSTER_MEMBER_VERSION || clusterMember === true) && { isClusterMember: true }),
    ...(formatVersion === FEATURES_VERSION && { features: parseFeatures(fields['features'], path) }),
  };
}

function parseFeatures(stored: unknown, path: string): FormatFeature[] {
  return (Array.isArray(stored) ? stored : [stored]).map((name: unknown) => {
    const feature = FORMAT_FEATURES.find((known) => known === name);
    if (feature !== undefined) return feature;
    throw new StorageError(
      'format',
      `${path} needs the feature ${JSON.stringify(name)}, which this release does not support; upgrade to a newer release`,
    );
  });
}

function describe(error: unknown, directory: string): string {
  switch (errorCodeOf(error)) {
    case 'ENOENT':
      return `cannot create data directory ${directory}: its parent directory does not exist`;
    case 'ENOTDIR':
      return `cannot create data directory ${directory}: a path component is a file`;
    case 'EACCES':
    case 'EPERM':
    case 'EROFS':
      return `data directory ${directory} is not writable`;
    default:
      return `cannot use data directory ${directory}: ${error instanceof Error ? error.message : String(error)}`;
  }
}
