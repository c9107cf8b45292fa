// Accounts for memory whose release depends on a client: incomplete requests, pending requests and unread responses.
//
// An owner has room while it holds less than what is still free, so one owner gets about half of the soft limit, the
// next a quarter, and so on. Callers apply backpressure to an owner without room. If that does not help, accounts are
// evicted: those that release nothing for STALL_MS, and at the hard limit those of the owner that holds most.
import type { Clock, Timer } from './environment.ts';

export const STALL_MS = 10_000;
const SOFT_LIMIT_FRACTION = 2 / 3;
/** Every owner has this much room, however much the others hold. */
const GUARANTEED_FRACTION = 1 / 8;
/** Eviction frees more than the excess, so that its scan is rare. */
const EVICTION_TARGET_FRACTION = 0.9;
/** Evicting a stalled account that is smaller than this would not help. */
const STALLED_BYTES_MIN = 256 * 1024;

export interface BufferAccount {
  /** Records the current usage. May evict any account, including this one. */
  set(bytes: number): void;
  setOwner(owner: string): void;
  /** Bytes that the owner may still take without backpressure. */
  room(): number;
  /**
   * Whether to receive more of an incomplete request. If not, `resume` is called when it is worth asking again. One
   * account per owner may continue without room, because half-received requests would otherwise wait for each other.
   */
  mayGrow(resume: () => void): boolean;
  /** Releases everything. Later calls have no effect. */
  close(): void;
}

interface Owner {
  readonly name: string;
  bytes: number;
  readonly accounts: Set<Account>;
  /** In FIFO order. */
  readonly waiters: Map<Account, () => void>;
  /** The account that may grow without room. */
  exempt: Account | undefined;
  stallTimer: Timer | undefined;
}

interface Account {
  owner: Owner;
  bytes: number;
  /** The value of `#sequence` when the account last released memory, began to hold it or stopped waiting. */
  progress: number;
  /** Undefined once the account is closed or evicted. */
  evict: (() => void) | undefined;
}

export class ClientBuffers {
  /** The largest request that the configuration allows. The limit always fits four. */
  requestBytesMax = 0;
  evictions = 0;
  pauses = 0;
  /** Reads that waited for their owner to have room. The caller that queues them counts them. */
  delays = 0;
  readonly #limitBytes: number;
  readonly #clock: Pick<Clock, 'setTimer'>;
  readonly #owners = new Map<string, Owner>();
  readonly #waitingOwners = new Set<Owner>();
  #totalBytes = 0;
  #sequence = 0;
  #isWakeScheduled = false;
  #isEvicting = false;

  constructor(limitBytes: number, clock: Pick<Clock, 'setTimer'>) {
    this.#limitBytes = limitBytes;
    this.#clock = clock;
  }

  get byteLength(): number {
    return this.#totalBytes;
  }

  get bytesMax(): number {
    return Math.max(this.#limitBytes, 4 * this.requestBytesMax);
  }

  /** @param evict must drop the client and `set` what stays held, or `close` the account, before it returns */
  open(ownerName: string, evict: () => void): BufferAccount {
    const account: Account = { owner: this.#ownerNamed(ownerName), bytes: 0, progress: 0, evict };
    account.owner.accounts.add(account);
    let isClosed = false;
    return {
      set: (bytes) => {
        if (bytes !== account.bytes && !isClosed) this.#set(account, bytes);
      },
      setOwner: (name) => {
        if (name !== account.owner.name && !isClosed) this.#move(account, name);
      },
      room: () => this.#room(account.owner),
      mayGrow: (resume) => isClosed || this.#mayGrow(account, resume),
      close: () => {
        if (isClosed) return;
        isClosed = true;
        account.evict = undefined;
        this.#leave(account);
      },
    };
  }

  #ownerNamed(name: string): Owner {
    const owner = this.#owners.get(name) ?? {
      name,
      bytes: 0,
      accounts: new Set(),
      waiters: new Map(),
      exempt: undefined,
      stallTimer: undefined,
    };
    this.#owners.set(name, owner);
    return owner;
  }

  #set(account: Account, bytes: number): void {
    const { owner } = account;
    const change = bytes - account.bytes;
    // A small request may have waited long for its reservation or its records.
    const becomesLarge = account.bytes < STALLED_BYTES_MIN && bytes >= STALLED_BYTES_MIN;
    if (change < 0 || account.bytes === 0 || becomesLarge) account.progress = ++this.#sequence;
    account.bytes = bytes;
    owner.bytes += change;
    this.#totalBytes += change;
    if (change > 0) {
      if (this.#totalBytes > this.bytesMax) this.#evictLargest();
      return;
    }
    if (owner.exempt === account) owner.exempt = undefined;
    if (this.#waitingOwners.size > 0) this.#scheduleWake();
  }

  #move(account: Account, name: string): void {
    const { bytes } = account;
    const resume = account.owner.waiters.get(account);
    this.#leave(account);
    account.owner = this.#ownerNamed(name);
    account.owner.accounts.add(account);
    this.#set(account, bytes);
    if (resume !== undefined) queueMicrotask(resume);
  }

