// Lets the last packet of a feed's write go out with the next write. A TLS record of its own takes a system call, which
// would double the cost of a feed, but only the record before a pause needs that; see packet-slices.ts.
import type { Writable } from 'node:stream';
import { timers } from '../../storage/base/timers.ts';
import { TokenBucket } from './token-bucket.ts';

/** A thread delays nothing while it makes fewer separate writes than this, which take about 1% of a core. */
const SEPARATE_WRITES_PER_SECOND = 500;
/** A series of writes ends after this time without one, and its last packet is then sent. */
const PAUSE_MS = 3;
/** The writes of a series that are not delayed. */
export const PROMPT_WRITES_MIN = 8;
const PROMPT_WRITES_MAX = 4096;
/** The copy does not count in the output budget. */
const PACKET_BYTES_MAX = 4096;
/** The most that a client sends to acknowledge one packet, with its WebSocket frame. */
const ACKNOWLEDGEMENT_BYTES_MAX = 12;
/** A delayed packet takes a place in the client's window, which would slow a smaller one by over a sixteenth. */
export const DELAYED_WINDOW_MIN = 16;
const PUBLISH = 3;

/** Shared by the connections of a thread. */
export const SEPARATE_WRITES = new TokenBucket(SEPARATE_WRITES_PER_SECOND, performance.now());

/** Whether a separate write for this packet is worth avoiding. A reply is never delayed, because its client waits for it. */
export function isWorthDelaying(firstByte: number, bytes: number): boolean {
  return (
    firstByte >> 4 === PUBLISH && bytes <= PACKET_BYTES_MAX && SEPARATE_WRITES.take(performance.now()) > 0
  );
}

export class LastPacketDelay {
  readonly #stream: Writable & { readonly bytesRead?: number };
  #packet: Buffer | undefined;
  #timer: NodeJS.Timeout | undefined;
  #seriesWrites = 0;
  #promptWrites = PROMPT_WRITES_MIN;
  /** The stream's `bytesRead` stays within this while the client sends only acknowledgements during the series. */
  #bytesReadMax = 0;

  constructor(stream: Writable) {
    this.#stream = stream;
    stream._final = (done) => this.#final(done);
  }

  /**
   * Counts a write of the series, and returns whether it has kept a copy of the packet.
   * @param packetCount the packets that were written since the last call
   */
  offer(buffers: readonly Buffer[], offset: number, packetCount: number): boolean {
    this.#timer = this.#timer?.refresh() ?? timers.setTimeout(() => this.#onPause(), PAUSE_MS).unref();
    const { bytesRead = 0 } = this.#stream;
    if (this.#seriesWrites === 0) this.#bytesReadMax = bytesRead;
    else this.#bytesReadMax += packetCount * ACKNOWLEDGEMENT_BYTES_MAX;
    // A client that sends more is making requests, and may be waiting for this packet.
    if (++this.#seriesWrites <= this.#promptWrites || bytesRead > this.#bytesReadMax) return false;
    this.#packet = Buffer.concat([buffers[0]!.subarray(offset), ...buffers.slice(1)]);
    return true;
  }

  take(): Buffer | undefined {
    const packet = this.#packet;
    this.#packet = undefined;
    return packet;
  }

  #onPause(): void {
    const stream = this.#stream;
    // A client that waits for the delayed packet ends each series soon after its first delay, and so gets ever fewer.
    if (this.#seriesWrites > 2 * this.#promptWrites) this.#promptWrites = PROMPT_WRITES_MIN;
    else if (this.#packet !== undefined)
      this.#promptWrites = Math.min(2 * this.#promptWrites, PROMPT_WRITES_MAX);
    this.#seriesWrites = 0;
    this.#timer = undefined;
    // A write that is waiting takes the packet along, as does the end of the stream.
    if (this.#packet !== undefined && stream.writable && stream.writableLength === 0)
      stream.write(this.take());
  }

  #final(done: (error?: Error | null) => void): void {
    const stream = this.#stream;
    const { _writev, _final }: Required<Writable> = Object.getPrototypeOf(stream);
    const packet = this.take();
    if (packet === undefined) _final.call(stream, done);
    else
      _writev.call(stream, [{ chunk: packet, encoding: 'binary' }], (error) =>
        error ? done(error) : _final.call(stream, done),
      );
  }
}
