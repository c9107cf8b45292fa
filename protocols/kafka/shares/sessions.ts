// Share sessions (KIP-932): one per group and member on each node. A session owns the member's record locks, and ends
// with the connection that opened it.
import { FairShare } from '../../../storage/base/fair-share.ts';
import type { QueuePartitionId, QueueWorker } from '../../port/index.ts';
import { type Failure, failure } from './errors.ts';

const SESSIONS_MAX = 2_000;
const PARTITIONS_MAX = 500_000;
const EPOCH_MAX = 0x7fff_ffff;
export const OPENING_EPOCH = 0;
export const CLOSING_EPOCH = -1;

export interface ShareSession {
  readonly key: string;
  readonly owner: string;
  readonly worker: Promise<QueueWorker>;
  partitions: ReadonlyMap<string, QueuePartitionId>;
  nextEpoch: number;
  stopListening(): void;
}

interface Opening {
  readonly owner: string;
  createWorker(): Promise<QueueWorker>;
  onCancel(listener: () => void): () => void;
}

export function partitionKey({ topicId, partition }: QueuePartitionId): string {
  return `${topicId}/${partition}`;
}

export class ShareSessions {
  readonly #sessions = new Map<string, ShareSession>();
  readonly #count = new FairShare(SESSIONS_MAX);
  readonly #partitionCount = new FairShare(PARTITIONS_MAX);

  /** A member that opens its session again keeps its locks. */
  open(key: string, { owner, createWorker, onCancel }: Opening): ShareSession | Failure {
    let session = this.#sessions.get(key);
    if (session === undefined) {
      if (!this.#count.tryTake(owner)) return limitReached(`${SESSIONS_MAX} share sessions`);
      session = {
        key,
        owner,
        worker: createWorker(),
        partitions: new Map(),
        nextEpoch: 1,
        stopListening() {},
      };
      this.#sessions.set(key, session);
    }
    const opened = session;
    this.setPartitions(opened, new Map());
    opened.nextEpoch = 1;
    opened.stopListening();
    opened.stopListening = onCancel(() => void this.close(opened));
    return opened;
  }

  advance(key: string, epoch: number): ShareSession | Failure {
    const session = this.#sessions.get(key);
    if (session === undefined) return failure('SHARE_SESSION_NOT_FOUND');
    if (epoch === CLOSING_EPOCH) return session;
    if (epoch !== session.nextEpoch) return failure('INVALID_SHARE_SESSION_EPOCH');
    session.nextEpoch = epoch === EPOCH_MAX ? 1 : epoch + 1;
    return session;
  }

  setPartitions(session: ShareSession, partitions: ShareSession['partitions']): Failure | undefined {
    if (!this.#partitionCount.tryTake(session.owner, partitions.size - session.partitions.size))
      return limitReached(`${PARTITIONS_MAX} partitions in share sessions`);
    session.partitions = partitions;
    return undefined;
  }

  async close(session: ShareSession): Promise<void> {
    if (this.#sessions.get(session.key) !== session) return;
    this.#sessions.delete(session.key);
    this.#count.release(session.owner);
    this.setPartitions(session, new Map());
    session.stopListening();
    await (await session.worker).close();
  }
}

function limitReached(limit: string): Failure {
  return failure(
    'SHARE_SESSION_LIMIT_REACHED',
    `The limit of ${limit}, or the client's share of it, is reached.`,
  );
}
