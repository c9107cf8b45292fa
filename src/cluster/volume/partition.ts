// Applies one partition's record to this node: starts a term when it is elected, and resigns when the term fails.
import type { LogDirMove, Timer } from '../../../protocols/port/index.ts';
import { levelOf } from '../../../storage/base/assert.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import { StorageError } from '../../../storage/index.ts';
import { StaleEpochError } from '../../../storage/volume/index.ts';
import type { HubPartition } from '../../hub/partition.ts';
import { NO_LEADER, partitionKey } from '../metadata/records.ts';
import type { StoredRecord } from '../replication/record-writer.ts';
import type { VolumeContext } from './context.ts';
import { locationOf, withMoveFailed, withMoveTo } from './move-records.ts';
import { Term, type TermOwner } from './term.ts';

/** Keeps the nodes from passing around, at full speed, a partition that none of them can open. */
const RESIGNATION_INTERVAL_MS = 5000;
const REQUEST_TIMEOUT_MS = 10_000;

export class VolumePartition implements TermOwner {
  readonly key: string;
  readonly handle: HubPartition;
  readonly logOptions: TermOwner['logOptions'];
  /** The latest term, which may have ended. An epoch has only one. */
  term: Term | undefined;
  readonly #context: VolumeContext;
  #isResigning = false;
  #resignationTimer: Timer | undefined;
  #isStopped = false;

  constructor(context: VolumeContext, handle: HubPartition, logOptions: TermOwner['logOptions']) {
    this.key = partitionKey(handle.topicId, handle.partition);
    this.handle = handle;
    this.logOptions = logOptions;
    this.#context = context;
  }

  get stored(): StoredRecord | undefined {
    return this.#context.host.metadata.cached(this.key) as StoredRecord | undefined;
  }

  reconcile(): void {
    if (this.#isStopped) return;
    const { stored, term } = this;
    const { nodeId, brokerEpoch } = this.#context.host;
    const isElected = stored?.value.leader === nodeId && stored.value.leaderBrokerEpoch === brokerEpoch;
    if (term !== undefined && term.leaderEpoch === stored?.value.leaderEpoch) {
      if (!isElected) term.end(true);
      else if (term.hasEnded && !this.#isResigning)
        void this.#resign(stored, term.error); // never rejects
      else term.relocation?.update();
      return;
    }
    term?.end(false);
    if (stored === undefined) return;
    this.handle.assign(undefined, stored.value.leaderEpoch, undefined);
    if (isElected) this.term = new Term(this.#context, this, stored.value, term?.closed);
  }

  /** Defined on the node that is, or last was, the leader of a partition with an unfinished move. */
  get moveStatus(): LogDirMove | undefined {
    const record = this.stored?.value;
    if (record?.move === undefined || record.replicas[0] !== this.#context.host.nodeId) return undefined;
    const { topic, partition } = this.handle;
    const { copiedBytes = 0, totalBytes = 0, error = record.move.error } = this.term?.relocation ?? {};
    return {
      topic,
      partition,
      from: locationOf(record).volume,
      to: record.move.volume,
      copiedBytes,
      totalBytes,
      error,
    };
  }

  async requestMove(volume: string): Promise<void> {
    for (let { stored } = this; stored !== undefined; { stored } = this) {
      const next = withMoveTo(stored.value, volume);
      if (next === stored.value) return;
      const { host, records } = this.#context;
      const outcome = await withDeadline(host.clock, REQUEST_TIMEOUT_MS, records.replace(stored, next));
      if (outcome === 'applied') return;
      if (outcome === 'unknown' || outcome === 'deadline')
        throw new StorageError('io', 'etcd did not confirm the move, which may still start');
    }
  }

  onTermFailed(): void {
    this.reconcile();
  }

  /** See {@link Term.end}. */
  async stop(mayWrite: boolean): Promise<void> {
    this.#isStopped = true;
    this.#resignationTimer?.cancel();
    this.term?.end(mayWrite);
    await this.term?.closed;
  }

  async #resign(stored: StoredRecord, error: unknown): Promise<void> {
    const { host, records, counters } = this.#context;
    this.#isResigning = true;
    // The next election must exceed every epoch on the volume.
    const leaderEpoch = error instanceof StaleEpochError ? error.storedEpoch : stored.value.leaderEpoch;
    const record = withMoveFailed(stored.value, error instanceof Error ? error.message : 'the term ended');
    const outcome = await records.replace(stored, { ...record, leader: NO_LEADER, leaderEpoch });
    if (outcome === 'unknown' || this.#isStopped) return;
    // A refusal usually means that another node has taken over, which explains the error.
    if (outcome === 'applied') {
      counters.resignations++;
      host.log[levelOf(error)]('leader-resigned', { partition: this.handle.name, error });
    }
    this.#resignationTimer = host.clock.setTimer(outcome === 'applied' ? RESIGNATION_INTERVAL_MS : 0, () => {
      this.#isResigning = false;
      this.reconcile();
    });
  }
}
