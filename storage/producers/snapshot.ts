// Encodes producer-state.snapshot: a CRC-32C and one MessagePack value, with all numbers as int64
// (README.md). Without a usable snapshot, recovery rebuilds producer state from batch headers.
import { join } from 'node:path';
import { Packr, Unpackr } from 'msgpackr/pack';
import { crc32c } from '../base/crc32c.ts';
import { PRODUCER_SNAPSHOT_FILE } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { type Durability, readWholeFile, writeWholeFile } from '../files/metadata-file.ts';
import { viewOf } from '../format/frame.ts';
import { writeArrayPrefix } from '../format/message-pack.ts';
import { CACHED_BATCHES_MAX, SEQUENCE_MAX, type SequencedBatch } from './producer-state.ts';
import type { ProducerStates, SnapshotProducer } from './producer-states.ts';

const SNAPSHOT_VERSION = 2;
/** Version 1 lacks `coordinatorEpoch` and `controlOffset`. */
const SNAPSHOT_VERSION_MIN = 1;

export interface ProducerSnapshot {
  readonly leaderEpoch: number;
  /** The snapshot covers exactly the batches below this offset. */
  readonly logEndOffset: number;
  readonly producers: readonly SnapshotProducer[];
}

/** Must not be written until the batches that it covers are flushed. */
export interface EncodedSnapshot {
  readonly logEndOffset: number;
  /** Every transaction that began below this offset had ended when the snapshot was taken. */
  readonly stableOffset: number;
  readonly bytes: Buffer;
}

const CHECKSUM_BYTES = 4;
/**
 * Upper bound of the encoded size of one producer, or of the header. A producer has 10 items (values and array
 * prefixes) plus 5 per cached batch, and no item takes more than 9 bytes.
 */
const PRODUCER_BYTES_MAX = 9 * (10 + 5 * CACHED_BATCHES_MAX);
/** A sanity limit, far above any real snapshot. */
const SNAPSHOT_BYTES_MAX = 1024 * 1024 * 1024;

const packr = new Packr({ useRecords: false });
const unpackr = new Unpackr({ useRecords: false, int64AsType: 'number' });

/** Synchronous, so that no append intervenes. It blocks for about 40 ms per 10,000 producers. */
export function encodeProducerSnapshot(
  states: ProducerStates,
  leaderEpoch: number,
  logEndOffset: number,
): EncodedSnapshot {
  const bytes = Buffer.allocUnsafeSlow((1 + states.size) * PRODUCER_BYTES_MAX);
  const view = viewOf(bytes);
  let at = writeArrayPrefix(bytes, view, CHECKSUM_BYTES, 4);
  for (const value of [SNAPSHOT_VERSION, leaderEpoch, logEndOffset])
    at += packr.pack(int64(value)).copy(bytes, at);
  at = writeArrayPrefix(bytes, view, at, states.size);
  // Packing one producer at a time keeps the BigInts short-lived and msgpackr's shared buffer small.
  for (const state of states.all) {
    const packed = packr.pack([
      int64(state.producerId),
      int64(state.epoch),
      int64(state.usedAtMs),
      int64(state.lastSequence),
      int64(state.sequenceCount),
      int64(states.transactionStartOf(state.producerId)),
      int64(state.coordinatorEpoch),
      int64(state.controlOffset),
      state.batches.map((batch) =>
        [batch.baseSequence, batch.recordCount, batch.baseOffset, batch.maxTimestampMs].map(int64),
      ),
    ]);
    at += packed.copy(bytes, at);
  }
  view.setUint32(0, crc32c(bytes, view, CHECKSUM_BYTES, at));
  const stableOffset = Math.min(states.firstUnstableOffset, logEndOffset);
  return { logEndOffset, stableOffset, bytes: bytes.subarray(0, at) };
}

/** msgpackr encodes a BigInt as int64, but a number in its shortest form. */
function int64(value: number): bigint {
  if (Number.isSafeInteger(value)) return BigInt(value);
  return Number.isFinite(value) ? BigInt.asIntN(64, BigInt(Math.trunc(value))) : 0n;
}

export function writeProducerSnapshot(
  fileSystem: FileSystem,
  directory: string,
  snapshot: EncodedSnapshot,
  durability: Durability,
): Promise<void> {
  return writeWholeFile(fileSystem, join(directory, PRODUCER_SNAPSHOT_FILE), snapshot.bytes, durability);
}

/** Returns undefined if the file is missing, corrupt or has an unknown version. */
export async function readProducerSnapshot(
  fileSystem: FileSystem,
  directory: string,
): Promise<ProducerSnapshot | undefined> {
  const path = join(directory, PRODUCER_SNAPSHOT_FILE);
  const bytes = await readWholeFile(fileSystem, path, SNAPSHOT_BYTES_MAX);
  if (bytes === undefined || bytes.length < CHECKSUM_BYTES) return undefined;
  if (bytes.readUInt32BE() !== crc32c(bytes, undefined, CHECKSUM_BYTES, bytes.length)) return undefined;
  try {
    const [version, leaderEpoch, logEndOffset, producers] = expectArray(
      unpackr.unpack(bytes.subarray(CHECKSUM_BYTES)),
      4,
    );
    const hasMarkers = expectInteger(version, SNAPSHOT_VERSION_MIN, SNAPSHOT_VERSION) === SNAPSHOT_VERSION;
    return {
      leaderEpoch: expectInteger(leaderEpoch, 0, 2 ** 32 - 1),
      logEndOffset: expectInteger(logEndOffset, 0),
      producers: expectArray(producers, 0, bytes.length).map((producer) =>
        parseProducer(producer, hasMarkers),
      ),
    };
  } catch {
    // Invalid contents under a valid checksum are treated like any other corruption.
    return undefined;
  }
}

function parseProducer(value: unknown, hasMarkers: boolean): SnapshotProducer {
  const fields = expectArray(value, hasMarkers ? 9 : 7);
  return {
    producerId: expectInteger(fields[0], 0),
    epoch: expectInteger(fields[1], 0, 2 ** 15 - 1),
    usedAtMs: expectInteger(fields[2], Number.MIN_SAFE_INTEGER),
    lastSequence: expectInteger(fields[3], -1, SEQUENCE_MAX),
    sequenceCount: expectInteger(fields[4], 0),
    transactionStart: expectInteger(fields[5], -1),
    coordinatorEpoch: hasMarkers ? expectInteger(fields[6], -(2 ** 31), 2 ** 31 - 1) : -1,
    controlOffset: hasMarkers ? expectInteger(fields[7], -1) : -1,
    batches: expectArray(fields.at(-1), 0, CACHED_BATCHES_MAX).map(parseBatch),
  };
}

function parseBatch(value: unknown): SequencedBatch {
  const fields = expectArray(value, 4);
  return {
    baseSequence: expectInteger(fields[0], 0, SEQUENCE_MAX),
    recordCount: expectInteger(fields[1], 1, 2 ** 32),
    baseOffset: expectInteger(fields[2], 0),
    maxTimestampMs: expectInteger(fields[3], Number.MIN_SAFE_INTEGER),
  };
}

function expectArray(value: unknown, lengthMin: number, lengthMax = lengthMin): unknown[] {
  if (Array.isArray(value) && value.length >= lengthMin && value.length <= lengthMax) return value;
  throw new RangeError(`expected an array of ${lengthMin} to ${lengthMax} elements`);
}

function expectInteger(value: unknown, min: number, max = Number.MAX_SAFE_INTEGER): number {
  if (typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max) return value;
  throw new RangeError(`expected an integer from ${min} to ${max}`);
}
