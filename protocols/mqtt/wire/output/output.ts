// Output buffering for one client. Packets produced in one event-loop iteration are coalesced into one write. A packet
// shared by many clients is referenced instead of copied if nothing else is pending.

import { BufferPool } from '../../../../storage/base/buffer-pool.ts';
import type { Clock } from '../../../../storage/base/environment.ts';
import { assertNotFreed, CHECKS_BUFFERS } from '../../../../storage/base/free-buffer.ts';
import { runSliced } from '../../../../storage/base/scheduler.ts';
import { writtenPartOf } from '../../../net/sliced-writes.ts';
import { SOCKET_MEMORY } from '../../../net/socket-memory.ts';
import { COPY_BYTES_MAX, copyBytes, LOOP_BYTES_MAX, RECIPIENT_BYTES } from '../../copy-bytes.ts';
import { LANE, LANE_COUNT, type Lane, LaneOwner, laneOf } from './lanes.ts';
import { type Borrower, SharedPayloads } from './shared-payloads.ts';
import { WritePacer } from './write-pacer.ts';

/** Buffer size classes. The two larger ones are pooled. */
const BUFFER_BYTES = [1024, 16 * 1024, 64 * 1024] as const;
const LARGE_CAPACITY = BUFFER_BYTES[2];
/** A publisher often gets one 4-byte packet per write. Larger buffers would pile up until the next full collection. */
const ACKNOWLEDGEMENT_BYTES = 4;
const ACKNOWLEDGEMENT_BUFFER_BYTES = 32;

/**
 * Size of the window: a scratch area at the end of a large buffer that holds a copy of part of the records being
 * delivered. Payloads are copied out of it with `copyWithin`, which allocates no subarray.
 */
const WINDOW_BYTES = 16 * 1024;
const LARGE_BUFFER_BYTES = LARGE_CAPACITY + WINDOW_BYTES;
/** Payloads above this size bypass the window, because copying them twice costs more than allocating a subarray. */
const WINDOWED_BYTES_MAX = 1024;

/** Less output, such as acknowledgements and commands, is sent even while the socket buffers are short of memory. */
const PAUSED_BYTES_MIN = 4096;

const WRITES_PER_CHECK = 8;

const FREE_BYTES_MAX = 9 * 1024 * 1024;

/** A buffer pool shared by all connections. */
export class OutputBuffers {
  readonly payloads = new SharedPayloads();
  readonly pool: BufferPool;

  constructor(clock?: Clock) {
    this.pool = new BufferPool(FREE_BYTES_MAX, { sizes: [BUFFER_BYTES[1], LARGE_BUFFER_BYTES], clock });
  }

  take(bytes: number): Buffer {
    if (bytes === ACKNOWLEDGEMENT_BYTES) return Buffer.allocUnsafe(ACKNOWLEDGEMENT_BYTES);
    if (bytes <= ACKNOWLEDGEMENT_BUFFER_BYTES) return Buffer.allocUnsafe(ACKNOWLEDGEMENT_BUFFER_BYTES);
    if (bytes <= BUFFER_BYTES[0]) return Buffer.allocUnsafe(BUFFER_BYTES[0]);
    return bytes <= LARGE_CAPACITY ? this.pool.take(bytes) : Buffer.allocUnsafeSlow(bytes);
  }

  isPooled({ length }: Buffer): boolean {
    return length === BUFFER_BYTES[1] || length === LARGE_BUFFER_BYTES;
  }
}

/** A payload and the record range that contains it. */
interface PayloadSlice {
  readonly payload: Buffer;
  readonly payloadStart: number;
  readonly payloadEnd: number;
  /** A positive range ID. Equal IDs guarantee equal bytes below `rangeEnd`. */
  readonly rangeNumber: number;
  readonly rangeBytes: Buffer;
  readonly rangeEnd: number;
}

type OnWritten = (error?: Error | null) => void;

interface Chunk {
  readonly bytes: Buffer;
  /** Set only for a pooled buffer or a large payload, because a callback costs the socket a tick. */
  readonly onWritten: OnWritten | undefined;
}

