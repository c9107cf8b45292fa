// A group: at most one batch per partition of one leader. The batches are sent together, and their records are stamped by rank.
import type { Forwarder, HeldWrite, QueuedBatch } from '../forwarder.ts';

/** A connection with writes that must wait for an earlier one in another partition. */
export interface Sender {
  readonly held: HeldWrite[];
  /** The batch with the preceding write. Once it is appended, all earlier writes have their stamps. */
  last: QueuedBatch;
  lastForwarder: Forwarder;
  waitingSinceMs: number;
  /** Cleared by a round, until the sender has made progress. */
  mayReserve: boolean;
  /** Set until all batches of its round are in their queues. No other write of the sender is released meanwhile. */
  isInRound: boolean;
}

/** Moves a sender's first held write to its forwarder's queue, or to a round's batch. */
export function releaseNext(sender: Sender, nowMs: number, batch?: QueuedBatch): void {
  const write = sender.held.shift()!;
  sender.last = write.forwarder.release(write, batch);
  sender.lastForwarder = write.forwarder;
  sender.waitingSinceMs = nowMs;
  sender.mayReserve = true;
}

export class Group {
  /** `ranks` has pairs of a record's index and the rank from that record on. */
  readonly #parts = new Map<Forwarder, { readonly batch: QueuedBatch; readonly ranks: number[] }>();
  /** The keys of the partitions with unconfirmed batches that the group must follow. */
  readonly #after = new Set<string>();
  readonly #accepts: (forwarder: Forwarder) => boolean;
  #rank = 0;

  constructor(accepts: (forwarder: Forwarder) => boolean) {
    this.#accepts = accepts;
  }

  /** Takes as many of the sender's writes as fit, provided that the group is sure to follow its last batch. */
  add(sender: Sender, nowMs: number): void {
    const { last, lastForwarder, held } = sender;
    if (held.length === 0 || !this.#hasRoom(held[0]!.forwarder)) return;
    if (last.progress !== 'appended') {
      if (!this.#accepts(lastForwarder)) return;
      if (last.progress !== 'queued') this.#after.add(lastForwarder.route.key);
      else if (this.#hasRoom(lastForwarder)) this.#partOf(lastForwarder);
      else return;
    }
    while (held.length > 0 && this.#hasRoom(held[0]!.forwarder)) {
      const { batch, ranks } = this.#partOf(held[0]!.forwarder);
      ranks.push(batch.records.recordCount, ++this.#rank);
      releaseNext(sender, nowMs);
    }
  }

  /** The leader chooses the stamps. */
  send(id: number): void {
    const { size } = this.#parts;
    let after = [...this.#after];
    for (const [forwarder, { batch, ranks }] of this.#parts) {
      forwarder.sendNext(batch, { group: { id, size, stampCount: this.#rank + 1, after, ranks } });
      after = [];
    }
  }

  #hasRoom(forwarder: Forwarder): boolean {
    const part = this.#parts.get(forwarder);
    return part?.batch.records.hasRoom ?? (this.#accepts(forwarder) && forwarder.canJoinGroup);
  }

  #partOf(forwarder: Forwarder): { readonly batch: QueuedBatch; readonly ranks: number[] } {
    let part = this.#parts.get(forwarder);
    if (part === undefined) {
      const batch = forwarder.openBatch();
      part = { batch, ranks: batch.records.recordCount > 0 ? [0, 0] : [] };
      this.#parts.set(forwarder, part);
    }
    return part;
  }
}

/** Converts pairs of an index and a rank to pairs of an index and a stamp. */
export function stampsOf(ranks: readonly number[], firstStamp: number): number[] {
  return ranks.map((value, at) => (at % 2 === 0 ? value : firstStamp + value));
}
