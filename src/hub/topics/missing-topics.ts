// Tells a `topics/` that is not mounted from lost partitions, which a start turns into gaps.
import { join } from 'node:path';
import { listTopicDirectories, nodeFileSystem, readLogEnds } from '../../../storage/index.ts';

/** Returns the reason to refuse a start if the topics had records, and none of them has a directory. */
export async function missingTopicsProblem(
  dataDirectory: string,
  topics: ReadonlyMap<string, { readonly topicId: string }>,
): Promise<string | undefined> {
  if ((await listTopicDirectories(nodeFileSystem, dataDirectory)).some((name) => topics.has(name)))
    return undefined;
  const { bounds } = await readLogEnds(nodeFileSystem, dataDirectory);
  const [name] = [...topics].find(([, { topicId }]) => bounds.get(topicId)?.some((bound) => bound > 0)) ?? [];
  if (name === undefined) return undefined;
  const directory = join(dataDirectory, 'topics');
  return `${directory} has none of the hub's topics; mount or restore it. To give up all their records instead, create the directory ${join(directory, name)}`;
}
