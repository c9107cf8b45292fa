// Finds the QoS 2 publishes that reached the log but not their session's state. Sessions that wait for the same
// partition share one barrier and one pass.
import { nextTurn } from '../../../../../storage/base/event-loop.ts';
import type { DataPlane, Hub, Partition, RecordCursor, RecordRange } from '../../../../port/index.ts';
import { readRanges, UnreadableLog } from '../../../../records/read-ranges.ts';
import { isInScan, readPublishes } from '../../../sessions/persistence/received-state.ts';
import type { LogPosition } from '../../../sessions/state-records/log-positions.ts';
import type { PublishScan, ReceivedPublish } from '../../../sessions/state-records/session-records.ts';
import { RetryLater } from './partition-state.ts';

const SCAN = { upTo: 'highWatermark', work: 'backlog' } as const;

interface Search {
  readonly firstNumber: number;
  readonly found: ReceivedPublish[];
}

interface Pass {
  readonly searchesByClient: Map<string, Search[]>;
  fromOffset: number;
  hasStarted: boolean;
  readonly done: Promise<void>;
}

export class PublishScanner {
  readonly #hub: Hub;
  readonly #dataPlane: DataPlane;
  /** The latest pass of each partition. At most one runs and one waits. */
  readonly #passes = new Map<Partition, Pass>();

  constructor(hub: Hub, dataPlane: DataPlane) {
    this.#hub = hub;
    this.#dataPlane = dataPlane;
  }

  /** Call once the connection was released, or this node has seen its broker epoch end. @throws RetryLater */
  async find(clientId: string, { firstNumber, starts }: PublishScan): Promise<ReceivedPublish[]> {
    if (!(await resolveTopics(this.#hub, starts))) throw new RetryLater('The metadata is unavailable');
    const search: Search = { firstNumber, found: [] };
    const passes = starts.map((start) => {
      const partition = partitionAt(this.#hub, start);
      if (partition === undefined) return undefined;
      const pass = this.#nextPass(partition);
      pass.fromOffset = Math.min(pass.fromOffset, start.offset);
      pass.searchesByClient.set(clientId, [...(pass.searchesByClient.get(clientId) ?? []), search]);
      return pass.done;
    });
    await Promise.all(passes);
    return search.found;
  }

  /** A pass that has started cannot be joined, because its barrier may precede the end of the caller's connection. */
  #nextPass(partition: Partition): Pass {
    const latest = this.#passes.get(partition);
    if (latest?.hasStarted === false) return latest;
    const run = () => this.#run(partition, pass);
    const done = (latest?.done ?? nextTurn()).then(run, run).finally(() => {
      if (this.#passes.get(partition) === pass) this.#passes.delete(partition);
    });
    const pass: Pass = {
      searchesByClient: new Map(),
      fromOffset: Number.POSITIVE_INFINITY,
      hasStarted: false,
      done,
    };
    this.#passes.set(partition, pass);
    return pass;
  }

  async #run(partition: Partition, pass: Pass): Promise<void> {
    pass.hasStarted = true;
    const endOffset = await this.#dataPlane.commitTail(partition);
    if (endOffset === undefined) throw new RetryLater('The partition cannot commit');
    const cursor = this.#hub.cursor();
    try {
      for await (const range of readRanges(partition, pass.fromOffset, endOffset, SCAN))
        collect(cursor, range, partition, pass);
    } catch (error) {
      throw error instanceof UnreadableLog ? new RetryLater(error.message) : error;
    }
  }
}

function collect(
  cursor: RecordCursor,
  range: RecordRange,
  { topicId, partition }: Partition,
  pass: Pass,
): void {
  for (const { clientId, sessionNumber: number, packetId } of readPublishes(cursor, range)) {
    for (const { firstNumber, found } of pass.searchesByClient.get(clientId) ?? []) {
      if (isInScan(number, firstNumber)) found.push({ packetId, topicId, partition, offset: cursor.offset });
    }
  }
}

function partitionAt({ topics }: Hub, { topicId, partition }: LogPosition): Partition | undefined {
  return topics.getById(topicId)?.partitions[partition];
}

/** Returns true once each position's partition is either known to this node or known to be deleted. */
export async function resolveTopics(hub: Hub, positions: readonly LogPosition[]): Promise<boolean> {
  return positions.every((position) => partitionAt(hub, position) !== undefined) || hub.cluster.sync();
}
