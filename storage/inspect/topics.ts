import { join } from 'node:path';
import { errorCodeOf, toStorageError } from '../errors.ts';
import { TOPIC_FILE, TOPICS_DIRECTORY, topicOfDirectoryName } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { asFields, readJsonFile } from '../files/metadata-file.ts';
import { PlacementFile } from '../log-dirs/placement-file.ts';

export interface TopicOnDisk {
  readonly name: string;
  /** Undefined if the topic file is missing or invalid. */
  readonly topicId: string | undefined;
  /** The highest partition number plus one. */
  readonly partitions: number;
}

/** Lists the topic directories in name order, without using the MetaStore. Counts the partitions on pool volumes too. @throws StorageError io */
export async function findTopicsOnDisk(
  fileSystem: FileSystem,
  dataDirectory: string,
): Promise<readonly TopicOnDisk[]> {
  const directory = join(dataDirectory, TOPICS_DIRECTORY);
  try {
    const names = (await fileSystem.readdir(directory)).toSorted();
    const topics: TopicOnDisk[] = [];
    const pooled = new Map<string, { topicId: string; partitions: number }>();
    for (const { topic, topicId, partition } of (await PlacementFile.load(fileSystem, dataDirectory))
      .placements)
      pooled.set(topic, { topicId, partitions: Math.max(partition + 1, pooled.get(topic)?.partitions ?? 0) });
    for (const name of names) {
      const topicDirectory = join(directory, name);
      if (!(await fileSystem.stat(topicDirectory)).isDirectory) continue;
      const partitionNumbers = (await fileSystem.readdir(topicDirectory))
        .filter((entry) => /^[0-9]{1,9}$/.test(entry))
        .map(Number);
      const topicId = asFields(await readJsonFile(fileSystem, join(topicDirectory, TOPIC_FILE)))?.['topicId'];
      const inPool = pooled.get(topicOfDirectoryName(name));
      topics.push({
        name: topicOfDirectoryName(name),
        topicId: typeof topicId === 'string' ? topicId : inPool?.topicId,
        partitions: partitionNumbers.reduce(
          (highest, number) => Math.max(highest, number + 1),
          inPool?.partitions ?? 0,
        ),
      });
    }
    return topics;
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return [];
    throw toStorageError(error, `reading ${directory}`);
  }
}
