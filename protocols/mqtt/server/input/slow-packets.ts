// Lets large packets from slow links arrive in turns. If a fleet's photos all arrived together, they would exceed the input
// budget, which would keep closing the connections that are closest to finishing.
import type { Owner } from '../../../access/owners.ts';
import type { Clock, Timer } from '../../../port/index.ts';

/** A packet takes a turn if it is this large, and has been incomplete for this long. */
export const SLOW_PACKET = { bytesMin: 16 * 1024, ageMs: 1000 } as const;
/** While others wait, a turn ends if its packet has not grown by `bytes` in this time. */
export const STALLED_INPUT = { bytes: 1024, durationMs: 30_000 } as const;
/** The rest of the input budget is for packets that arrive quickly, and for the beginnings of those that wait. */
const BUDGET_SHARE = 3 / 4;
const CHECK_INTERVAL_MS = 1000;

export interface SlowSender {
  /** Reading may continue. */
  onInputTurn(): void;
  /** The client's PINGREQ cannot be read, so it needs a PINGRESP. */
  keepClientAlive(): void;
  /** Must close the connection. */
  onInputStalled(): void;
}

/** A connection's incomplete packet. */
export class SlowPacket {
  readonly sender: SlowSender;
  readonly owner: Owner;
  /** The declared size. */
  readonly bytes: number;
  readonly pingIntervalMs: number;
  state: 'new' | 'waiting' | 'arriving' = 'new';
  /** The start of the packet, or the latest ping while it waits, or its latest progress while it arrives. */
  sinceMs: number;
  /** Received since the latest progress. */
  receivedBytes = 0;

  constructor(sender: SlowSender, owner: Owner, bytes: number, pingIntervalMs: number, nowMs: number) {
    this.sender = sender;
    this.owner = owner;
    this.bytes = bytes;
    this.pingIntervalMs = pingIntervalMs;
    this.sinceMs = nowMs;
  }
}

/**
 * A user has at most one turn, so it cannot keep others waiting with many connections. Its further packets do not wait,
 * and only the input budget limits them.
 */
export class SlowPackets {
  readonly #clock: Clock;
  readonly #bytesMax: number;
  readonly #arriving = new Map<Owner, SlowPacket>();
  /** Oldest first. */
  readonly #waiting = new Map<Owner, SlowPacket>();
  #reservedBytes = 0;
  #timer: Timer | undefined;

  constructor(clock: Clock, inputBytesMax: number) {
    this.#clock = clock;
    this.#bytesMax = inputBytesMax * BUDGET_SHARE;
  }

  get waitingCount(): number {
    return this.#waiting.size;
  }

  /** Call when a chunk has left the packet incomplete. If it is then `waiting`, its connection must pause. */
  noteReceived(packet: SlowPacket, bytes: number): void {
    const nowMs = this.#clock.monotonic();
    const { owner, state } = packet;
    if (state === 'arriving') {
      packet.receivedBytes += bytes;
      if (packet.receivedBytes >= STALLED_INPUT.bytes) this.#noteProgress(packet);
    }
    if (state !== 'new' || nowMs - packet.sinceMs < SLOW_PACKET.ageMs) return;
    if (this.#arriving.has(owner) || this.#waiting.has(owner)) return;
    if (this.#waiting.size === 0 && this.#fits(packet)) {
      this.#admit(packet);
      return;
    }
    packet.state = 'waiting';
    this.#waiting.set(owner, packet);
    this.#timer ??= this.#clock.setTimer(CHECK_INTERVAL_MS, () => this.#check());
  }

  /** Call once, when the packet has been handled or its connection has ended. */
  remove(packet: SlowPacket): void {
    if (packet.state === 'new') return;
    if (packet.state === 'waiting') this.#waiting.delete(packet.owner);
    else {
      this.#arriving.delete(packet.owner);
      this.#reservedBytes -= packet.bytes;
    }
    for (const next of this.#waiting.values()) {
      if (!this.#fits(next)) return;
      this.#waiting.delete(next.owner);
      this.#admit(next);
      // The caller may be handling a packet, whose scratch objects all connections share.
      queueMicrotask(() => next.sender.onInputTurn());
    }
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #fits({ bytes }: SlowPacket): boolean {
    return this.#arriving.size === 0 || this.#reservedBytes + bytes <= this.#bytesMax;
  }

  #admit(packet: SlowPacket): void {
    packet.state = 'arriving';
    this.#noteProgress(packet);
    this.#arriving.set(packet.owner, packet);
    this.#reservedBytes += packet.bytes;
  }

  #noteProgress(packet: SlowPacket): void {
    packet.sinceMs = this.#clock.monotonic();
    packet.receivedBytes = 0;
  }

  #check(): void {
    this.#timer = this.#clock.setTimer(CHECK_INTERVAL_MS, () => this.#check());
    const nowMs = this.#clock.monotonic();
    for (const packet of this.#waiting.values()) {
      if (nowMs - packet.sinceMs < packet.pingIntervalMs) continue;
      packet.sinceMs = nowMs;
      packet.sender.keepClientAlive();
    }
    for (const { sender, sinceMs } of this.#arriving.values())
      if (this.#waiting.size > 0 && nowMs - sinceMs >= STALLED_INPUT.durationMs) sender.onInputStalled();
  }
}
