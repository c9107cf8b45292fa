// Reads the log for one HTTP request within the memory budget. A small read goes straight to the partition. For a large
// batch, the partition first reports only its size, and the reader reserves memory before it asks for the records.
import type { IncomingMessage, ServerResponse } from 'node:http';
import { resourceOwner } from '../../../protocols/access/owners.ts';
import type {
  Hub,
  Partition,
  Principal,
  ReadOptions,
  ReadResult,
  RecordRange,
} from '../../../protocols/port/index.ts';
import { nextSlice } from '../../../storage/base/scheduler.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';
import type { LargeRead, LargeReads } from '../http/large-reads.ts';
import type { RequestLimits } from '../http/request-limits.ts';
import { memoryOf, type RequestMemory } from '../http/request-memory.ts';

/** A read up to this size needs no reservation and never waits. */
const SMALL_READ_BYTES = 256 * 1024;
/** Records exist as stored bytes, as text and as output. */
const COPIES = 3;

/** Reset a cursor to this range after a release. It would otherwise keep the last batch in memory. */
export const NO_RECORDS: RecordRange = {
  bytes: Buffer.alloc(0),
  view: new DataView(new ArrayBuffer(0)),
  start: 0,
  end: 0,
  nextOffset: 0,
};

interface Reservation extends LargeRead {
  readonly bytes: number;
}

export class RequestReader {
  readonly #queue: LargeReads;
  readonly #owner: string;
  readonly #memory: RequestMemory;
  readonly #response: ServerResponse;
  readonly #reservedBytesMax: number;
  /** A request has one large read at a time, however many partitions it reads. */
  readonly #turn = new Semaphore(1);
  /** The reservation of the large read that is waiting or in progress. */
  #reading: Reservation | undefined;
  /** The reservation of earlier reads, kept until the client has taken their output. */
  #sending: Reservation | undefined;
  #readingBytes = 0;
  #cancelWait: (() => void) | undefined;
  /** Set while the partition reads under `#reading`. A disconnect does not stop that read. */
  #isAllocating = false;
  #isWatching = false;

  constructor(
    hub: Hub,
    { largeReads }: Pick<RequestLimits, 'largeReads'>,
    request: { readonly raw: IncomingMessage; readonly principal: Principal },
    response: ServerResponse,
  ) {
    this.#queue = largeReads;
    this.#owner = resourceOwner(hub.access, request.principal);
    this.#memory = memoryOf(request);
    this.#response = response;
    // An owner has room below a third of the budget, so its reservations alone never cause an eviction.
    this.#reservedBytesMax = Math.floor(hub.memory.buffers.bytesMax / 2);
  }

  /**
   * Like {@link Partition.read}, but returns no records once the client has disconnected. The request's next large read
   * waits until this range is released.
   */
  read(partition: Partition, options: ReadOptions): Promise<ReadResult> {
    return this.#read(partition, options, false);
  }

  /** Like {@link read}, for a caller that keeps several ranges and charges them to the request itself. */
  readToBuffer(partition: Partition, options: ReadOptions): Promise<ReadResult> {
    return this.#read(partition, options, true);
  }

  /**
   * Runs a read that does not go through a partition. It may call `reserve` once, which waits until that many bytes of
   * records may be read, and returns false if the client has disconnected.
   */
  async withReservation<Result>(
    read: (reserve: (bytes: number) => Promise<boolean>) => Promise<Result>,
  ): Promise<Result> {
    let isReserved = false;
    try {
      return await read(async (bytes) => {
        if (bytes <= SMALL_READ_BYTES) return true;
        isReserved = await this.#beginRead(bytes);
        return isReserved;
      });
    } finally {
      if (isReserved) void this.#endRead();
    }
  }

  async #read(partition: Partition, options: ReadOptions, isBuffered: boolean): Promise<ReadResult> {
    let batchBytesMax = Math.max(SMALL_READ_BYTES, options.maxBytes);
    let result = await partition.read({ ...options, batchBytesMax });
    // Repeats if the log had to scan past one large batch to reach a larger one.
    while (result.refused === undefined && sizeOf(result) > batchBytesMax) {
      batchBytesMax = sizeOf(result);
      // A cached batch is returned whatever its size, but serializing it allocates just as much.
      result.release?.();
      result = noRecords(options);
      if (await this.#beginRead(batchBytesMax))
        result = await this.#readReserved(partition, { ...options, batchBytesMax }, isBuffered);
    }
    return result;
  }

