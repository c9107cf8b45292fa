// The input behind a PUBLISH that waits long. Reading on lets acknowledgements and PINGREQ overtake the waiting publishes,
// and takes an upload out of the socket, where a reset would destroy it.
import type { Timer } from '../../../port/index.ts';
import type { Context } from '../../client.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { Sink } from '../../wire/output/output.ts';
import { containsQos0Publish, FRAME, findFrame, PACKET_TYPE } from '../../wire/packets/framing.ts';
import { InputBuffer } from '../../wire/packets/input-buffer.ts';
import { SOCKET_BYTES_MAX } from './final-input.ts';

const MIB = 1024 * 1024;
/** Both are lowered to fit a small input budget. */
const INITIAL_BYTES = 8 * MIB;
const BYTES_MAX = 64 * MIB;
/**
 * Paho C disconnects if one write blocks for about twice its Keep Alive. Linux unblocks a writer when a third of its send
 * buffer, of up to 4 MiB, is free. So this much more is read in each idle timeout, up to the maximum.
 */
const STEP_BYTES = 2 * MIB;
/** The idle timeout is 1.5 times the Keep Alive, so a tick comes every half Keep Alive. */
export const TICKS_PER_TIMEOUT = 3;
/** Approximate memory of a Buffer, apart from its bytes. */
const BLOCK_OVERHEAD_BYTES = 256;
/** TLS often delivers one packet at a time, so small runs of packets share a block of up to this size. */
const SHARED_BLOCK_BYTES = 16 * 1024;

interface Block {
  /** Whole packets, up to `length`. */
  readonly bytes: Buffer;
  length: number;
  next: Block | undefined;
}

interface ReadAheadClient {
  readonly context: Pick<Context, 'hub' | 'budgets'>;
  readonly session: Pick<Session, 'owner' | 'commands'> | undefined;
  readonly output: { readonly sink: Sink & { readonly readableEnded?: boolean } };
  keepClientAlive(): void;
  /** {@link ReadAhead.checkRoom} or {@link ReadAhead.isDue} may have changed. */
  onInputTurn(): void;
}

export interface UrgentPacket {
  readonly firstByte: number;
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
}

export class ReadAhead {
  /** While true, new input must be passed to {@link push}, and the connection's buffer holds only whole packets. */
  isActive = false;
  /** The input has been waiting for the hub for half the Keep Alive. The connection clears it. */
  isDue = false;
  readonly #client: ReadAheadClient;
  readonly #keepAliveMs: number;
  #first: Block | undefined;
  #last: Block | undefined;
  #blockBytes = 0;
  /** Follows the blocks, and has not been searched for urgent packets. */
  readonly #tail = new InputBuffer();
  /** Nothing may overtake a DISCONNECT or an invalid packet. */
  #isAtBarrier = false;
  /** Whether the tail has no urgent packet left. */
  #isSearched = false;
  #stepCount = 0;
  #tickCount = 0;
  /** Read from the socket since the timer last expired or was cancelled. */
  #receivedBytes = 0;
  #isFull = false;
  #timer: Timer | undefined;

  /** @param keepAliveMs the idle timeout; 0 if there is none */
  constructor(client: ReadAheadClient, keepAliveMs: number) {
    this.#client = client;
    this.#keepAliveMs = keepAliveMs;
  }

  get heldBytes(): number {
    return this.#blockBytes + this.#tail.heldBytes;
  }