/** The part of a socket that an output needs. */
export interface Sink {
  readonly writableLength: number;
  readonly writableNeedDrain?: boolean;
  write(chunk: Buffer, onWritten?: OnWritten): boolean;
  cork(): void;
  uncork(): void;
}

/** Flushes each pending output at the end of the event-loop iteration. The writes of a fan-out are bulk work. */
export class FlushQueue {
  /** The bytes that all outputs have passed to their sockets. */
  bytesSent = 0;
  readonly pacer = new WritePacer();
  readonly #schedule: (flush: () => void) => void;
  readonly #owners = LaneOwner.createAll();
  #pendingOutputs: Output[] = [];
  #isScheduled = false;
  #passCount = 0;

  /** @param schedule runs a function at the end of the current iteration. */
  constructor(schedule: (flush: () => void) => void) {
    this.#schedule = schedule;
  }

  add(output: Output): void {
    this.#pendingOutputs.push(output);
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#schedule(this.#flush);
  }

  #flush = (): void => {
    this.#isScheduled = false;
    const outputs = this.#pendingOutputs;
    this.#pendingOutputs = [];
    if (outputs.length <= WRITES_PER_CHECK) for (const output of outputs) output.flushUnlessBacklogged();
    else
      for (const group of groupByLaneAndSize(outputs, ++this.#passCount)) {
        const owner = this.#owners[group.lane]!;
        void runSliced('mqtt-output', owner, flushEach(group, owner));
      }
  };
}

interface Group {
  /** Numbers the turns in which the queue has formed groups, from 1. */
  readonly pass: number;
  readonly lane: Lane;
  readonly outputs: Output[];
}

/** The outputs of one fan-out have similar sizes, so this mostly separates them from other clients' packets. */
function groupByLaneAndSize(outputs: readonly Output[], pass: number): Iterable<Group> {
  const groups = new Map<number, Group>();
  for (const output of outputs) {
    const { lane } = output;
    const key = Math.clz32(output.pendingBytes) * LANE_COUNT + lane;
    output.firstPass ||= pass;
    if (groups.get(key)?.outputs.push(output) === undefined)
      groups.set(key, { pass, lane, outputs: [output] });
  }
  return groups.values();
}

function* flushEach(group: Group, owner: LaneOwner): Generator<void> {
  owner.waitingCount += group.outputs.length;
  for (let index = 0; index < group.outputs.length; index++) {
    if (index > 0 && index % WRITES_PER_CHECK === 0) yield;
    const output = group.outputs[index]!;
    owner.waitingCount--;
    // Another lane has flushed this output. Writing its later packets here would let the entries multiply.
    if (output.firstPass === 0 || output.firstPass > group.pass) continue;
    output.firstPass = 0;
    output.flushUnlessBacklogged();
  }
}

export class Output implements Borrower {
  borrowedBytes = 0;
  /** The value of {@link writtenBytes} behind the latest message above `COPY_BYTES_MAX`; 0 if there has been none. */
  largeMessageEnd = 0;
  /** The highest lane of the unflushed packets. */
  lane: Lane = LANE.ACKNOWLEDGEMENTS;
  /** The pass of the {@link FlushQueue} since which the unflushed packets have waited in a group; 0 if they do not. */
  firstPass = 0;
  readonly sink: Sink;
  #flushedBytes = 0;
  readonly #buffers: OutputBuffers;
  readonly #queue: FlushQueue;
  #isQueued = false;
  #isAwaitingTurn = false;
  /** Whether `#chunks` refers to a large payload. */
  #hasReference = false;
  readonly #owner: { onDrain(): void } | undefined;
  #closed = false;
  /** The buffer for the next packet; valid between `reserve` and `commit`. */
  bytes: Buffer = EMPTY;
  #writePosition = 0;
  /** The last flush needed a large buffer, so the next one probably will too. */
  #expectsLargeWrite = false;
  /** Usable length of `bytes`, excluding the window. */
  #capacity = 0;
  /** ID of the range mirrored in the window; 0 if none. */
  #windowRange = 0;
  #windowStart = 0;
  #windowEnd = 0;
  /** Completed chunks that precede `bytes`; undefined if there are none. */
  #chunks: Chunk[] | undefined;
  #chunkBytes = 0;
  /** A packet encoded once for many clients, held by reference while it is the only pending output. */
  #sharedPacket: Buffer | undefined;