  async #readReserved(partition: Partition, options: ReadOptions, isBuffered: boolean): Promise<ReadResult> {
    let endsOnRelease = false;
    this.#isAllocating = true;
    try {
      const result = await this.#memory.during(() => partition.read(options));
      if (result.refused !== undefined) return result;
      if (this.isClosed) {
        result.release?.();
        return noRecords(options);
      }
      endsOnRelease = !isBuffered;
      return releasable(result, endsOnRelease ? () => void this.#endRead() : undefined);
    } finally {
      this.#isAllocating = false;
      if (!endsOnRelease) void this.#endRead();
    }
  }

  /** Takes the turn and reserves memory. Returns false, with neither, if the client has disconnected. */
  async #beginRead(bytes: number): Promise<boolean> {
    this.#watchResponse();
    await this.#turn.acquire();
    // A pipelined response cannot be sent yet, and its reservation could block the response before it.
    if (this.#response.socket === null && !this.isClosed)
      await this.#wait((resume) => this.#response.once('socket', resume));
    if (!this.isClosed) await this.#wait((resume) => this.#enqueue(bytes, resume));
    if (!this.isClosed) return true;
    this.#turn.release();
    return false;
  }

  /** Also resolves when the response closes. */
  #wait(subscribe: (resume: () => void) => void): Promise<void> {
    return new Promise((resolve) => {
      this.#cancelWait = resolve;
      subscribe(resolve);
    });
  }

  #enqueue(recordBytes: number, onStart: () => void): void {
    const bytes = Math.min(COPIES * recordBytes, this.#reservedBytesMax);
    const start = (): void => {
      this.#readingBytes = bytes;
      this.#charge();
      onStart();
    };
    this.#reading = { bytes, hasRoom: () => this.#memory.hasRoom(), start };
    this.#queue.add(this.#owner, this.#reading);
  }

  async #endRead(): Promise<void> {
    // The caller writes its output first.
    await nextSlice('queries');
    let finished = this.#takeReading();
    const isUnsent = !this.isClosed && (this.#response.writableNeedDrain || this.#response.writableEnded);
    // Keeping only the larger reservation lets a tail go on dropping records for a slow client.
    if (finished !== undefined && isUnsent && finished.bytes > (this.#sending?.bytes ?? 0))
      [this.#sending, finished] = [finished, this.#sending];
    this.#release(finished);
    this.#turn.release();
  }

  #takeReading(): Reservation | undefined {
    const reading = this.#reading;
    this.#reading = undefined;
    this.#readingBytes = 0;
    return reading;
  }

  #watchResponse(): void {
    if (this.#isWatching) return;
    this.#isWatching = true;
    const endSending = (): void => {
      const sent = this.#sending;
      this.#sending = undefined;
      this.#release(sent);
    };
    this.#response.on('drain', endSending);
    this.#response.once('close', () => {
      if (!this.#isAllocating) this.#release(this.#takeReading());
      endSending();
      this.#cancelWait?.();
    });
  }

  #release(reservation: Reservation | undefined): void {
    if (reservation === undefined) return;
    this.#charge();
    this.#queue.remove(this.#owner, reservation);
  }

  #charge(): void {
    this.#memory.hold('reserved', this.#readingBytes + (this.#sending?.bytes ?? 0));
  }

  /** An eviction destroys the socket before the response closes. */
  get isClosed(): boolean {
    return this.#response.destroyed || this.#response.req.socket.destroyed;
  }
}

function sizeOf({ withheldBytes, start, end }: RecordRange): number {
  return withheldBytes ?? end - start;
}

function noRecords({ offset }: ReadOptions): RecordRange {
  return { ...NO_RECORDS, nextOffset: offset };
}

/** A copy that drops its bytes on release, because a suspended caller may refer to it until its next read ends. */
function releasable(range: RecordRange, onRelease: (() => void) | undefined): RecordRange {
  let held: RecordRange | undefined = range;
  const release = (): void => {
    if (held === undefined) return;
    held.release?.();
    held = undefined;
    copy.bytes = NO_RECORDS.bytes;
    onRelease?.();
  };
  const copy = { ...range, release };
  return copy;
}
