// The input that a connection has received but not handled: its buffer, the read-ahead behind it, and a large packet's turn.
//
// Large input is freed once it has been handled, so a handler must copy what it keeps. Only a publish that awaits its answer
// may keep a view, for a retry.
import { isWorthFreeing } from '../../../../storage/base/free-buffer.ts';
import type { ConnectionSlot } from '../../../net/connection-slots.ts';
import type { Context } from '../../client.ts';
import type { Cause } from '../../fleet/devices/departure.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { PublishFlow } from '../../sessions/publish/publish-flow.ts';
import type { Output } from '../../wire/output/output.ts';
import { containsQos0Publish, isQos0Publish } from '../../wire/packets/framing.ts';
import { InputBuffer } from '../../wire/packets/input-buffer.ts';
import { ReadAhead, TICKS_PER_TIMEOUT } from './read-ahead.ts';
import { SLOW_PACKET, SlowPacket, type SlowSender } from './slow-packets.ts';
import { UnhandledInput } from './unhandled-input.ts';

interface InputHost extends SlowSender {
  readonly context: Context;
  readonly session: Session | undefined;
  readonly publishes: PublishFlow | undefined;
  /** Undefined for a stream of an embedding program, whose chunks are not the hub's to free. */
  readonly slot: ConnectionSlot | undefined;
  readonly output: Output;
}

export class ConnectionInput extends InputBuffer {
  /** The idle timeout; 0 if there is none. Set when CONNECT is accepted. */
  keepAliveMs = 0;
  /** Undefined until a publish has had to wait. */
  readAhead: ReadAhead | undefined;
  readonly #host: InputHost;
  /** Set while a large packet is incomplete. */
  #slowPacket: SlowPacket | undefined;
  /** Undefined until the connection has discarded input, or may have lost some. */
  #unhandled: UnhandledInput | undefined;
  /** The large allocations that have held input since the last {@link release}, oldest first. */
  #allocations: Buffer[] | undefined;

  constructor(host: InputHost) {
    super();
    this.#host = host;
  }

  get isReadingAhead(): boolean {
    return this.readAhead?.isActive === true;
  }

  /** An incomplete packet waits for its turn, so the socket must not be read. */
  get isAwaitingTurn(): boolean {
    return this.#slowPacket?.state === 'waiting';
  }

  /** The memory of the buffer and the read-ahead. */
  get totalHeldBytes(): number {
    return this.heldBytes + (this.readAhead?.heldBytes ?? 0);
  }

  get startsWithQos0Publish(): boolean {
    return this.length > 0 && isQos0Publish(this.bytes[this.start]!);
  }

  get hasQos0Publish(): boolean {
    return containsQos0Publish(this.bytes, this.start, this.end) || this.readAhead?.hasQos0Publish === true;
  }

  /** The bytes that a large packet still lacks, if the next chunk continues one; otherwise 0. */
  get missingBytes(): number {
    if (this.length === 0 || this.isReadingAhead) return 0;
    const { packetBytes } = this;
    return packetBytes < SLOW_PACKET.bytesMin ? 0 : Math.max(0, packetBytes - this.length);
  }

  /**
   * Appends a chunk from the socket, behind any input that has been read ahead.
   * @param whole the socket's chunk, which ends with `chunk`
   */
  receive(chunk: Buffer, whole: Buffer): void {
    this.#track(whole);
    const { readAhead } = this;
    readAhead?.noteReceived(chunk.length);
    if (readAhead?.isActive) readAhead.push(chunk);
    else this.push(chunk);
  }

  protected override allocate(bytes: number): Buffer {
    const buffer = super.allocate(bytes);
    this.#track(buffer);
    return buffer;
  }

  /** The handler of CONNECT keeps views of its packet, so input is tracked only afterwards. */
  #track(buffer: Buffer): void {
    if (!isWorthFreeing(buffer) || this.#host.publishes === undefined || this.#host.slot === undefined)
      return;
    this.#allocations ??= [];
    this.#allocations.push(buffer);
  }

  /** Must not be called while a packet is being handled. */
  override release(): void {
    super.release();
    const allocations = this.#allocations;
    if (allocations === undefined) return;
    this.#allocations = undefined;
    // The read-ahead may have views of any of them.
    if (this.isReadingAhead) return;
    for (const allocation of allocations) {
      if (allocation.buffer === this.bytes.buffer) this.#allocations = [allocation];
      else this.#host.publishes!.freeAfterPending(allocation);
    }
  }

  /** Refills an empty buffer from the read-ahead. Returns whether the buffer has any bytes. */
  refill(): boolean {
    if (this.length === 0 && this.readAhead?.isActive) this.push(this.readAhead.shift());
    return this.length > 0;
  }

  ensureReadAhead(): ReadAhead {
    this.readAhead ??= new ReadAhead(this.#host, this.keepAliveMs);
    return this.readAhead;
  }

  /** Call when a chunk from a connected client has left its packet incomplete. Check {@link isAwaitingTurn} afterwards. */
  noteIncompletePacket(chunkBytes: number, packetBytesMax: number): void {
    const host = this.#host;
    const { slowPackets, hub } = host.context;
    if (this.#slowPacket === undefined) {
      const bytes = this.packetBytes;
      if (bytes < SLOW_PACKET.bytesMin || bytes > packetBytesMax) return;
      const pingMs = this.keepAliveMs / TICKS_PER_TIMEOUT || Number.POSITIVE_INFINITY;
      this.#slowPacket = new SlowPacket(host, host.session!.owner, bytes, pingMs, hub.clock.monotonic());
    }
    slowPackets.noteReceived(this.#slowPacket, chunkBytes);
  }

  /** Gives up the turn of a large packet, or the wait for one. */
  endTurn(): void {
    if (this.#slowPacket === undefined) return;
    this.#host.context.slowPackets.remove(this.#slowPacket);
    this.#slowPacket = undefined;
  }

  /** Call when the socket has failed while the kernel may have held unread input. */
  noteUnreadInputLost(): void {
    if (!(this.isAwaitingTurn && this.startsWithQos0Publish) && !this.hasQos0Publish) return;
    this.#unhandled ??= new UnhandledInput();
    this.#unhandled.mayBeTruncated = true;
  }

  /**
   * Drops and counts all input, and then `chunk`.
   * @param isThrottled the input was waiting for the rate limit or a quota
   */
  discard(isThrottled: boolean, chunk?: Buffer): void {
    if (this.length === 0 && !this.isReadingAhead && chunk === undefined) return;
    this.#unhandled ??= new UnhandledInput();
    this.#unhandled.isThrottled ||= isThrottled;
    this.#unhandled.add(this.bytes, this.start, this.end);
    this.start = this.end;
    while (this.readAhead?.isActive) this.#unhandled.add(this.readAhead.shift());
    if (chunk !== undefined) this.#unhandled.add(chunk);
  }

  /** Stops the timers. The input stays until it is discarded. */
  close(): void {
    this.readAhead?.close();
    this.endTurn();
  }

  /** Call once, when the socket has closed. */
  reportLosses(cause: Cause): void {
    this.#unhandled?.report(this.#host.context, this.#host.session, cause);
  }
}
