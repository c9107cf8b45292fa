// `polylog log rebuild-meta`: recreates a lost or corrupt meta/ from the topic directories.
import { randomUUID } from 'node:crypto';
import { rename } from 'node:fs/promises';
import path from 'node:path';
import {
  findTopicsOnDisk,
  type IndexDatabase,
  isMemberDirectory,
  levelDatabaseExists,
  lockDirectory,
  type MetaStore,
  nodeFileSystem,
  openMetaStore,
  StorageError,
} from '../../../storage/index.ts';
import { openInspectedIndex } from '../../../storage/inspect/index.ts';
import { TOPIC_PREFIX } from '../../hub/topics/meta-records.ts';
import { type FoundTopic, rebuildTopics } from '../../hub/topics/rebuild.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { displayPath, withLogTarget } from './target.ts';

export interface RebuildOptions {
  readonly dryRun?: boolean;
}

export function rebuildMeta(
  dataPath: string,
  { dryRun = false }: RebuildOptions,
  io: CliIo,
): Promise<number> {
  return withLogTarget({ path: dataPath, selection: undefined }, io, async ({ kind, path: directory }) => {
    if (kind !== 'data') {
      io.err(`polylog: ${directory} is not a data directory\n`);
      return EXIT.usage;
    }
    if (await isMemberDirectory(nodeFileSystem, directory)) {
      io.err(`polylog: ${directory} belongs to a cluster member, whose metadata is in etcd\n`);
      return EXIT.failed;
    }
    const lock = await lockDirectory(directory, 'tool');
    let index: IndexDatabase | undefined;
    try {
      index = await openInspectedIndex(nodeFileSystem, directory);
      const topics = await findRecoverableTopics(directory);
      const metaStore = await openForRebuild(path.join(directory, 'meta'), dryRun, io);
      try {
        if (metaStore !== undefined && !dryRun) {
          // Index rows are keyed by log ID, and the IDs are about to change. The next start rebuilds the index.
          await index?.clear(Buffer.alloc(1), Buffer.alloc(32, 0xff));
          await rebuild(metaStore, topics);
        }
      } finally {
        await metaStore?.close();
      }
      printSummary(topics, dryRun, io);
    } finally {
      await index?.close();
      await lock.close();
    }
    return EXIT.done;
  });
}

async function findRecoverableTopics(directory: string): Promise<readonly FoundTopic[]> {
  const topicsOnDisk = await findTopicsOnDisk(nodeFileSystem, directory);
  return topicsOnDisk
    .filter(({ partitions }) => partitions > 0)
    .map(({ topicId, ...topic }) => ({ ...topic, topicId: topicId ?? randomUUID() }));
}

/**
 * Opens a MetaStore without topics, renaming a corrupt one first. A dry run returns undefined instead of creating one.
 * @throws StorageError data-directory (the store has topics), locked, io
 */
async function openForRebuild(directory: string, dryRun: boolean, io: CliIo): Promise<MetaStore | undefined> {
  try {
    if (dryRun && !(await levelDatabaseExists(nodeFileSystem, directory))) return undefined;
    return await openWithoutTopics(directory);
  } catch (error) {
    if (!(error instanceof StorageError) || error.code !== 'corrupt') throw error;
    if (dryRun) return undefined;
    const backup = `${directory}.damaged-${Date.now()}`;
    await rename(directory, backup);
    io.out(`${displayPath(directory, io)} is corrupt; renamed it to ${path.basename(backup)}\n`);
    return openWithoutTopics(directory);
  }
}

async function openWithoutTopics(directory: string): Promise<MetaStore> {
  const metaStore = await openMetaStore(directory);
  try {
    const { length } = await metaStore.list(TOPIC_PREFIX);
    if (length === 0) return metaStore;
    throw new StorageError(
      'data-directory',
      `${directory} is intact and lists ${length} topics, so nothing was changed. To rebuild it anyway, move it away first.`,
    );
  } catch (error) {
    await metaStore.close();
    throw error;
  }
}

async function rebuild(metaStore: MetaStore, topics: readonly FoundTopic[]): Promise<void> {
  const result = await rebuildTopics(metaStore, topics, Date.now());
  if (result.outcome === 'unknown') throw result.cause;
  if (result.outcome === 'refused')
    throw new Error(`${result.key} was created concurrently despite the directory lock`);
}

function printSummary(topics: readonly FoundTopic[], dryRun: boolean, io: CliIo): void {
  for (const { name, partitions } of topics)
    io.out(`${name}: ${partitions} ${partitions === 1 ? 'partition' : 'partitions'}\n`);
  const verb = dryRun ? 'would be' : 'were';
  io.out(`${topics.length} topics ${verb} recovered with all their records.\n`);
  io.out(
    'Topic configs are lost. Retention and compaction stay off until you set them with `polylog topics alter` or in the configuration file.\n',
  );
  io.out(
    'Warning: users, API tokens, access rules and quotas created at run time are lost; those in the configuration file remain.\n' +
      'This includes deny rules, so clients may gain access. Restore them before clients reconnect.\n',
  );
}
