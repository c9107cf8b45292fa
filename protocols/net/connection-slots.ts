// Shares a listener's connection limit among users, and applies their `connections_max`.
import { FairShare } from '../../storage/base/fair-share.ts';
import type { MemoryPressure } from '../../storage/base/memory-budget.ts';
import { ShortageReserve } from '../../storage/base/shortage-reserve.ts';
import type { Owner } from '../access/owners.ts';
import type { Clock, Principal, Quotas } from '../port/index.ts';

/** The time to log in that a connection has even on a full listener. */
export const LOGIN_GRACE_MS = 1000;
/**
 * The oldest logins in progress, up to this share of the limit, keep their places until their own timeouts. Otherwise, if a
 * login takes longer than the grace, the devices that do not fit would displace each other for ever.
 */
const SPARED_SHARE = 0.02;
const SPARED_MAX = 64;
/** A listener admits this many connections even while memory is short, so that stored state cannot lock everyone out. */
export const SHORT_MEMORY_CONNECTIONS = 100;
/** The reason of a temporary refusal. */
export const SHORT_MEMORY = 'the hub is near its memory limit';

/** One connection's place on its listener. */
export interface ConnectionSlot {
  /**
   * Counts the connection towards a user, in place of any earlier one. Returns the reason if it must be refused.
   * @param isReplacement the connection is about to close another of the same user, so no limit applies
   */
  claim(quotas: Quotas, principal: Principal, isReplacement?: boolean): string | undefined;
  /** Ends the count for good. Idempotent. */
  release(): void;
}

interface Claim {
  readonly quotas: Quotas;
  readonly name: string;
  readonly owner: Owner;
}

class Slot<Socket> implements ConnectionSlot {
  readonly #slots: ConnectionSlots<Socket>;
  readonly socket: Socket;
  current: Claim | undefined;
  #isReleased = false;

  constructor(slots: ConnectionSlots<Socket>, socket: Socket) {
    this.#slots = slots;
    this.socket = socket;
  }

  claim(quotas: Quotas, principal: Principal, isReplacement = false): string | undefined {
    if (this.#isReleased || this.current?.name === principal.name) return undefined;
    return this.#slots.claim(this, quotas, principal, isReplacement);
  }

  release(): void {
    this.#isReleased = true;
    this.#slots.replaceClaim(this, undefined);
  }
}

export class ConnectionSlots<Socket> {
  readonly #clock: Clock;
  readonly #share = new FairShare(0);
  /** The connections that have not logged in, oldest first, with the time when each was accepted. */
  readonly #unclaimed = new Map<Socket, number>();
  readonly #reserve: ShortageReserve;
  readonly #onRefused: (reason: string) => void;
  #hasLogins = false;

  constructor(clock: Clock, pressure: MemoryPressure | undefined, onRefused: (reason: string) => void) {
    this.#reserve = new ShortageReserve(pressure);
    this.#onRefused = onRefused;
    this.#clock = clock;
  }

  /** @param hasLogins false if the listener has only one user, who then has the whole limit */
  configure(connectionsMax: number, hasLogins: boolean): void {
    this.setLimit(connectionsMax);
    this.#hasLogins = hasLogins;
    if (!hasLogins) this.#unclaimed.clear();
  }

  setLimit(connectionsMax: number): void {
    this.#share.limit = connectionsMax;
  }

  /** Returns a connection to close in favour of a new one, so that silent connections cannot fill a listener. */
  takeOverdue(): Socket | undefined {
    let sparedCount = Math.min(SPARED_MAX, Math.floor(this.#share.limit * SPARED_SHARE));
    for (const [socket, acceptedAtMs] of this.#unclaimed) {
      if (sparedCount-- > 0) continue;
      if (this.#clock.monotonic() - acceptedAtMs < LOGIN_GRACE_MS) break;
      this.#unclaimed.delete(socket);
      return socket;
    }
    return undefined;
  }

  open(socket: Socket): ConnectionSlot {
    if (this.#hasLogins) this.#unclaimed.set(socket, this.#clock.monotonic());
    return new Slot(this, socket);
  }

  claim(
    slot: Slot<Socket>,
    quotas: Quotas,
    principal: Principal,
    isReplacement: boolean,
  ): string | undefined {
    const { name } = principal;
    const next = { quotas, name, owner: this.#hasLogins ? name : undefined };
    return (isReplacement ? undefined : this.#refusal(next, principal)) ?? this.replaceClaim(slot, next);
  }

  replaceClaim(slot: Slot<Socket>, next: Claim | undefined): undefined {
    this.#unclaimed.delete(slot.socket);
    if (slot.current !== undefined) this.#count(slot.current, -1);
    if (next !== undefined) this.#count(next, 1);
    slot.current = next;
  }

  #refusal({ quotas, name, owner }: Claim, principal: Principal): string | undefined {
    const cap = quotas.cap(principal, 'connections_max');
    if (quotas.connections.heldBy(name) >= cap) return `The user has reached its connections_max of ${cap}`;
    if (owner === undefined) return undefined;
    const { total, limit } = this.#share;
    if (this.#reserve.refuses(total, this.#share.heldBy(owner)) && total >= SHORT_MEMORY_CONNECTIONS) {
      this.#onRefused(SHORT_MEMORY);
      return SHORT_MEMORY;
    }
    if (this.#share.refusal(owner) === undefined) return undefined;
    this.#onRefused(`a user has its full share of limits.connections (${limit})`);
    return `The user has reached its share of the listener's limit of ${limit} connections`;
  }

  #count({ quotas, name, owner }: Claim, amount: 1 | -1): void {
    quotas.connections.take(name, amount);
    this.#share.take(owner, amount);
  }
}
