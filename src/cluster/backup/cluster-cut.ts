// Coordinates one instant of a whole cluster: every leader's log ends, and the metadata in etcd.

import type { Timer } from '../../../protocols/port/index.ts';
import { delay } from '../../../storage/base/timeout.ts';
import { type MetaEntry, StorageError } from '../../../storage/index.ts';
import { BackupError } from '../../backup/format.ts';
import type { LogName } from '../../backup/point-source.ts';
import { hasLiveLeader } from '../metadata/view.ts';
import type { NodeParts } from './leader-captures.ts';
import {
  type BackupKind,
  LEASE_MS,
  methodOf,
  type NotedLog,
  type Refusal,
  type ReplyOf,
  type RequestOf,
  type Step,
} from './messages.ts';
import { PAUSE_MAX_MS } from './pause.ts';
import { contentVersion } from './single-node-metadata.ts';

/** Between attempts that a failover or a change of the metadata has interrupted. */
const RETRY_DELAYS_MS = [10, 50, 200, 500, 1000];
const TIMEOUT_MS: Readonly<Record<Step, number>> = {
  prepare: 30_000,
  pause: 4 * PAUSE_MAX_MS,
  resume: 600_000,
  read: 60_000,
  slice: 60_000,
  renew: 10_000,
  release: 10_000,
};

export class ClusterCut {
  /** By node ID. */
  readonly captures = new Map<number, ReplyOf<'resume'>>();
  logs: readonly NotedLog[] = [];
  metadata: readonly MetaEntry[] = [];
  /** The partitions that no leader has noted. Only a tolerant cut has any. */
  readonly unavailable: LogName[] = [];
  /** Everything that was acknowledged before this time is included. */
  atMs = 0;
  /** From the first request to pause until the requests to resume. */
  pauseMs = 0;
  readonly #parts: NodeParts;
  readonly #id: string;
  readonly #signal: AbortSignal;
  /** The broker epoch of each node that takes part. */
  readonly #nodes = new Map<number, number>();
  #renewal: Timer | undefined;

  private constructor(parts: NodeParts, signal: AbortSignal) {
    this.#parts = parts;
    this.#id = parts.context.random.uuid();
    this.#signal = signal;
  }

  /**
   * Call {@link release} on the result.
   * @param tolerates says before each attempt whether it may leave out unavailable partitions
   * @throws StorageError busy, or the signal's reason
   */
  static async take(
    parts: NodeParts,
    kind: BackupKind,
    signal: AbortSignal,
    tolerates: () => boolean = () => false,
  ): Promise<ClusterCut> {
    for (let attempt = 0; ; attempt++) {
      const cut = new ClusterCut(parts, signal);
      try {
        await cut.#take(kind, tolerates());
        return cut;
      } catch (error) {
        await cut.release();
        const delayMs = RETRY_DELAYS_MS[attempt];
        if (!(error instanceof StorageError) || delayMs === undefined) throw error;
        await delay(parts.context.clock, delayMs);
        signal.throwIfAborted();
      }
    }
  }

  /** Stops waiting when the node is evicted, because a hung node never replies. @throws StorageError busy */
  call<Name extends Step>(
    nodeId: number,
    step: Name,
    request?: Omit<RequestOf<Name>, 'id'>,
  ): Promise<ReplyOf<Name>> {
    const { peers, context } = this.#parts;
    const signal = step === 'release' ? undefined : this.#signal;
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const finish = (settle: () => void): void => {
        unsubscribe();
        signal?.removeEventListener('abort', onAbort);
        settle();
      };
      const fail = (reason: string) => finish(() => reject(abandoned(`node ${nodeId}: ${reason}`)));
      const onAbort = () => finish(() => reject(signal?.reason));
      const checkEpoch = (): void => {
        if (context.view.live.get(nodeId) !== this.#nodes.get(nodeId)) fail('it has left the cluster');
      };
      const unsubscribe = context.metadata.onChange(checkEpoch);
      signal?.addEventListener('abort', onAbort);
      checkEpoch();
      void peers
        .request<object, ReplyOf<Name> | Refusal>(
          nodeId,
          methodOf(step),
          { ...request, id: this.#id },
          TIMEOUT_MS[step],
        )
        .then((result) => {
          if (result.failed !== undefined) fail(result.message);
          else if ('refusal' in result.reply) fail((result.reply as Refusal).refusal);
          else finish(() => resolve(result.reply as ReplyOf<Name>));
        });
    });
  }

