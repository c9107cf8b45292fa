// Repairs the node's metadata files that the hub does not rebuild by itself, because that takes an operator's decision.
// Nothing is deleted: a corrupt file is renamed, and an unwanted copy of a partition moves to `set-aside/`.
import { dirname, join } from 'node:path';
import type { Random } from '../base/environment.ts';
import { StorageError } from '../errors.ts';
import { hasTopics, type NodeIdentity, readNodeIdentity, writeIdentity } from '../files/data-directory.ts';
import {
  LOG_DIR_IDENTITY_FILE,
  NODE_FILE,
  PLACEMENT_FILE,
  QUARANTINE_DIRECTORY,
  REPLICAS_FILE,
} from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { asFields, CorruptFileError, makeDirectory, readJsonFile } from '../files/metadata-file.ts';
import { LAYOUT_FILE, MetadataRevisionFile, REVISION_FILE } from '../files/metadata-revision.ts';
import { foreignVolume, readIntactIdentity, writeLogDirIdentity } from '../log-dirs/identity-file.ts';
import type { KnownVolume, PlacementFile } from '../log-dirs/placement-file.ts';
import {
  findPartitions,
  loadIntactPlacement,
  missingPartitions,
  type PartitionCopy,
  type VolumePath,
  writePlacement,
} from '../log-dirs/placement-rebuild.ts';
import { highestLeaderEpoch, scanLogDirectory } from '../recovery/recovery.ts';

export interface FileRepairOptions {
  readonly fileSystem: FileSystem;
  readonly dataDirectory: string;
  readonly random: Random;
  readonly volumes: readonly VolumePath[];
  /** The volume with the copy to keep, by `topic:partition`. */
  readonly keep: ReadonlyMap<string, string>;
  /** By topic, if the metadata is available. */
  readonly partitionCounts: ReadonlyMap<string, number> | undefined;
  readonly allowsMissing: boolean;
  readonly nodeId: number | undefined;
  readonly clusterId: string | undefined;
}

export interface FileRepair {
  readonly path: string;
  readonly action: string;
  apply(): Promise<unknown>;
}

/**
 * Returns the repairs in the order in which they must run. After an interruption, planning again finishes them.
 * Read-only. @throws StorageError data-directory if a decision is missing, format; file system errors
 */
export async function planFileRepairs(options: FileRepairOptions): Promise<FileRepair[]> {
  const { fileSystem, dataDirectory } = options;
  const repairs: FileRepair[] = [];
  const names = await fileSystem.readdir(dataDirectory);
  const stored = await readNodeIdentity(fileSystem, dataDirectory).catch(ignoreCorrupt);
  if (stored === undefined && !names.includes(NODE_FILE) && !(await hasTopics(fileSystem, dataDirectory)))
    throw new StorageError('data-directory', `${dataDirectory} is not a data directory`);
  const placement = await loadIntactPlacement(fileSystem, dataDirectory, stored);
  const isPlacementLost = placement === undefined || (!placement.wasStored && options.volumes.length > 0);
  const node = stored ?? (await newIdentity(options, names, placement));
  const volumes: KnownVolume[] = [];
  for (const volume of options.volumes)
    volumes.push(await planVolume(options, node, placement?.volume(volume.name), volume, repairs));
  if (isPlacementLost) await planPlacement(options, node, volumes, repairs);
  if (stored === undefined) {
    const action = `write an identity with cluster ID ${node.clusterId} and node ID ${node.nodeId}`;
    const write = () => writeIdentity(fileSystem, dataDirectory, node, false);
    repairs.push(replacement(fileSystem, join(dataDirectory, NODE_FILE), action, write));
  }
  for (const name of await corruptClusterFiles(options)) {
    const action = 'set the corrupt file aside; the node writes a new one';
    repairs.push(replacement(fileSystem, join(dataDirectory, name), action, async () => {}));
  }
  return repairs;
}

/** A pool volume remembers its node and disk. The next start lists the format features again. */
async function newIdentity(
  options: FileRepairOptions,
  names: readonly string[],
  placement: PlacementFile | undefined,
): Promise<NodeIdentity> {
  const { fileSystem, random, clusterId } = options;
  const [volume] = [...options.volumes, ...(placement?.volumes ?? [])];
  const owner = volume && (await readIntactIdentity(fileSystem, volume.path));
  const nodeId = options.nodeId ?? owner?.nodeId;
  const isMember = names.includes(REVISION_FILE) || names.includes(REPLICAS_FILE);
  if (nodeId === undefined || (isMember && clusterId === undefined)) {
    const missing = isMember ? '--node-id and --cluster-id' : '--node-id';
    throw new StorageError(
      'data-directory',
      `${NODE_FILE} is missing or corrupt; give ${missing}, as in the error with which the hub stops`,
    );
  }
  return {
    clusterId: clusterId ?? random.uuid(),
    nodeId,
    diskId: owner?.diskId ?? random.uuid(),
    previousStopWasClean: false,
    ...(isMember && { isClusterMember: true }),
  };
}

