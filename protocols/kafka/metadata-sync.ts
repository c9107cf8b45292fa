// In a cluster, `hub.topics` is a cache that can lag, so a missing topic may exist.

import { withDeadline } from '../../storage/base/timeout.ts';
import type { Hub, Topics } from '../port/index.ts';

/** Short, because the wait holds up the other requests of a connection while the metadata store is down. */
const SYNC_TIMEOUT_MS = 500;

/** Brings `hub.topics` up to date. False if that takes too long. */
export async function syncMetadata({ clock, cluster }: Hub): Promise<boolean> {
  return (await withDeadline(clock, SYNC_TIMEOUT_MS, cluster.sync())) === true;
}

interface RequestedTopic {
  readonly name: string;
  readonly partitions: readonly { readonly partitionIndex: number }[];
}

export function namesUnknownPartition(
  request: { readonly topics: readonly RequestedTopic[] },
  topics: Topics,
): boolean {
  return request.topics.some(({ name, partitions }) =>
    partitions.some(({ partitionIndex }) => topics.partition(name, partitionIndex) === undefined),
  );
}