  /** Never rejects. A node that does not get the request releases its part when the lease ends. */
  async release(): Promise<void> {
    this.#renewal?.cancel();
    await Promise.allSettled(this.#callAll('release'));
  }

  async #take(kind: BackupKind, isTolerant: boolean): Promise<void> {
    const { metadata, view, clock } = this.#parts.context;
    await this.#sync();
    for (const { topic, partition, record } of view.allPartitions()) {
      if (hasLiveLeader(view, record)) this.#nodes.set(record.leader, record.leaderBrokerEpoch);
      else if (!isTolerant) throw abandoned(`partition ${topic}-${partition} has no leader`);
    }
    this.#scheduleRenewal();
    // In one order, so that two backups never wait for each other on different nodes.
    for (const nodeId of [...this.#nodes.keys()].sort((a, b) => a - b))
      await this.call(nodeId, 'prepare', { kind, isTolerant });

    const version = contentVersion(metadata.cachedList(''));
    this.atMs = clock.now();
    const pausedAtMs = clock.monotonic();
    this.logs = (await Promise.all(this.#callAll('pause'))).flatMap(({ logs }) => logs);
    this.pauseMs = clock.monotonic() - pausedAtMs;
    const resumed = Promise.all(this.#callAll('resume'));
    resumed.catch(() => {}); // awaited below, unless the metadata fails the attempt first

    // If the metadata is the same before and after the pause, it belongs to the instant.
    await this.#sync();
    this.metadata = metadata.cachedList('');
    if (contentVersion(this.metadata) !== version)
      throw abandoned('topics, users or rules changed while the log ends were noted');
    this.#checkLeaders(isTolerant);
    const nodeIds = [...this.#nodes.keys()];
    for (const [index, capture] of (await resumed).entries()) this.captures.set(nodeIds[index]!, capture);
  }

  /** Exactly the current leaders must have been paused. Any other could have committed records meanwhile. */
  #checkLeaders(isTolerant: boolean): void {
    const { view } = this.#parts.context;
    const terms = new Set(this.logs.map((log) => `${log.topicId} ${log.partition} ${log.leaderEpoch}`));
    for (const { topic, partition, record } of view.allPartitions()) {
      const { topicId } = view.topics.get(topic)!.value;
      if (terms.delete(`${topicId} ${partition} ${record.leaderEpoch}`)) continue;
      if (isTolerant) this.unavailable.push({ topic, topicId, partition });
      else
        throw abandoned(
          `partition ${topic}-${partition} is changing its leader, or its log cannot be opened`,
        );
    }
    if (terms.size > 0) throw abandoned('a node still leads a partition that has moved or was deleted');
  }

  async #sync(): Promise<void> {
    if (!(await this.#parts.context.metadata.sync())) throw abandoned('etcd is unreachable');
  }

  #callAll<Name extends 'pause' | 'resume' | 'renew' | 'release'>(step: Name): Promise<ReplyOf<Name>>[] {
    return Array.from(this.#nodes.keys(), (nodeId) => this.call(nodeId, step));
  }

  #scheduleRenewal(): void {
    this.#renewal = this.#parts.context.clock.setTimer(LEASE_MS / 4, () => {
      this.#scheduleRenewal();
      void Promise.allSettled(this.#callAll('renew')); // the next read reports a failure
    });
  }
}

/** Reports an abandoned backup as one to try again, not as a fault of this node's storage. */
export function throwAsBusy(error: unknown): never {
  throw error instanceof StorageError ? new BackupError('busy', error.message) : error;
}

function abandoned(reason: string): StorageError {
  return new StorageError('busy', `the backup of the cluster was abandoned: ${reason}`);
}