async function planVolume(
  { fileSystem, dataDirectory, random }: FileRepairOptions,
  { nodeId, diskId }: NodeIdentity,
  known: KnownVolume | undefined,
  { name, path }: VolumePath,
  repairs: FileRepair[],
): Promise<KnownVolume> {
  const found = await readIntactIdentity(fileSystem, path);
  if (found !== undefined) {
    const isOwn = found.diskId === diskId || found.dataDirectory === dataDirectory;
    if (found.name !== name || !isOwn) throw foreignVolume(path, found);
    return { name, path, volumeId: found.volumeId };
  }
  if ((await fileSystem.readdir(path)).every((entry) => entry === 'lost+found'))
    throw new StorageError(
      'data-directory',
      `${path} is empty; mount volume "${name}", or omit it if it is new`,
    );
  const identity = { name, volumeId: known?.volumeId ?? random.uuid(), nodeId, diskId, dataDirectory };
  const write = () => writeLogDirIdentity(fileSystem, path, identity);
  repairs.push(
    replacement(fileSystem, join(path, LOG_DIR_IDENTITY_FILE), `mark it as volume "${name}"`, write),
  );
  return { name, path, volumeId: identity.volumeId };
}

async function planPlacement(
  options: FileRepairOptions,
  node: NodeIdentity,
  volumes: readonly KnownVolume[],
  repairs: FileRepair[],
): Promise<void> {
  const { fileSystem, dataDirectory, random } = options;
  const found = await findPartitions(fileSystem, dataDirectory, volumes);
  // A cluster member has only some partitions, so only its operator knows whether a volume is missing.
  const missing = node.isClusterMember ? [] : missingPartitions(found, options.partitionCounts);
  if (!options.allowsMissing && (missing.length > 0 || (node.isClusterMember && volumes.length === 0))) {
    const examples = missing.length > 0 ? ` (${missing.slice(0, 3).join(', ')})` : '';
    throw new StorageError(
      'data-directory',
      `some partitions may be on other volumes${examples}; give every volume with --volume NAME=PATH, or add --allow-missing to start those partitions empty`,
    );
  }
  const kept: PartitionCopy[] = [];
  for (const [key, copies] of found.copies) {
    const copy =
      copies.length === 1 ? copies[0] : copies.find(({ volume }) => volume === options.keep.get(key));
    if (copy === undefined) throw await ambiguity(fileSystem, key, copies);
    kept.push(copy);
    for (const { directory, topic, partition } of copies.filter((other) => other !== copy)) {
      const quarantine = join(directory, '..', '..', '..', QUARANTINE_DIRECTORY);
      const target = join(quarantine, `${topic}-${partition}-${random.uuid()}`);
      const apply = async (): Promise<void> => {
        await makeDirectory(fileSystem, quarantine);
        await fileSystem.rename(directory, target);
        for (const path of [quarantine, dirname(quarantine), dirname(directory)])
          await fileSystem.syncDirectory(path);
      };
      repairs.push({ path: directory, action: `move this copy to ${target}`, apply });
    }
  }
  const write = () => writePlacement(fileSystem, dataDirectory, volumes, kept);
  const action = `list the volumes of ${kept.length} partitions`;
  repairs.push(replacement(fileSystem, join(dataDirectory, PLACEMENT_FILE), action, write));
}

async function ambiguity(
  fileSystem: FileSystem,
  key: string,
  copies: readonly PartitionCopy[],
): Promise<StorageError> {
  const descriptions: string[] = [];
  for (const { volume, directory } of copies) {
    const scan = await scanLogDirectory({ fileSystem }, directory);
    let bytes = 0;
    for (const name of scan.names) bytes += (await fileSystem.stat(join(directory, name))).size;
    descriptions.push(`"${volume}" (leader epoch ${highestLeaderEpoch(scan)}, ${bytes} bytes)`);
  }
  return new StorageError(
    'data-directory',
    `${key} is on the volumes ${descriptions.join(' and ')}, as during a move; choose one with --keep ${key}=VOLUME. The copy with the higher epoch is current; if the epochs are equal, keep the volume that the move started from`,
  );
}

async function corruptClusterFiles({ fileSystem, dataDirectory }: FileRepairOptions): Promise<string[]> {
  const revisions = new MetadataRevisionFile(fileSystem, dataDirectory);
  const names: string[] = [];
  const noteAs = (name: string) => (error: unknown) => {
    ignoreCorrupt(error);
    names.push(name);
  };
  await revisions.read().catch(noteAs(REVISION_FILE));
  await revisions.readLayout().catch(noteAs(LAYOUT_FILE));
  const replicas = await readJsonFile(fileSystem, join(dataDirectory, REPLICAS_FILE));
  if (replicas !== undefined && asFields(asFields(replicas)?.['logs']) === undefined)
    names.push(REPLICAS_FILE);
  return names;
}

/** Keeps the previous file, if any, as `<path>.damaged`. */
function replacement(
  fileSystem: FileSystem,
  path: string,
  action: string,
  write: () => Promise<unknown>,
): FileRepair {
  const apply = async (): Promise<void> => {
    if ((await readJsonFile(fileSystem, path)) !== undefined)
      await fileSystem.rename(path, `${path}.damaged`);
    await write();
    await fileSystem.syncDirectory(dirname(path));
  };
  return { path, action, apply };
}

function ignoreCorrupt(error: unknown): undefined {
  if (!(error instanceof CorruptFileError)) throw error;
  return undefined;
}
