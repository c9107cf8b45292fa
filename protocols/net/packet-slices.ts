// Slices the output of an MQTT connection. Small slices bound the copies that TLS, WebSocket and I/O threads make, and show
// the progress of a slow reader. They end between packets, because firmware such as lwIP parses each TLS record alone.
//
// The last TLS record before a pause holds only one packet. Paho in an event loop reads one packet whenever its socket is
// readable, and OpenSSL takes a whole record from the socket, so further packets in that record would wait for more traffic.
import { Socket } from 'node:net';
import type { Writable } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import { DELAYED_WINDOW_MIN, isWorthDelaying, LastPacketDelay } from './last-packet-delay.ts';
import { type Slicer, slicerOf, sliceWrites, writtenPartOf } from './sliced-writes.ts';
import type { ClientStream } from './socket-source.ts';
import { TlsSlicer } from './tls-writes.ts';
import { TokenBucket } from './token-bucket.ts';

const KIB = 1024;
/** With TLS, each connection keeps a slice as native memory until it closes. */
const DEVICE_SLICE_BYTES = 8 * KIB;
const PLAIN_SLICE_BYTES = 64 * KIB;
/** A connection that has written this much in full slices gets larger ones, if a place is free. An image is smaller. */
const PROMOTION_BYTES = 2048 * KIB;
/** Shared by the connections of a thread. */
const LARGE_SLICES = [
  { bytes: 256 * KIB, freePlaces: 32 },
  { bytes: 32 * KIB, freePlaces: 512 },
];
/** A packet that exceeds a record is not cut within this many bytes, which hold its topic. */
const HEAD_BYTES = 256;

/**
 * OpenSSL fills every record of a write but the last, so each record that ends early takes a write of its own. That costs
 * five times as much CPU time as the encryption. A TLS 1.3 connection gets full records once it exceeds this burst and rate.
 */
export const EARLY_ENDS_MAX = 256;
export const EARLY_ENDS_PER_SECOND = 20;

const PLAIN_SLICER: Slicer = {
  waitsForMemory: true,
  nextSlice: (_buffers, _offset, bytes) => Math.min(bytes, PLAIN_SLICE_BYTES),
};

/** Call before the first write of MQTT packets to an accepted socket or WebSocket. */
export function slicePackets(stream: ClientStream): void {
  const tls = slicerOf(stream);
  if (tls instanceof TlsSlicer)
    sliceWrites(stream, new PacketSlicer(stream, DEVICE_SLICE_BYTES, tls.recordBytes));
  else if (stream instanceof Socket) sliceWrites(stream, PLAIN_SLICER);
  else if (stream.slicePacketsInThread !== undefined) {
    stream.slicePacketsInThread();
    sliceWrites(stream, new PacketSlicer(stream, PLAIN_SLICE_BYTES));
  } else sliceWrites(stream, new PacketSlicer(stream, DEVICE_SLICE_BYTES, 0, stream.isEncrypted));
}

/** @param window the most unacknowledged messages that the client may have. A small one ends all delays for good. */
export function noteWindow(stream: ClientStream, window: number): void {
  if (window >= DELAYED_WINDOW_MIN) return;
  const slicer = slicerOf(stream);
  if (slicer instanceof PacketSlicer) slicer.mayDelay = false;
  stream.noteWindowInThread?.(window);
}

export class PacketSlicer implements Slicer {
  readonly waitsForMemory = true;
  mayDelay = true;
  readonly #stream: Writable;
  /** 0 unless the stream is a TLS socket. */
  readonly #recordBytes: number;
  readonly #isEncrypted: boolean;
  #sliceBytes: number;
  /** The rest of the packet that the previous slice has cut. */
  #restBytes = 0;
  /** Where the last packet of the current slice starts; 0 if it began in an earlier slice. */
  #lastPacketStart = 0;
  /** The rest of the write is one packet, which has been separated from the others. */
  #isAtLastPacket = false;
  #delay: LastPacketDelay | undefined;
  /** Since the last offer to `#delay`. */
  #packetCount = 0;
  #bytesUntilPromotion = PROMOTION_BYTES;
  #earlyEnds: TokenBucket | undefined;
  /** Records are filled regardless of packets. */
  #isBulk = false;

  constructor(stream: Writable, sliceBytes: number, recordBytes = 0, isEncrypted = recordBytes > 0) {
    this.#stream = stream;
    this.#isEncrypted = isEncrypted;
    this.#recordBytes = recordBytes;
    this.#sliceBytes = this.#inWholeRecords(sliceBytes);
  }

