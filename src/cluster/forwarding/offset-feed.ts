// Tells other nodes the offsets of the partitions that this node leads. Partitions are kept in the order of their last
// change, so a request costs nothing for idle ones.
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { LruList, type LruNode } from '../../../storage/base/lru-list.ts';
import type { HubPartition } from '../../hub/partition.ts';
import type { ForwardingContext } from './context.ts';
import type { LeaderRoute } from './leader-route.ts';
import { WATCH_HOLD_MS } from './limits.ts';
import type { OffsetReport, OffsetsReply, OffsetsRequest } from './messages.ts';

interface Change extends LruNode<Change> {
  readonly route: LeaderRoute;
  version: number;
  leaderEpoch: number;
}

export function reportOf(key: string, handle: HubPartition): OffsetReport {
  const { leaderEpoch, isEpochCommitted, logStartOffset, lastStableOffset, highWatermark, logEndOffset } =
    handle;
  const offsets = handle.leadership && { logStartOffset, lastStableOffset, highWatermark, logEndOffset };
  return { key, leaderEpoch, offsets, isEpochCommitted };
}

export class OffsetFeed {
  readonly #context: ForwardingContext;
  /** The last change of each partition that this node has led. */
  readonly #changes = new Map<LeaderRoute, Change>();
  readonly #order = new LruList<Change>();
  /** Ends the wait of each node's watch. */
  readonly #watchers = new Map<number, () => void>();
  #version = 0;

  constructor(context: ForwardingContext) {
    this.#context = context;
  }

  /** Call after a partition's offsets, role or record have changed. */
  note(route: LeaderRoute): void {
    const { leadership, leaderEpoch } = route.handle;
    let change = this.#changes.get(route);
    // A former leader reports only later epochs, which tells a node with stale metadata that its offsets are stale too.
    if (leadership === undefined && (change === undefined || change.leaderEpoch === leaderEpoch)) return;
    if (change === undefined) {
      change = { route, version: 0, leaderEpoch, older: undefined, newer: undefined };
      this.#changes.set(route, change);
      this.#order.add(change);
    }
    change.version = ++this.#version;
    change.leaderEpoch = leaderEpoch;
    this.#order.touch(change);
    for (const [nodeId, wake] of this.#watchers) if (isWatchedBy(route, nodeId)) wake();
  }

  remove(route: LeaderRoute): void {
    const change = this.#changes.get(route);
    if (change !== undefined) this.#order.remove(change);
    this.#changes.delete(route);
  }

  close(): void {
    for (const wake of this.#watchers.values()) wake();
  }

  async answer({ after, isWatch }: OffsetsRequest, nodeId: number): Promise<OffsetsReply> {
    const { brokerEpoch = -1, metadata } = this.#context;
    const version = after.brokerEpoch === brokerEpoch ? after.version : 0;
    let reports = this.#reportsAfter(version, isWatch ? nodeId : undefined);
    if (isWatch && reports.length === 0) {
      await this.#waitForChange(nodeId);
      // Partitions that commit together share a reply.
      await nextTurn();
      reports = this.#reportsAfter(version, nodeId);
    }
    return { position: { brokerEpoch, version: this.#version }, revision: metadata.cachedRevision, reports };
  }

  #reportsAfter(version: number, watcher: number | undefined): OffsetReport[] {
    const reports: OffsetReport[] = [];
    for (
      let change = this.#order.newest;
      change !== undefined && change.version > version;
      change = change.older
    ) {
      const { route } = change;
      if (watcher === undefined || isWatchedBy(route, watcher))
        reports.push(reportOf(route.key, route.handle));
    }
    return reports;
  }

  #waitForChange(nodeId: number): Promise<void> {
    this.#watchers.get(nodeId)?.();
    return new Promise((resolve) => {
      const wake = (): void => {
        timer.cancel();
        this.#watchers.delete(nodeId);
        resolve();
      };
      const timer = this.#context.clock.setTimer(WATCH_HOLD_MS, wake);
      this.#watchers.set(nodeId, wake);
    });
  }
}

/** Members of the ISR learn the offsets through replication. */
function isWatchedBy({ record }: LeaderRoute, nodeId: number): boolean {
  return !record?.isr.includes(nodeId);
}
