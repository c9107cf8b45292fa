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
  /** The client has begun its handshake or login, so silent connections give up their places first. */
  noteProgress(): void;
  /** The client has not completed its handshake or login in time. */
  noteTimeout(): void;
  /** Ends the count for good. Idempotent. */
  release(): void;
}

export interface SlotEvents<Socket> {
  onRefused(reason: string): void;
  onClaimed?(socket: Socket, user: string): void;
  onTimeout?(socket: Socket): void;
}

class Slot<Socket> implements ConnectionSlot {
  readonly #slots: ConnectionSlots<Socket>;
  readonly socket: Socket;
  /** The user's name, from a successful claim until the release. The other two fields apply meanwhile. */
  user: string | undefined;
  owner: Owner;
  quotas: Quotas | undefined;
  #isReleased = false;

  constructor(slots: ConnectionSlots<Socket>, socket: Socket) {
    this.#slots = slots;
    this.socket = socket;
  }

  claim(quotas: Quotas, principal: Principal, isReplacement = false): string | undefined {
    if (this.#isReleased || this.user === principal.name) return undefined;
    return this.#slots.claim(this, quotas, principal, isReplacement);
  }

  noteProgress(): void {
    this.#slots.noteProgress(this.socket);
  }

  noteTimeout(): void {
    this.#slots.events.onTimeout?.(this.socket);
  }

  release(): void {
    this.#isReleased = true;
    this.#slots.dropClaim(this);
  }
}

export class ConnectionSlots<Socket> {
  readonly events: SlotEvents<Socket>;
  readonly #clock: Clock;
  readonly #share = new FairShare(0);
  /** The connections that have not begun a login, oldest first, with the time when each was accepted. */
  readonly #silent = new Map<Socket, number>();
  /** The other connections that have not logged in, oldest first, with the time when each began. */
  readonly #loggingIn = new Map<Socket, number>();
  readonly #reserve: ShortageReserve;
  #hasLogins = false;

  constructor(clock: Clock, pressure: MemoryPressure | undefined, events: SlotEvents<Socket>) {
    this.#reserve = new ShortageReserve(pressure);
    this.events = events;
    this.#clock = clock;
  }

  /** @param hasLogins false if the listener has only one user, who then has the whole limit */
  configure(connectionsMax: number, hasLogins: boolean): void {
    this.setLimit(connectionsMax);
    this.#hasLogins = hasLogins;
    if (hasLogins) return;
    this.#silent.clear();
    this.#loggingIn.clear();
  }

  setLimit(connectionsMax: number): void {
    this.#share.limit = connectionsMax;
  }

  /**
   * Returns a connection to close in favour of a new one, so that connections without a login cannot fill a listener.
   * A login in progress is safe while there are silent connections to close, even if they are still in their grace.
   */
  takeOverdue(): Socket | undefined {
    let sparedCount = Math.min(SPARED_MAX, Math.floor(this.#share.limit * SPARED_SHARE));
    const candidates = this.#silent.size > sparedCount ? this.#silent : this.#loggingIn;
    for (const [socket, sinceMs] of candidates) {
      if (sparedCount-- > 0) continue;
      if (this.#clock.monotonic() - sinceMs < LOGIN_GRACE_MS) break;
      candidates.delete(socket);
      return socket;
    }
    return undefined;
  }

  open(socket: Socket): ConnectionSlot {
    if (this.#hasLogins) this.#silent.set(socket, this.#clock.monotonic());
    return new Slot(this, socket);
  }

  noteProgress(socket: Socket): void {
    if (this.#silent.delete(socket)) this.#loggingIn.set(socket, this.#clock.monotonic());
  }

  claim(
    slot: Slot<Socket>,
    quotas: Quotas,
    principal: Principal,
    isReplacement: boolean,
  ): string | undefined {
    const { name } = principal;
    const owner = this.#hasLogins ? name : undefined;
    const refusal = isReplacement ? undefined : this.#refusal(quotas, owner, principal);
    if (refusal !== undefined) return refusal;
    this.dropClaim(slot);
    slot.user = name;
    slot.owner = owner;
    slot.quotas = quotas;
    this.#count(slot, 1);
    this.events.onClaimed?.(slot.socket, name);
    return undefined;
  }

  dropClaim(slot: Slot<Socket>): void {
    if (!this.#silent.delete(slot.socket)) this.#loggingIn.delete(slot.socket);
    if (slot.user !== undefined) this.#count(slot, -1);
    slot.user = undefined;
  }

  #refusal(quotas: Quotas, owner: Owner, principal: Principal): string | undefined {
    const cap = quotas.cap(principal, 'connections_max');
    if (quotas.connections.heldBy(principal.name) >= cap)
      return `The user has reached its connections_max of ${cap}`;
    if (owner === undefined) return undefined;
    const { total, limit } = this.#share;
    if (this.#reserve.refuses(total, this.#share.heldBy(owner)) && total >= SHORT_MEMORY_CONNECTIONS) {
      this.events.onRefused(SHORT_MEMORY);
      return SHORT_MEMORY;
    }
    if (this.#share.refusal(owner) === undefined) return undefined;
    this.events.onRefused(`a user has its full share of limits.connections (${limit})`);
    return `The user has reached its share of the listener's limit of ${limit} connections`;
  }

  #count({ quotas, user, owner }: Slot<Socket>, amount: 1 | -1): void {
    quotas!.connections.take(user, amount);
    this.#share.take(owner, amount);
  }
}
