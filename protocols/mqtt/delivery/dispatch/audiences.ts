// Counts the connected sessions by scope, so that a dispatcher knows whom it would delay.
import { assert } from '../../../../storage/base/assert.ts';
import type { Scope, Scopes } from '../../../mapping/scopes.ts';
import type { OrderedTopic } from '../order/ordered-partition.ts';
import type { OrderScope } from '../order/wait-queue.ts';

/** With more scopes, every topic counts as having a mixed audience. */
const SEARCHED_SCOPES_MAX = 64;

/** The sessions that have one Kafka topic in their scope. */
export interface Audience {
  /** Part of every member's scope, so waiting for it delays no member needlessly. */
  readonly commonScope: OrderScope;
  /** Undefined if they are too many to search. */
  readonly scopes: readonly Scope[] | undefined;
}

export class Audiences {
  readonly #scopes: Pick<Scopes, 'version'>;
  readonly #onNewScope: () => void;
  readonly #sessionCounts = new Map<Scope, number>();
  #byTopic: WeakMap<OrderedTopic, Audience> | undefined;
  #version = -1;

  constructor(scopes: Pick<Scopes, 'version'>, onNewScope: () => void) {
    this.#scopes = scopes;
    this.#onNewScope = onNewScope;
  }

  /** Changes one session's scope. A session without subscriptions has none. */
  move(from: Scope | undefined, to: Scope | undefined): void {
    if (from === to) return;
    if (from !== undefined && this.#count(from, -1) === 0) this.#byTopic = undefined;
    if (to === undefined || this.#count(to, 1) > 1) return;
    this.#byTopic = undefined;
    this.#onNewScope();
  }

  of(topic: OrderedTopic): Audience {
    const { version } = this.#scopes;
    if (this.#byTopic === undefined || version !== this.#version) this.#byTopic = new WeakMap();
    this.#version = version;
    let audience = this.#byTopic.get(topic);
    if (audience === undefined) {
      audience = this.#find(topic);
      this.#byTopic.set(topic, audience);
    }
    return audience;
  }

  /** An upper bound on the sessions in a topic's audience. */
  sizeOf(topic: OrderedTopic): number {
    const { scopes } = this.of(topic);
    return (
      scopes?.reduce((sum, scope) => sum + this.#sessionCounts.get(scope)!, 0) ?? Number.POSITIVE_INFINITY
    );
  }

  #find(topic: OrderedTopic): Audience {
    if (this.#sessionCounts.size > SEARCHED_SCOPES_MAX) return { commonScope: topic, scopes: undefined };
    const scopes = [...this.#sessionCounts.keys()].filter((scope) => scope.has(topic));
    const narrow = scopes.filter(({ isEverything }) => !isEverything);
    return { commonScope: narrow.length > 1 ? topic : (narrow[0] ?? scopes[0] ?? topic), scopes };
  }

  #count(scope: Scope, change: number): number {
    const count = (this.#sessionCounts.get(scope) ?? 0) + change;
    assert(count >= 0, 'a session leaves only the scope that it has joined');
    if (count === 0) this.#sessionCounts.delete(scope);
    else this.#sessionCounts.set(scope, count);
    return count;
  }
}