  #leave(account: Account): void {
    const { owner } = account;
    owner.waiters.delete(account);
    owner.accounts.delete(account);
    this.#set(account, 0);
    if (owner.accounts.size > 0) return;
    owner.stallTimer?.cancel();
    this.#owners.delete(owner.name);
  }

  #freeBytes(owner: Owner): number {
    const { bytesMax } = this;
    const freeBytes = bytesMax * SOFT_LIMIT_FRACTION - this.#totalBytes;
    return Math.floor(Math.max(freeBytes, bytesMax * GUARANTEED_FRACTION)) - owner.bytes;
  }

  #isShort(owner: Owner): boolean {
    return this.#freeBytes(owner) < this.bytesMax / 32;
  }

  #room(owner: Owner): number {
    if (owner.stallTimer === undefined && owner.accounts.size > 0 && this.#isShort(owner)) this.#watch(owner);
    return Math.max(0, this.#freeBytes(owner));
  }

  #mayGrow(account: Account, resume: () => void): boolean {
    const { owner } = account;
    if (this.#room(owner) === 0) owner.exempt ??= account;
    if (this.#freeBytes(owner) > 0 || owner.exempt === account) {
      this.#stopWaiting(account);
      return true;
    }
    if (!owner.waiters.has(account)) this.pauses++;
    owner.waiters.set(account, resume);
    this.#waitingOwners.add(owner);
    return false;
  }

  /** The wait was not the client's doing, so it does not count as a stall. */
  #stopWaiting(account: Account): void {
    if (account.owner.waiters.delete(account)) account.progress = ++this.#sequence;
  }

  #scheduleWake(): void {
    if (this.#isWakeScheduled) return;
    this.#isWakeScheduled = true;
    queueMicrotask(() => {
      this.#isWakeScheduled = false;
      for (const owner of this.#waitingOwners) this.#wake(owner);
    });
  }

  #wake(owner: Owner): void {
    for (const [account, resume] of owner.waiters) {
      if (this.#freeBytes(owner) <= 0 && owner.exempt !== undefined) return;
      this.#stopWaiting(account);
      resume();
    }
    this.#waitingOwners.delete(owner);
  }

  /** Evicts the accounts that release nothing for STALL_MS, while their owner is short of room. */
  #watch(owner: Owner): void {
    const since = this.#sequence;
    owner.stallTimer = this.#clock.setTimer(STALL_MS, () => {
      owner.stallTimer = undefined;
      const isStalled = (account: Account): boolean =>
        account.progress <= since &&
        !owner.waiters.has(account) &&
        (account.bytes >= STALLED_BYTES_MIN || account === owner.exempt);
      for (const account of oldestFirst(owner, isStalled)) if (this.#isShort(owner)) this.#evict(account);
      this.#room(owner);
    });
  }

  #evictLargest(): void {
    if (this.#isEvicting) return;
    this.#isEvicting = true;
    const targetBytes = this.bytesMax * EVICTION_TARGET_FRACTION;
    while (this.#totalBytes > targetBytes) {
      const [largest, next] = [...this.#owners.values()].sort((left, right) => right.bytes - left.bytes);
      const holders = largest === undefined ? [] : oldestFirst(largest, ({ bytes }) => bytes > 0);
      if (largest === undefined || holders.length === 0) break;
      // Spares the connections that hold little, such as those with a waiting fetch.
      const meanBytes = holders.reduce((sum, { bytes }) => sum + bytes, 0) / holders.length;
      for (const account of holders.filter(({ bytes }) => bytes >= meanBytes / 2)) {
        this.#evict(account);
        if (this.#totalBytes <= targetBytes || largest.bytes < (next?.bytes ?? 0)) break;
      }
    }
    this.#isEvicting = false;
  }

  #evict(account: Account): void {
    const { evict } = account;
    if (evict === undefined) return;
    account.evict = undefined;
    this.evictions++;
    evict();
  }
}

/** The evictable accounts that match, starting with the one that has gone longest without releasing memory. */
function oldestFirst({ accounts }: Owner, matches: (account: Account) => boolean): Account[] {
  return [...accounts]
    .filter((account) => account.evict !== undefined && matches(account))
    .sort((left, right) => left.progress - right.progress);
}
