// Chooses the node that takes a cluster's restore points, among those that have `[backup]`. The first to claim the role
// keeps it until its registration ends or it stops taking points.
import type { MetaEntry, MetaTransaction } from '../../../storage/index.ts';
import { BackupError } from '../../backup/format.ts';
import type {
  Coordinator,
  CoordinatorStatus,
  Election,
  PointOutcome,
  Role,
} from '../../backup/point-source.ts';
import { BACKUP_COORDINATOR_KEY, unchanged } from '../metadata/cluster-records.ts';
import { liveKey } from '../metadata/records.ts';
import type { NodeParts } from './leader-captures.ts';

const STATUS_METHOD = 'backup/status';
const STATUS_TIMEOUT_MS = 5000;
const POINT_METHOD = 'backup/point';
/** Longer than any caller waits. */
const POINT_TIMEOUT_MS = 60_000;
/** A lost claim has a winner, whom the next round finds. */
const ROUNDS_MAX = 3;

interface Claim {
  readonly nodeId: number;
  readonly brokerEpoch: number;
}

export class CoordinatorElection implements Election {
  readonly #parts: NodeParts;
  #stopAnswering: (() => void)[] | undefined;
  /** The revision of this node's claim, when it last won. */
  #term: number | undefined;

  constructor(parts: NodeParts) {
    this.#parts = parts;
  }

  async campaign(self: Coordinator): Promise<Role> {
    const { peers, context } = this.#parts;
    const { nodeId, metadata, view } = context;
    this.#stopAnswering ??= [
      peers.handle(STATUS_METHOD, self.status),
      peers.handle(POINT_METHOD, self.keepPoint),
    ];
    for (let round = 0; round < ROUNDS_MAX; round++) {
      const entry = metadata.cached(BACKUP_COORDINATOR_KEY);
      const claim = entry?.value as Claim | undefined;
      if (claim !== undefined && view.live.get(claim.nodeId) === claim.brokerEpoch) {
        if (claim.nodeId === nodeId) {
          this.#term = entry!.revision;
          return { term: this.#term };
        }
        const result = await peers.request<object, CoordinatorStatus>(
          claim.nodeId,
          STATUS_METHOD,
          {},
          STATUS_TIMEOUT_MS,
        );
        if (result.failed === undefined) return { coordinator: claim.nodeId, status: result.reply };
        // A node that has stopped taking points no longer serves the method.
        if (result.failed !== 'unknown-method' && view.live.get(claim.nodeId) === claim.brokerEpoch)
          throw new BackupError('busy', `node ${claim.nodeId}, which takes the points, does not answer`);
      }
      await this.#claim(entry);
    }
    throw new BackupError('busy', 'the nodes could not agree which of them takes the points');
  }

  async requestPoint(coordinator: number): Promise<PointOutcome> {
    const result = await this.#parts.peers.request<object, PointOutcome>(
      coordinator,
      POINT_METHOD,
      {},
      POINT_TIMEOUT_MS,
    );
    if (result.failed === undefined) return result.reply;
    const reason = result.failed === 'unknown-method' ? 'it is stopping' : result.message;
    return { error: `node ${coordinator}, which takes the points, did not take one: ${reason}` };
  }

  resign(): void {
    for (const stop of this.#stopAnswering ?? []) stop();
    this.#stopAnswering = undefined;
  }

  /** Writes only if no other node has claimed the role since {@link campaign}. @throws BackupError busy */
  async write(put: NonNullable<MetaTransaction['put']>): Promise<void> {
    const result = await this.#parts.context.metadata.transact({
      if: [unchanged(BACKUP_COORDINATOR_KEY, this.#term)],
      put,
    });
    if (result.outcome === 'unknown') throw result.cause;
    if (result.outcome !== 'applied')
      throw new BackupError('busy', 'another node has taken over the backups');
  }

  async #claim(previous: MetaEntry | undefined): Promise<void> {
    const { nodeId, metadata, view } = this.#parts.context;
    const brokerEpoch = view.live.get(nodeId);
    if (brokerEpoch === undefined) throw new BackupError('busy', 'this node is not registered in etcd');
    await metadata.transact({
      if: [unchanged(BACKUP_COORDINATOR_KEY, previous?.revision), unchanged(liveKey(nodeId), brokerEpoch)],
      put: [{ key: BACKUP_COORDINATOR_KEY, value: { nodeId, brokerEpoch } satisfies Claim }],
    });
    if (!(await metadata.sync())) throw new BackupError('busy', 'etcd is unreachable');
  }
}