  /** @param owner is notified after a delayed write, for which the socket may emit no `drain` */
  constructor(sink: Sink, buffers: OutputBuffers, queue: FlushQueue, owner?: { onDrain(): void }) {
    this.#owner = owner;
    this.sink = sink;
    this.#buffers = buffers;
    this.#queue = queue;
  }

  /** Bytes not yet passed to the kernel. */
  get pendingBytes(): number {
    return this.#unflushedBytes() + this.sink.writableLength;
  }

  /** All bytes that have been passed to the kernel. It grows with each slice of a large write. */
  get writtenBytes(): number {
    return this.#flushedBytes - this.sink.writableLength + writtenPartOf(this.sink);
  }

  /** The part of the payload that this output would borrow from another one. */
  savingFor({ payload, payloadStart, payloadEnd }: PayloadSlice): number {
    return this.#buffers.payloads.savingFor(payload, payloadStart, payloadEnd);
  }

  #unflushedBytes(): number {
    return this.#writePosition + this.#chunkBytes + (this.#sharedPacket?.length ?? 0);
  }

  /** Reserves space for a packet and returns its position in `bytes`. */
  reserve(length: number): number {
    if (this.#sharedPacket !== undefined) this.#copyShared(length);
    if (this.#writePosition + length > this.#capacity) this.#grow(length);
    return this.#writePosition;
  }

  /** Marks `length` reserved bytes as written. */
  commit(length: number): void {
    const firstByte = this.bytes[this.#writePosition]!;
    this.#writePosition += length;
    if (this.#writePosition + this.#chunkBytes >= LARGE_CAPACITY) this.flushInTurn();
    else this.#enqueue(laneOf(firstByte));
  }

  /** Copies a payload into reserved space at `at`. */
  copy(slice: PayloadSlice, at: number): void {
    const { payload, payloadStart, payloadEnd } = slice;
    const length = payloadEnd - payloadStart;
    const isSmall = length >= LOOP_BYTES_MAX && length <= WINDOWED_BYTES_MAX;
    const isInRange = payload === slice.rangeBytes && payloadEnd <= slice.rangeEnd;
    if (!isSmall || !isInRange || this.bytes.length !== LARGE_BUFFER_BYTES) {
      copyBytes(payload, payloadStart, payloadEnd, this.bytes, at);
      return;
    }
    const isInWindow =
      slice.rangeNumber === this.#windowRange &&
      payloadStart >= this.#windowStart &&
      payloadEnd <= this.#windowEnd;
    if (!isInWindow) {
      // No other payload follows the last one of a range.
      if (payloadEnd === slice.rangeEnd) {
        copyBytes(payload, payloadStart, payloadEnd, this.bytes, at);
        return;
      }
      this.#moveWindow(slice);
    }
    const from = LARGE_CAPACITY + payloadStart - this.#windowStart;
    copyWithin.call(this.bytes, at, from, from + length);
  }

  #moveWindow({ payload, payloadStart, rangeNumber, rangeEnd }: PayloadSlice): void {
    this.#windowRange = rangeNumber;
    this.#windowStart = payloadStart;
    this.#windowEnd = Math.min(payloadStart + WINDOW_BYTES, rangeEnd);
    this.bytes.set(payload.subarray(payloadStart, this.#windowEnd), LARGE_CAPACITY);
  }

  /** Copies a complete packet. */
  write(packet: Buffer): void {
    this.#noteLarge(packet);
    const at = this.reserve(packet.length);
    this.bytes.set(packet, at);
    this.commit(packet.length);
  }

  /** Writes an immutable packet, by reference if it is large or nothing else is pending. */
  writeShared(packet: Buffer): void {
    if (this.#closed) return;
    if (this.#writePosition === 0 && this.#chunkBytes === 0 && this.#sharedPacket === undefined) {
      this.#noteLarge(packet);
      this.#sharedPacket = packet;
      this.#enqueue(LANE.MESSAGES);
    } else if (packet.length > COPY_BYTES_MAX) {
      this.writeReference(packet);
    } else {
      this.write(packet);
    }
  }

  /**
   * Writes immutable packets in the caller's slice. Readers produce runs far faster than sockets take them, so paced runs
   * would fill every output, and the hub's own delay would count as that of the clients.
   */
  writeRun(packets: Buffer): void {
    if (CHECKS_BUFFERS) assertNotFreed(packets);
    if (packets.length <= BUFFER_BYTES[1]) this.writeShared(packets);
    else if (!this.#closed) this.#addChunk(packets);
  }

  /**
   * Appends bytes without copying them.
   * @param onUnused called once nothing reads the bytes any more, unless the output or a write has failed
   */
  writeReference(bytes: Buffer, onUnused?: () => void): void {
    if (this.#closed) return;
    if (CHECKS_BUFFERS) assertNotFreed(bytes);
    if (this.#sharedPacket !== undefined) this.#copyShared(0);
    this.#hasReference = true;
    this.#noteLarge(bytes);
    if (bytes.length > RECIPIENT_BYTES) {
      const use = this.#buffers.payloads.use(bytes, this, onUnused);
      this.#addChunk(use.bytes, use.release);
    } else this.#addChunk(bytes, onUnused && unlessFailed(onUnused));
  }

  /** Call before the bytes are added. */
  #noteLarge({ length }: Buffer): void {
    if (length > COPY_BYTES_MAX) this.largeMessageEnd = this.#flushedBytes + this.#unflushedBytes() + length;
  }

  #addChunk(bytes: Buffer, onWritten?: OnWritten): void {
    if (this.#sharedPacket !== undefined) this.#copyShared(0);
    this.#finishChunk();
    this.#pushChunk({ bytes, onWritten });
    if (this.#chunkBytes >= LARGE_CAPACITY) this.flushInTurn();
    else this.#enqueue(LANE.MESSAGES);
  }

  /**
   * Keeps gathering packets while the socket is backlogged, because each queued write takes far more memory than a small
   * packet. The connection flushes when the socket drains.
   */
  flushUnlessBacklogged(): void {
    if (this.#closed || this.sink.writableNeedDrain !== true) this.flushInTurn();
  }

  /** Flushes now, unless the output is large and must wait for the {@link WritePacer}. */
  flushInTurn(): void {
    if (this.#isAwaitingTurn) return;
    const bytes = this.#unflushedBytes();
    if (bytes < PAUSED_BYTES_MIN || !this.#isPaced() || this.#queue.pacer.admit(this, bytes)) {
      this.flush();
      return;
    }
    this.#isAwaitingTurn = true;
    this.#isQueued = true;
  }

  /** Copied packets have already taken most of their time, and delaying them would only keep their buffers in use. */
  #isPaced(): boolean {
    const isLarge = this.#hasReference || (this.#sharedPacket?.length ?? 0) > COPY_BYTES_MAX;
    return isLarge || SOCKET_MEMORY.isOutputPaused;
  }

  onTurn(): void {
    this.#isAwaitingTurn = false;
    this.flush();
    if (!this.#closed) this.#owner?.onDrain();
  }

  flush(): void {
    const bytes = this.#unflushedBytes();
    if (!this.#closed) {
      this.#queue.bytesSent += bytes;
      this.#flushedBytes += bytes;
    }
    this.#writePending();
    SOCKET_MEMORY.noteOutput(bytes);
  }

  #writePending(): void {
    this.#hasReference = false;
    this.#isQueued = false;
    this.lane = LANE.ACKNOWLEDGEMENTS;
    this.firstPass = 0;
    if (this.#closed) {
      this.close();
      return;
    }
    const sharedPacket = this.#sharedPacket;
    if (sharedPacket !== undefined) {
      this.#sharedPacket = undefined;
      if (CHECKS_BUFFERS) assertNotFreed(sharedPacket);
      this.sink.write(sharedPacket);
      return;
    }
    this.#expectsLargeWrite = this.#writePosition + this.#chunkBytes > BUFFER_BYTES[1];
    if (this.#chunkBytes === 0) {
      const chunk = this.#takeChunk();
      if (chunk !== undefined) this.sink.write(chunk.bytes, chunk.onWritten);
      return;
    }
    this.#finishChunk();
    const chunks = this.#takeChunks();
    if (chunks.length > 1) this.sink.cork();
    if (CHECKS_BUFFERS) for (const { bytes } of chunks) assertNotFreed(bytes);
    for (const { bytes, onWritten } of chunks) this.sink.write(bytes, onWritten);
    if (chunks.length > 1) this.sink.uncork();
  }

  /** Discards pending and future output. */
  close(): void {
    this.#closed = true;
    this.#setBuffer(EMPTY);
    this.#writePosition = 0;
    for (const { onWritten } of this.#takeChunks()) onWritten?.();
    this.#sharedPacket = undefined;
  }

  /** An output that waits in a lower lane joins this one too, and is flushed by the first to reach it. */
  #enqueue(lane: Lane): void {
    if (lane > this.lane) {
      this.lane = lane;
      if (this.firstPass !== 0) this.#isQueued = false;
    }
    if (this.#isQueued || this.#closed) return;
    this.#isQueued = true;
    this.#queue.add(this);
  }

  #grow(length: number): void {
    const isLargest = this.bytes.length >= LARGE_CAPACITY;
    const neededBytes = isLargest
      ? length
      : Math.max(length, this.#expectsLargeWrite ? LARGE_CAPACITY : this.#writePosition + length);
    if (isLargest || neededBytes > LARGE_CAPACITY) {
      this.#finishChunk();
      this.#setBuffer(this.#buffers.take(Math.max(length, this.#chunks !== undefined ? LARGE_CAPACITY : 0)));
      return;
    }
    const grown = this.#buffers.take(neededBytes);
    if (this.#writePosition > 0) this.bytes.copy(grown, 0, 0, this.#writePosition);
    this.#buffers.pool.release(this.bytes);
    this.#setBuffer(grown);
  }

  #setBuffer(bytes: Buffer): void {
    this.bytes = bytes;
    this.#capacity = bytes.length === LARGE_BUFFER_BYTES ? LARGE_CAPACITY : bytes.length;
    this.#windowRange = 0;
  }

  #finishChunk(): void {
    const chunk = this.#takeChunk();
    if (chunk !== undefined) this.#pushChunk(chunk);
  }

  #pushChunk(chunk: Chunk): void {
    this.#chunks ??= [];
    this.#chunks.push(chunk);
    this.#chunkBytes += chunk.bytes.length;
  }

  #takeChunks(): readonly Chunk[] {
    const chunks = this.#chunks ?? [];
    this.#chunks = undefined;
    this.#chunkBytes = 0;
    return chunks;
  }

  /** Detaches the current buffer. Returns undefined if it is empty. */
  #takeChunk(): Chunk | undefined {
    const { bytes } = this;
    const length = this.#writePosition;
    this.#setBuffer(EMPTY);
    this.#writePosition = 0;
    if (length === 0) return undefined;
    return {
      bytes: length === bytes.length ? bytes : bytes.subarray(0, length),
      onWritten: this.#buffers.isPooled(bytes)
        ? unlessFailed(() => this.#buffers.pool.release(bytes))
        : undefined,
    };
  }

  #copyShared(nextPacketBytes: number): void {
    const sharedPacket = this.#sharedPacket as Buffer; // checked by the caller
    this.#sharedPacket = undefined;
    if (sharedPacket.length > COPY_BYTES_MAX) {
      this.writeReference(sharedPacket);
      return;
    }
    this.#setBuffer(this.#buffers.take(sharedPacket.length + nextPacketBytes));
    this.bytes.set(sharedPacket);
    this.#writePosition = sharedPacket.length;
  }
}

/** After an error the kernel may still hold the buffer, so it is not reused. */
function unlessFailed(release: () => void): OnWritten {
  return (error) => {
    if (!error) release();
  };
}

const EMPTY = Buffer.alloc(0);

const { copyWithin } = Uint8Array.prototype;