  get hasQos0Publish(): boolean {
    for (let block = this.#first; block !== undefined; block = block.next)
      if (containsQos0Publish(block.bytes, 0, block.length)) return true;
    return containsQos0Publish(this.#tail.bytes, this.#tail.start, this.#tail.end);
  }

  /** Takes over the bytes of `input` from `from` on, which must be the start of a packet. */
  begin(input: InputBuffer, from: number): void {
    if (this.isActive) return;
    this.isActive = true;
    this.push(input.bytes.subarray(from, input.end));
    input.end = from;
  }

  /**
   * Call for each chunk from the socket. A PINGREQ cannot be stuck in a socket whose contents are replaced within a tick,
   * so a fast publisher is neither read ahead nor sent an unsolicited PINGRESP.
   */
  noteReceived(bytes: number): void {
    this.#receivedBytes += bytes;
    if (this.#receivedBytes >= SOCKET_BYTES_MAX) this.#clearTimer();
  }

  push(chunk: Buffer): void {
    this.#tail.push(chunk);
    this.#isSearched = false;
  }

  /**
   * Removes and returns the next packet that need not wait for earlier publishes.
   * @param includesAcknowledgements whether PUBACK, PUBREC and PUBCOMP are urgent, in addition to PINGREQ
   */
  takeUrgent(packetBytesMax: number, includesAcknowledgements: boolean): UrgentPacket | undefined {
    const tail = this.#tail;
    const { bytes, end } = tail;
    const bounds = { bodyStart: 0, bodyEnd: 0 };
    let at = tail.start;
    while (!this.#isAtBarrier) {
      const frame = findFrame(bytes, at, end, packetBytesMax, bounds);
      if (frame === FRAME.NEED_MORE) break;
      const firstByte = bytes[at]!;
      const type = firstByte >> 4;
      this.#isAtBarrier = frame !== FRAME.COMPLETE || type === PACKET_TYPE.DISCONNECT;
      if (this.#isAtBarrier) break;
      if (type === PACKET_TYPE.PINGREQ || (includesAcknowledgements && answersDelivery(type))) {
        this.#storeUpTo(at);
        tail.start = bounds.bodyEnd;
        return { firstByte, bytes, start: bounds.bodyStart, end: bounds.bodyEnd };
      }
      at = bounds.bodyEnd;
    }
    this.#isSearched = true;
    const { session, output } = this.#client;
    if (session?.commands && (this.#isAtBarrier || output.sink.readableEnded))
      session.commands.openPause().hasLeft = true;
    if (at === tail.start && tail.length > 0) return undefined;
    this.#storeUpTo(at);
    tail.release();
    return undefined;
  }

  #storeUpTo(end: number): void {
    const tail = this.#tail;
    if (end === tail.start) return;
    const length = end - tail.start;
    const last = this.#last;
    const block =
      last !== undefined && last.length + length <= last.bytes.length ? last : this.#addBlock(length);
    block.length += tail.bytes.copy(block.bytes, block.length, tail.start, end);
    tail.start = end;
  }

  #addBlock(bytesMin: number): Block {
    const bytes = Buffer.allocUnsafeSlow(Math.max(bytesMin, Math.min(this.#blockBytes, SHARED_BLOCK_BYTES)));
    const block: Block = { bytes, length: 0, next: undefined };
    this.#blockBytes += bytes.length + BLOCK_OVERHEAD_BYTES;
    if (this.#last === undefined) this.#first = block;
    else this.#last.next = block;
    this.#last = block;
    return block;
  }

  /** Removes and returns the oldest bytes. The read-ahead ends with the last ones, which may be empty. */
  shift(): Buffer {
    const block = this.#first;
    if (block !== undefined) {
      this.#first = block.next;
      if (block.next === undefined) this.#last = undefined;
      this.#blockBytes -= block.bytes.length + BLOCK_OVERHEAD_BYTES;
      return block.bytes.subarray(0, block.length);
    }
    const tail = this.#tail;
    const rest = tail.bytes.subarray(tail.start, tail.end);
    tail.start = tail.end;
    tail.release();
    this.isActive = this.#isAtBarrier = this.#isFull = false;
    this.#stepCount = 0;
    return rest;
  }

  /** Call while a packet waits. Returns whether the socket may be read. If not, the client is kept alive. */
  checkRoom(): boolean {
    const { hub, budgets } = this.#client.context;
    const bytesMax = Math.min(BYTES_MAX, budgets.input.bytesMax / 4);
    const allowedBytes = Math.min(INITIAL_BYTES, bytesMax / 2) + this.#stepCount * STEP_BYTES;
    const { heldBytes } = this;
    this.#isFull =
      heldBytes >= Math.min(allowedBytes, bytesMax) ||
      !budgets.input.hasSpareRoom(this.#client.session?.owner, heldBytes);
    if (this.isActive && !this.#isFull) return this.#isSearched;
    if (this.#keepAliveMs > 0)
      this.#timer ??= hub.clock.setTimer(this.#keepAliveMs / TICKS_PER_TIMEOUT, () => this.#tick());
    return false;
  }

  close(): void {
    this.#timer?.cancel();
  }

  #clearTimer(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#receivedBytes = 0;
  }

  /**
   * The client's PINGREQ may be in the unread input, and without a response it would disconnect. A client that has
   * closed its socket answers any packet with a reset, so no PINGRESP is sent after a DISCONNECT.
   */
  #tick(): void {
    this.#clearTimer();
    if (this.#isAtBarrier) return;
    this.isDue = !this.isActive;
    if (this.isActive && this.#isFull) this.#client.keepClientAlive();
    if (this.isActive && ++this.#tickCount % TICKS_PER_TIMEOUT === 0) this.#stepCount++;
    this.#client.onInputTurn();
  }
}

function answersDelivery(type: number): boolean {
  return type === PACKET_TYPE.PUBACK || type === PACKET_TYPE.PUBREC || type === PACKET_TYPE.PUBCOMP;
}
