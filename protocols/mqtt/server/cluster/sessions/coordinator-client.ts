// Sends requests to the coordinator of a client ID, which may be this node.
import { delay } from '../../../../../storage/base/timeout.ts';
import type { Hub, MultiNode, Partition, StateTable } from '../../../../port/index.ts';
import { type CoordinatorMethods, peerMethod } from './messages.ts';
import { type Requester, RequestWindow } from './request-window.ts';

/** Longer than a coordinator failover. */
export const REQUEST_TIMEOUT_MS = 5000;
const ROUND_DELAY_MS = 250;
/** A node's writes in flight, divided among the state partitions. Its releases have windows of the same size. */
const NODE_WINDOW = 256;
const PARTITION_WINDOW_MIN = 16;

type BulkMethod = 'write' | 'release';

export class CoordinatorClient {
  readonly hub: Hub;
  readonly multiNode: MultiNode;
  readonly partitions: readonly Partition[];
  readonly #table: StateTable;
  readonly #windows: readonly Record<BulkMethod, RequestWindow>[];
  #isClosed = false;

  constructor(hub: Hub, multiNode: MultiNode, table: StateTable) {
    this.hub = hub;
    this.multiNode = multiNode;
    this.#table = table;
    this.partitions = hub.topics.get(table.topic)!.partitions;
    const size = Math.max(PARTITION_WINDOW_MIN, Math.floor(NODE_WINDOW / this.partitions.length));
    this.#windows = this.partitions.map(() => ({
      write: new RequestWindow(size),
      release: new RequestWindow(size),
    }));
  }

  partitionOf(clientId: string): number {
    return this.#table.partitionOf(clientId);
  }

  /**
   * Returns undefined if no coordinator completed the request in time; it may still do so.
   * @param onSent called for each attempt
   */
  ask<Name extends keyof CoordinatorMethods>(
    name: Name,
    body: CoordinatorMethods[Name][0],
    timeoutMs = REQUEST_TIMEOUT_MS,
    onSent?: () => void,
  ): Promise<CoordinatorMethods[Name][1] | undefined> {
    const partition = this.partitions[this.partitionOf(body.clientId)]!;
    const request = (leaderEpoch: number) => {
      onSent?.();
      return { leaderEpoch, body };
    };
    return this.multiNode.dataPlane.askLeader(partition, peerMethod(name), request, timeoutMs);
  }

  /** Like {@link ask}, through the partition's {@link RequestWindow}. */
  askInTurn<Name extends BulkMethod>(
    name: Name,
    body: CoordinatorMethods[Name][0],
    requester: Requester,
  ): Promise<CoordinatorMethods[Name][1] | undefined> {
    return this.#windows[this.partitionOf(body.clientId)]![name].run(requester, () => this.ask(name, body));
  }

  /** Applies a raised priority to the requester's waiting requests. */
  promote(partition: number, requester: Requester): void {
    const { write, release } = this.#windows[partition]!;
    write.promote(requester);
    release.promote(requester);
  }

  get waitingCount(): number {
    return this.#windows.reduce(
      (sum, { write, release }) => sum + write.waitingCount + release.waitingCount,
      0,
    );
  }

  /** Repeats `attempt` until it has a result. Returns undefined only after {@link close}. */
  async repeat<Result>(attempt: () => Promise<Result | undefined>): Promise<Result | undefined> {
    while (!this.#isClosed) {
      const result = await attempt();
      if (result !== undefined) return result;
      await delay(this.hub.clock, ROUND_DELAY_MS);
    }
    return undefined;
  }

  close(): void {
    this.#isClosed = true;
  }
}
