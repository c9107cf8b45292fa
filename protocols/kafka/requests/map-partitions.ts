import { mapConcurrently } from '../../../storage/base/concurrently.ts';

interface TopicPartitions<Item> {
  readonly name: string;
  readonly partitions: readonly Item[];
}

/** Answers the partitions of all topics with at most `concurrency` in progress. The results keep the request's order. */
export async function mapPartitions<Item, Result>(
  topics: readonly TopicPartitions<Item>[],
  concurrency: number,
  answer: (topic: string, item: Item) => Promise<Result>,
): Promise<{ name: string; partitions: Result[] }[]> {
  const items = topics.flatMap(({ name, partitions }) => partitions.map((item) => ({ name, item })));
  const results = await mapConcurrently(items, concurrency, ({ name, item }) => answer(name, item));
  let end = 0;
  return topics.map(({ name, partitions: { length } }) => {
    end += length;
    return { name, partitions: results.slice(end - length, end) };
  });
}
