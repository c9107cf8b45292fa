// Sends requests to the coordinator of a client ID, which may be this node.
import { delay } from '../../../../storage/base/timeout.ts';
import type { Hub, MultiNode, Partition, StateTable } from '../../../port/index.ts';
import { type CoordinatorMethods, peerMethod } from './messages.ts';

/** Longer than a coordinator failover. */
export const REQUEST_TIMEOUT_MS = 5000;
const ROUND_DELAY_MS = 250;

export class CoordinatorClient {
  readonly hub: Hub;
  readonly multiNode: MultiNode;
  readonly partitions: readonly Partition[];
  readonly #table: StateTable;
  #isClosed = false;

  constructor(hub: Hub, multiNode: MultiNode, table: StateTable) {
    this.hub = hub;
    this.multiNode = multiNode;
    this.#table = table;
    this.partitions = hub.topics.get(table.topic)!.partitions;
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
