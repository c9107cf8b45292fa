// Remembers who created each topic since startup, so that no user can use up the limits on topics and partitions.
import { FairShare } from '../../../storage/base/fair-share.ts';

/** `exemptTopics` were created explicitly beyond the creator's share of `topics`, and do not count toward that limit. */
type Resource = 'topics' | 'exemptTopics' | 'partitions';

interface Charge {
  readonly creator: string;
  readonly resource: Resource;
  readonly amount: number;
}

export class TopicCreators {
  readonly #shares = {
    topics: new FairShare(0),
    exemptTopics: new FairShare(0),
    partitions: new FairShare(0),
  };
  readonly #charges = new Map<string, Charge[]>();

  get exemptTopicCount(): number {
    return this.#shares.exemptTopics.total;
  }

  /** Whether `amount` of the `free` units would come out of the reserve for other users. */
  isReserved(creator: string | undefined, resource: Resource, amount: number, free: number): boolean {
    const share = this.#shares[resource];
    share.limit = share.total + free;
    return creator !== undefined && share.refusal(creator, amount) !== undefined;
  }

  /** Returns a function that undoes the charge. */
  charge(topic: string, creator: string | undefined, resource: Resource, amount: number): () => void {
    if (creator === undefined) return () => {};
    const charge = { creator, resource, amount };
    const charges = this.#charges.getOrInsert(topic, []);
    charges.push(charge);
    this.#shares[resource].take(creator, amount);
    return () => this.release(topic, charge);
  }

  /** Releases one charge of a topic, or all of them. */
  release(topic: string, only?: Charge): void {
    const kept: Charge[] = [];
    for (const charge of this.#charges.get(topic) ?? []) {
      if (only !== undefined && charge !== only) kept.push(charge);
      else this.#shares[charge.resource].release(charge.creator, charge.amount);
    }
    if (kept.length === 0) this.#charges.delete(topic);
    else this.#charges.set(topic, kept);
  }
}
