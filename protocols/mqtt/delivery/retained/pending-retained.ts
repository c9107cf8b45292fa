// Keeps the progress of retained message delivery while a persistent session is offline (section 4.1). Progress is held
// in memory only: after a restart, delivery starts over for the subscriptions stored as pending.

import type { RetainedRequest } from '../../sessions/live/session.ts';
import type { StreamPoint } from '../dispatch/stream-point.ts';
import type { LastDelivery } from '../last/last-delivery.ts';
import type { SecondRound } from './second-round.ts';
import type { RetainedSnapshot } from './snapshots.ts';
import type { TableScan } from './table-scan.ts';
import type { RetainedTopic, TopicWalk } from './topic-index.ts';

/** Above this count the oldest entry is evicted, and that client's delivery starts over. */
const CLIENTS_MAX = 10_000;

/** A matched topic not yet sent. A newer version reaches the client through normal delivery. */
export interface UnsentTopic {
  readonly topic: RetainedTopic;
  readonly version: number;
}

/** Delivery progress for one filter. */
export interface RetainedFilterProgress {
  readonly request: RetainedRequest;
  /** Undefined while the client is offline. */
  point: StreamPoint | undefined;
  /** Restricts delivery to the round's topics. */
  round: SecondRound | undefined;
  /** Undefined until delivery starts. */
  cursor: TopicWalk | TableScan | undefined;
  /** Closed while the client is offline. */
  snapshot: RetainedSnapshot;
  /** Matched topics not yet sent. Their payloads are not kept, because the client may stay offline for long. */
  unsent: readonly UnsentTopic[];
  /** The topics that were sent among an added device's commands; see early-values.ts. */
  sentEarly?: Set<string>;
  /** Replaces the retained messages for a `$last/` subscription, and follows them for a bridge with `store_and_forward`. */
  readonly last: LastDelivery | undefined;
}

export class PendingRetained {
  readonly #byClient = new Map<string, Promise<readonly RetainedFilterProgress[]>>();

  /** @param progress resolves when the closed connection's delivery has stopped */
  save(clientId: string, progress: Promise<readonly RetainedFilterProgress[]>): void {
    this.#byClient.delete(clientId);
    this.#byClient.set(clientId, progress);
    for (const oldest of this.#byClient.keys()) {
      if (this.#byClient.size <= CLIENTS_MAX) break;
      this.#byClient.delete(oldest);
    }
    void progress.then((remaining) => {
      if (remaining.length === 0 && this.#byClient.get(clientId) === progress)
        this.#byClient.delete(clientId);
    });
  }

  take(clientId: string): Promise<readonly RetainedFilterProgress[]> | undefined {
    const progress = this.#byClient.get(clientId);
    this.#byClient.delete(clientId);
    return progress;
  }

  get size(): number {
    return this.#byClient.size;
  }
}
