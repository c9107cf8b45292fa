// A client's outbound in-flight messages: packet ID, expected acknowledgement and send order. A hash table over typed
// arrays avoids the garbage that a Map would create for every message.
import { assert } from '../../../../storage/base/assert.ts';
import type { ExpectedAck, StoredInFlight } from '../state-records/delivery-record.ts';

/** The acknowledgement that an in-flight message is waiting for. */
export const AWAIT = { PUBACK: 1, PUBREC: 2, PUBCOMP: 3 } as const;
export type Awaiting = (typeof AWAIT)[keyof typeof AWAIT];

const STORED_NAME = { 1: 'puback', 2: 'pubrec', 3: 'pubcomp' } as const satisfies Record<
  Awaiting,
  ExpectedAck
>;
const AWAIT_BY_STORED_NAME = { puback: AWAIT.PUBACK, pubrec: AWAIT.PUBREC, pubcomp: AWAIT.PUBCOMP } as const;

/** Must be a power of two. */
const SLOTS_MIN = 16;
/** A larger table is released when it becomes empty. */
const SLOTS_KEPT_MAX = 4096;
/** An emptied table is also released above this many slots per message that it held: sparse lookups miss the CPU cache. */
const SLOTS_PER_MESSAGE_MAX = 32;

const NO_IDS = new Uint16Array(0);
const NO_AWAITING = new Uint8Array(0);
const NO_SEND_ORDER = new Float64Array(0);

export class InFlightMessages {
  /**
   * The only message in flight, while the table is empty; 0 if there is none. In a large fan-out, each of the table's
   * arrays would cost CPU cache misses.
   */
  #soleId = 0;
  #soleAwaiting: Awaiting = AWAIT.PUBACK;
  /** Packet IDs, with linear probing and a load factor of at most 1/2. 0 marks a free slot. */
  #ids = NO_IDS;
  #awaiting = NO_AWAITING;
  #sendOrder = NO_SEND_ORDER;
  #hashShift = 32;
  #size = 0;
  /** Restarts when the table becomes empty. */
  #nextSendOrder = 0;
  #lastPacketId = 0;
  /** Packet IDs restored from the previous connection and not yet resent. */
  #idsAwaitingResend: Set<number> | undefined;
  /** The subset of `#idsAwaitingResend` that waits for a failed partition. */
  #postponedIds: Set<number> | undefined;

  get size(): number {
    return this.#size;
  }

  /** The number of messages that count towards the client's Receive Maximum. */
  get activeCount(): number {
    return this.#size - (this.#idsAwaitingResend?.size ?? 0);
  }

  /** The number of messages that limit new deliveries. Postponed ones count only if no packet ID is free. */
  get windowCount(): number {
    const postponed = this.#postponedIds;
    return postponed === undefined || this.#size === 65_535 ? this.#size : this.#size - postponed.size;
  }

  get lastPacketId(): number {
    return this.#lastPacketId;
  }

