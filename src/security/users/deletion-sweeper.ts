// Forgets the deletion of a user once nothing is left for it to revoke. Any doubt postpones that to the next sweep.
//
// - Every member confirms that it has known the deletion for long enough to hold no login or unwritten state from before it.
// - No record of a state topic has the name. Superseded records count, because damage to a tombstone would revive them.
// - Every replica of those topics is in sync and undamaged, so no election or repair can bring back older state.

import type { StoredPrincipals } from '../../../protocols/access/principals.ts';
import type { Partition, Service, Timer, UserDeletion } from '../../../protocols/port/index.ts';
import { readRanges } from '../../../protocols/records/read-ranges.ts';
import type { LocalHub } from '../../hub/hub.ts';

/** A hub that is restarted every day must sweep too. */
const FIRST_SWEEP_DELAY_MS = 2 * 3_600_000;
const SWEEP_INTERVAL_MS = 23 * 3_600_000;
const CONFIRM_METHOD = 'users.confirm-deletions';
const CONFIRM_TIMEOUT_MS = 10_000;
const DELETIONS_PER_REQUEST = 1000;
const SCAN = { maxBytes: 64 * 1024, upTo: 'highWatermark', work: 'maintenance' } as const;

export class DeletionSweeper implements Service {
  readonly #hub: LocalHub;
  readonly #loadStores: () => Promise<readonly StoredPrincipals[]>;
  #timer: Timer | undefined;
  #stopServing: (() => void) | undefined;
  #isClosed = false;

  constructor(hub: LocalHub, loadStores: () => Promise<readonly StoredPrincipals[]>) {
    this.#hub = hub;
    this.#loadStores = loadStores;
  }

  async start(): Promise<void> {
    if (!this.#hub.access.enforced) return;
    const confirm = (deletions: readonly UserDeletion[]) => this.#confirmLocally(deletions);
    this.#stopServing = this.#hub.cluster.multiNode?.peers.handle(CONFIRM_METHOD, confirm);
    this.#schedule(FIRST_SWEEP_DELAY_MS);
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#stopServing?.();
  }

  /** Rejects if a node or a log is unavailable. */
  async sweep(): Promise<void> {
    const { cluster, topics, users } = this.#hub;
    const unused = new Map(await this.#confirm(users.deletions()));
    if (unused.size === 0) return;
    if (!(await cluster.sync())) throw new Error('the metadata store is unreachable');
    for (const store of await this.#loadStores()) {
      const stale = await cluster.multiNode?.dataPlane.refreshOffsets(store.topic);
      if (stale?.length) throw new Error(`a partition of ${store.topic} has no available leader`);
      for (const partition of topics.get(store.topic)?.partitions ?? [])
        await this.#removeUsed(unused, store, partition);
    }
    // The scan may have found damage, or a replica may have fallen behind.
    const confirmed = await this.#confirm([...unused]);
    if (confirmed.length === 0 || this.#isClosed) return;
    const error = await users.forgetDeletions(confirmed);
    if (error !== undefined) throw new Error(error.message);
  }

  #schedule(delayMs: number): void {
    const { clock, cluster, log } = this.#hub;
    this.#timer = clock.setTimer(delayMs, () => {
      this.#schedule(SWEEP_INTERVAL_MS);
      if (cluster.nodes().some(({ nodeId }) => nodeId < cluster.nodeId)) return;
      this.sweep().catch(({ message: reason }: Error) => {
        if (!this.#isClosed) log.info('user-deletions-kept', { reason });
      });
    });
  }

  /** Returns the deletions that every member confirms. */
  async #confirm(deletions: readonly UserDeletion[]): Promise<UserDeletion[]> {
    const { multiNode } = this.#hub.cluster;
    const candidates = await this.#confirmLocally(deletions);
    if (multiNode === undefined) return candidates;
    const confirmed: UserDeletion[] = [];
    for (let start = 0; start < candidates.length; start += DELETIONS_PER_REQUEST) {
      let agreed = candidates.slice(start, start + DELETIONS_PER_REQUEST);
      for (const { nodeId } of multiNode.members()) {
        const result = await multiNode.peers.request<UserDeletion[], UserDeletion[]>(
          nodeId,
          CONFIRM_METHOD,
          agreed,
          CONFIRM_TIMEOUT_MS,
        );
        if (result.failed !== undefined) throw new Error(`node ${nodeId}: ${result.message}`);
        agreed = result.reply;
      }
      confirmed.push(...agreed);
    }
    return confirmed;
  }

  async #confirmLocally(deletions: readonly UserDeletion[]): Promise<UserDeletion[]> {
    const { cluster, topics, users } = this.#hub;
    const settled = deletions.filter((deletion) => users.isSettled(deletion));
    if (settled.length === 0) return settled;
    for (const { topic } of await this.#loadStores()) {
      for (const { partition, name, log } of topics.get(topic)?.partitions ?? []) {
        if (log?.damagedSegments.length) throw new Error(`${name} is damaged`);
        const isInSync =
          cluster.inSyncReplicasOf(topic, partition).length === cluster.replicasOf(topic, partition).length;
        if (cluster.multiNode?.isReplicated && !isInSync) throw new Error(`${name} is under-replicated`);
      }
    }
    return settled;
  }

  /** Follows the high watermark, because compaction can replace a record with one beyond any earlier end. */
  async #removeUsed(
    unused: Map<string, number>,
    store: StoredPrincipals,
    partition: Partition,
  ): Promise<void> {
    const cursor = this.#hub.cursor();
    for await (const range of readRanges(partition, 0, Number.POSITIVE_INFINITY, SCAN)) {
      if (unused.size === 0) return;
      if (this.#isClosed) throw new Error('the hub is stopping');
      for (cursor.reset(range); cursor.nextBatch();) {
        while (!cursor.batchIsControl && cursor.nextRecord()) {
          const { bytes, keyStart, keyEnd, valueStart, valueEnd } = cursor;
          if (keyStart < 0 || valueStart < 0) continue;
          for (const name of store.namesIn(
            bytes.subarray(keyStart, keyEnd),
            bytes.subarray(valueStart, valueEnd),
          ))
            if (name !== undefined) unused.delete(name);
        }
      }
    }
  }
}
