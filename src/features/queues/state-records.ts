// The records of `__share_group_state`; see storage/state/README.md. Keys and values are JSON.

import type { StoredPrincipals } from '../../../protocols/access/principals.ts';
import type { Principal, QueuePartitionId, StateRecord } from '../../../protocols/port/index.ts';
import type { StoredLane, StoredRun } from './lane.ts';
import { STATE_TOPIC } from './limits.ts';
import type { Overrides } from './settings.ts';

export interface Definition {
  /** False if settings are stored for a queue that has not been created, or has been deleted. */
  readonly exists: boolean;
  readonly settings: Overrides;
  readonly owner?: string | undefined;
  readonly filter?: string | undefined;
  /** See dead-letter-access.ts. Absent if the settings were stored without a login, or without this field. */
  readonly deadLetterPrincipal?: Principal | undefined;
  /** The next offset to redrive in each partition of its dead-letter topics, by {@link partitionKey}. */
  readonly redriven?: Readonly<Record<string, number>> | undefined;
  /** The dead letters beyond those offsets that were redriven singly. */
  readonly picked?: Readonly<Record<string, readonly number[]>> | undefined;
}

export interface StoredProgress {
  readonly lanes: readonly StoredLane[];
  /** The wall time from which the lanes' waits count. */
  readonly storedAtMs?: number | undefined;
  /** Whether a member has subscribed to the whole topic, so that excluded records count as backlog. */
  readonly isWhole: boolean;
  /** The topic's partitions when the queue began to read it. A stored record can lack it. */
  readonly partitionCount?: number | undefined;
  /** When the queue first started the partition. A stored record can lack it. */
  readonly startedAtMs?: number | undefined;
  /** Set if the queue started the partition only because a producer redirected records from it. */
  readonly isRedirected?: true | undefined;
  /** A hash of the filter and the mapping that assigned the records to the lanes. */
  readonly fingerprint?: string | undefined;
  /** Below this offset, the leading lane used an earlier mapping, so the lagging lane delivers every record. */
  readonly unfilteredBelow?: number | undefined;
  /** The unfinished and given-up records that were lost since the last dismissal. */
  readonly lostCount?: number | undefined;
}

export interface StoredQueue {
  definition: Definition | undefined;
  readonly progress: Map<string, StoredProgress>;
  /** The pages of given-up records, by {@link partitionKey} and page number. */
  readonly givenUp: Map<string, Map<number, readonly StoredRun[]>>;
}

export function partitionKey({ topicId, partition }: QueuePartitionId): string {
  return `${topicId}/${partition}`;
}

export function parsePartitionKey(key: string): QueuePartitionId {
  const at = key.lastIndexOf('/');
  return { topicId: key.slice(0, at), partition: Number(key.slice(at + 1)) };
}

const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

export function definitionRecord(queue: string, definition: Definition | undefined): StateRecord {
  return { key: json(['queue', queue]), value: definition === undefined ? null : json(definition) };
}

export function progressRecord(
  queue: string,
  key: string,
  progress: StoredProgress | undefined,
): StateRecord {
  return { key: json(['progress', queue, key]), value: progress === undefined ? null : json(progress) };
}

export function givenUpRecord(
  queue: string,
  key: string,
  page: number,
  runs: readonly StoredRun[],
): StateRecord {
  return { key: json(['given-up', queue, key, page]), value: runs.length === 0 ? null : json(runs) };
}

export function emptyQueue(definition?: Definition): StoredQueue {
  return { definition, progress: new Map(), givenUp: new Map() };
}

/** Ignores the record kinds of later releases. */
export function replayRecord(queues: Map<string, StoredQueue>, key: Buffer, value: Buffer | null): void {
  const [kind, name, partition, page] = JSON.parse(key.toString()) as [string, string, string, number];
  const queue = queues.get(name) ?? emptyQueue();
  const parsed: unknown = value === null ? undefined : JSON.parse(value.toString());
  if (kind === 'queue') queue.definition = parsed as Definition | undefined;
  else if (kind === 'given-up') {
    const pages = queue.givenUp.get(partition) ?? new Map<number, readonly StoredRun[]>();
    if (parsed === undefined) pages.delete(page);
    else pages.set(page, parsed as StoredRun[]);
    if (pages.size === 0) queue.givenUp.delete(partition);
    else queue.givenUp.set(partition, pages);
  } else if (kind !== 'progress') return;
  else if (parsed === undefined) queue.progress.delete(partition);
  else queue.progress.set(partition, parsed as StoredProgress);
  if (queue.definition === undefined && queue.progress.size + queue.givenUp.size === 0) queues.delete(name);
  else queues.set(name, queue);
}

export const STORED_PRINCIPALS: StoredPrincipals = {
  topic: STATE_TOPIC,
  namesIn(key, value) {
    if (JSON.parse(key.toString())[0] !== 'queue') return [];
    return [(JSON.parse(value.toString()) as Definition).deadLetterPrincipal?.name];
  },
};