  #inWholeRecords(bytes: number): number {
    const recordBytes = this.#recordBytes || bytes;
    return Math.max(1, Math.floor(bytes / recordBytes)) * recordBytes;
  }

  nextSlice(buffers: readonly Buffer[], offset: number, bytes: number): number {
    if (this.#isAtLastPacket) return this.#sliceLastPacket(buffers, offset, bytes);
    const bytesMax = Math.min(bytes, this.#sliceBytes);
    const length = this.#uncutBytes(buffers, offset, bytesMax);
    if (length < bytesMax && this.#recordBytes > 0) this.#countEarlyEnd();
    this.#isAtLastPacket = length === bytes && this.#sharesLastRecord(bytes);
    if (this.#isAtLastPacket) return this.#lastPacketStart;
    if (length < bytes && this.#bytesUntilPromotion > 0) {
      this.#bytesUntilPromotion -= length;
      if (this.#bytesUntilPromotion <= 0) this.#promote();
    }
    return length;
  }

  takeKept(): Buffer | undefined {
    return this.#delay?.take();
  }

  #sliceLastPacket(buffers: readonly Buffer[], offset: number, bytes: number): number {
    this.#isAtLastPacket = false;
    if (!this.mayDelay || !isWorthDelaying(buffers[0]![offset]!, bytes)) return bytes;
    this.#delay ??= new LastPacketDelay(this.#stream);
    const isKept = this.#delay.offer(buffers, offset, this.#packetCount);
    this.#packetCount = 0;
    return isKept ? 0 : bytes;
  }

  /** Returns `bytesMax`, or the start of the first packet that would be cut in the wrong place. */
  #uncutBytes(buffers: readonly Buffer[], offset: number, bytesMax: number): number {
    const recordBytes = this.#recordBytes || this.#sliceBytes;
    let index = 0;
    // Negating 0 gives −0, after which V8 would box the positions in every slicer.
    let bufferStart = 0 - offset;
    let start = this.#restBytes;
    let lastStart = 0;
    while (start < bytesMax) {
      while (start - bufferStart >= buffers[index]!.length) bufferStart += buffers[index++]!.length;
      const length = packetLengthAt(buffers[index]!, start - bufferStart);
      if (!this.#isBulk && isWronglyCut(length, recordBytes - (start % recordBytes), recordBytes)) {
        this.#restBytes = 0;
        return start;
      }
      this.#packetCount++;
      lastStart = start;
      start += length;
    }
    this.#lastPacketStart = lastStart;
    this.#restBytes = start - bytesMax;
    return bytesMax;
  }

  /** Whether no output follows this slice, and its last record would hold more than one packet. */
  #sharesLastRecord(bytes: number): boolean {
    if (!this.#isEncrypted || this.#restBytes > 0) return false;
    // The records of a WebSocket are not known here, but each slice starts a new one.
    const recordStart = this.#recordBytes && bytes - 1 - ((bytes - 1) % this.#recordBytes);
    const stream = this.#stream;
    return this.#lastPacketStart > recordStart && stream.writableLength - writtenPartOf(stream) <= bytes;
  }

  /** Only the connection's own traffic counts. Most small firmware has TLS 1.2, which is exempt. */
  #countEarlyEnd(): void {
    const nowMs = performance.now();
    const burstMs = (1000 * EARLY_ENDS_MAX) / EARLY_ENDS_PER_SECOND;
    this.#earlyEnds ??= new TokenBucket(EARLY_ENDS_PER_SECOND, nowMs, burstMs);
    if (this.#earlyEnds.take(nowMs) === 0) return;
    this.#isBulk = (this.#stream as TLSSocket).getProtocol() === 'TLSv1.3';
    // Small slices would still take several system calls for each write of a feed.
    if (this.#isBulk) this.#bytesUntilPromotion = Math.min(this.#bytesUntilPromotion, 1);
  }

  #promote(): void {
    const size = LARGE_SLICES.find(({ bytes, freePlaces }) => freePlaces > 0 && bytes > this.#sliceBytes);
    if (size === undefined || this.#stream.destroyed) {
      this.#bytesUntilPromotion = PROMOTION_BYTES;
      return;
    }
    size.freePlaces--;
    this.#stream.once('close', () => size.freePlaces++);
    this.#sliceBytes = this.#inWholeRecords(size.bytes);
  }
}

function isWronglyCut(packetBytes: number, roomBytes: number, recordBytes: number): boolean {
  return packetBytes > roomBytes && (packetBytes <= recordBytes || roomBytes < HEAD_BYTES);
}

/** An output never divides a fixed header among buffers. */
function packetLengthAt(bytes: Buffer, start: number): number {
  let at = start + 1;
  let remainingLength = 0;
  for (let shift = 0; shift <= 21; shift += 7) {
    const byte = bytes[at++]!;
    remainingLength |= (byte & 0x7f) << shift;
    if (byte < 0x80) break;
  }
  return at - start + remainingLength;
}