  get(packetId: number): Awaiting | undefined {
    if (this.#soleId !== 0) return packetId === this.#soleId ? this.#soleAwaiting : undefined;
    const slot = this.#findSlot(packetId);
    return slot < 0 ? undefined : (this.#awaiting[slot] as Awaiting);
  }

  /** Adds or updates a message. An update keeps its send order. */
  set(packetId: number, awaited: Awaiting): void {
    if (this.get(packetId) === undefined) this.#add(packetId, awaited);
    else if (this.#soleId !== 0) this.#soleAwaiting = awaited;
    else this.#awaiting[this.#findSlot(packetId)] = awaited;
  }

  delete(packetId: number): void {
    if (this.#soleId === 0) {
      const slot = this.#findSlot(packetId);
      if (slot >= 0) this.#remove(slot);
    } else if (packetId === this.#soleId) {
      this.#soleId = 0;
      this.#size = 0;
    }
    if (this.#idsAwaitingResend?.size && this.#idsAwaitingResend.delete(packetId))
      this.endPostponement(packetId);
  }

  /** Allocates the next unused packet ID [MQTT-2.2.1-4]. Fewer than 65,535 must be in use. */
  allocate(awaited: Awaiting): number {
    assert(this.#size < 65_535, 'the window leaves a packet ID free');
    let packetId = this.#lastPacketId;
    do packetId = packetId === 65_535 ? 1 : packetId + 1;
    while (this.get(packetId) !== undefined);
    this.#lastPacketId = packetId;
    this.#add(packetId, awaited);
    return packetId;
  }

  /** Restores the previous connection's in-flight messages. Call before sending anything. */
  restore(messages: readonly StoredInFlight[], lastPacketId: number): void {
    assert(this.#size === 0, 'in-flight messages are restored before any is sent');
    for (const { packetId, awaited } of messages) {
      this.set(packetId, AWAIT_BY_STORED_NAME[awaited]);
      this.#idsAwaitingResend ??= new Set();
      this.#idsAwaitingResend.add(packetId);
    }
    this.#lastPacketId = lastPacketId;
  }

  awaitsResend(packetId: number): boolean {
    return this.#idsAwaitingResend?.has(packetId) === true;
  }

  /** Takes a restored message out of {@link windowCount}. Call {@link endPostponement} before resending it. */
  postpone(packetId: number): void {
    if (!this.awaitsResend(packetId)) return;
    this.#postponedIds ??= new Set();
    this.#postponedIds.add(packetId);
  }

  endPostponement(packetId: number): void {
    this.#postponedIds?.delete(packetId);
  }

  /** Activates a restored message. Returns its expected acknowledgement, or undefined if it has completed. */
  reactivate(packetId: number): ExpectedAck | undefined {
    assert(!this.#postponedIds?.has(packetId), 'a resent message counts towards the window');
    this.#idsAwaitingResend?.delete(packetId);
    const awaited = this.get(packetId);
    return awaited && STORED_NAME[awaited];
  }

  /** Lists the in-flight messages in original send order. */
  awaited(): (readonly [packetId: number, awaited: ExpectedAck])[] {
    if (this.#size === 0) return [];
    if (this.#soleId !== 0) return [[this.#soleId, STORED_NAME[this.#soleAwaiting]]];
    const slots: number[] = [];
    for (let slot = 0; slot < this.#ids.length; slot++) if (this.#ids[slot] !== 0) slots.push(slot);
    slots.sort((left, right) => this.#sendOrder[left]! - this.#sendOrder[right]!);
    return slots.map((slot) => [this.#ids[slot]!, STORED_NAME[this.#awaiting[slot] as Awaiting]] as const);
  }

  /** Returns −1 if the ID is absent. */
  #findSlot(packetId: number): number {
    if (this.#size === 0) return -1;
    const ids = this.#ids;
    const mask = ids.length - 1;
    let slot = this.#hashSlot(packetId);
    for (let id = ids[slot]; id !== 0; id = ids[slot]) {
      if (id === packetId) return slot;
      slot = (slot + 1) & mask;
    }
    return -1;
  }

  /** Knuth's multiplicative hash spreads consecutive IDs, which would otherwise form one long probe sequence. */
  #hashSlot(packetId: number): number {
    return Math.imul(packetId, 0x9e3779b1) >>> this.#hashShift;
  }

  #add(packetId: number, awaited: Awaiting): void {
    if (this.#size++ === 0) {
      this.#soleId = packetId;
      this.#soleAwaiting = awaited;
      return;
    }
    if (this.#size * 2 > this.#ids.length) this.#grow();
    if (this.#soleId !== 0) this.#insert(this.#soleId, this.#soleAwaiting, this.#nextSendOrder++);
    this.#soleId = 0;
    this.#insert(packetId, awaited, this.#nextSendOrder++);
  }

  #insert(packetId: number, awaited: number, sendOrder: number): void {
    const ids = this.#ids;
    const mask = ids.length - 1;
    let slot = this.#hashSlot(packetId);
    while (ids[slot] !== 0) slot = (slot + 1) & mask;
    ids[slot] = packetId;
    this.#awaiting[slot] = awaited;
    this.#sendOrder[slot] = sendOrder;
  }

  /** Backward-shift deletion, which leaves no gaps in probe sequences. */
  #remove(slot: number): void {
    const ids = this.#ids;
    const mask = ids.length - 1;
    let freeSlot = slot;
    for (let next = (slot + 1) & mask; ids[next] !== 0; next = (next + 1) & mask) {
      const idealSlot = this.#hashSlot(ids[next]!);
      if (((next - idealSlot) & mask) < ((next - freeSlot) & mask)) continue;
      ids[freeSlot] = ids[next]!;
      this.#awaiting[freeSlot] = this.#awaiting[next]!;
      this.#sendOrder[freeSlot] = this.#sendOrder[next]!;
      freeSlot = next;
    }
    ids[freeSlot] = 0;
    if (--this.#size > 0) return;
    if (ids.length > Math.min(SLOTS_KEPT_MAX, SLOTS_PER_MESSAGE_MAX * this.#nextSendOrder)) this.#resize(0);
    this.#nextSendOrder = 0;
  }

  #grow(): void {
    const ids = this.#ids;
    const awaiting = this.#awaiting;
    const sendOrder = this.#sendOrder;
    this.#resize(Math.max(SLOTS_MIN, ids.length * 2));
    for (let slot = 0; slot < ids.length; slot++) {
      if (ids[slot] !== 0) this.#insert(ids[slot]!, awaiting[slot]!, sendOrder[slot]!);
    }
  }

  /** Replaces the table with an empty one. */
  #resize(slots: number): void {
    this.#ids = new Uint16Array(slots);
    this.#awaiting = new Uint8Array(slots);
    this.#sendOrder = new Float64Array(slots);
    this.#hashShift = Math.clz32(slots - 1);
  }
}
