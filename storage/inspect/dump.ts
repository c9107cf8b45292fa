// Decodes the frames of a segment file for `polylog log dump`. 64-bit integers are bigints, so they stay exact.

import { join } from 'node:path';
import { toStorageError } from '../errors.ts';
import { parseSegmentFileName } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import {
  BATCH_ATTRIBUTES_AT,
  BATCH_BASE_SEQUENCE_AT,
  BATCH_CHECKSUM_AT,
  BATCH_FIRST_TIMESTAMP_AT,
  BATCH_FRAME_BYTES,
  BATCH_LAST_OFFSET_DELTA_AT,
  BATCH_LEADER_EPOCH_AT,
  BATCH_MAX_TIMESTAMP_AT,
  BATCH_PRODUCER_EPOCH_AT,
  BATCH_PRODUCER_ID_AT,
  BATCH_RECORD_COUNT_AT,
  BATCH_VERSION_AT,
  batchBaseOffsetAt,
  batchLastOffsetAt,
  FRAME_METADATA_LEN_AT,
  FRAME_TOTAL_LEN_AT,
  readInt64,
} from '../format/frame.ts';
import { decompressedView } from '../zstd-files/either-form.ts';
import { type InspectedBatch, inspectBatches } from './batches.ts';
import { batchFrameProblem, type PairListener, RecordFrame } from './frames.ts';

export interface DumpedBatch {
  readonly kind: 'batch';
  /** Byte position in the file. */
  readonly position: number;
  readonly offset: bigint;
  readonly totalLength: number;
  readonly metadataLength: number;
  readonly formatVersion: number;
  readonly checksum: number;
  readonly attributes: number;
  readonly recordCount: number;
  /** Length of the batch including its records. */
  readonly byteLength: number;
  readonly lastOffsetDelta: number;
  readonly firstTimestampMs: bigint;
  readonly maxTimestampMs: bigint;
  readonly leaderEpoch: number;
  readonly producerId: bigint;
  readonly producerEpoch: number;
  readonly baseSequence: number;
}

/** The buffers are reused when the iteration advances. */
export interface DumpedRecord {
  readonly kind: 'record';
  readonly position: number;
  readonly offset: bigint;
  readonly totalLength: number;
  readonly metadataLength: number;
  readonly protocolDataLength: number;
  readonly dataLength: number;
  readonly flags: number;
  readonly timestampMs: bigint;
  readonly key: Buffer | null;
  readonly headers: readonly DumpedPair[];
  readonly sourceAttributes: readonly DumpedPair[];
  readonly value: Buffer | null;
}

export type DumpedPair = readonly [name: Buffer, value: Buffer | null];

/** A malformed frame or an unreadable byte range. */
interface DumpedInvalidRange {
  readonly kind: 'invalid';
  readonly position: number;
  readonly byteLength: number;
  readonly reason: string;
  readonly endsFile: boolean;
}

export type DumpedFrame = DumpedBatch | DumpedRecord | DumpedInvalidRange;

interface DumpRange {
  /** Inclusive. */
  readonly fromOffset: number;
  /** Exclusive. */
  readonly toOffset: number;
}

/** Lists a partition's segment files by base offset. @throws StorageError io */
export async function listSegmentFiles(
  fileSystem: FileSystem,
  directory: string,
): Promise<readonly { readonly path: string; readonly baseOffset: number }[]> {
  try {
    const files = (await fileSystem.readdir(directory)).flatMap((name) => {
      const parsed = parseSegmentFileName(name);
      return parsed === undefined ? [] : { path: join(directory, name), ...parsed };
    });
    return files.sort((a, b) => a.baseOffset - b.baseOffset || a.leaderEpoch - b.leaderEpoch);
  } catch (error) {
    throw toStorageError(error, `reading ${directory}`);
  }
}

/** @throws StorageError io */
export async function* dumpFrames(
  storedFiles: FileSystem,
  path: string,
  { fromOffset, toOffset }: DumpRange,
): AsyncGenerator<DumpedFrame, void, undefined> {
  const fileSystem = decompressedView(storedFiles);
  const record = new RecordFrame();
  try {
    const { size } = await fileSystem.stat(path);
    for await (const part of inspectBatches(fileSystem, path, size)) {
      if (part.kind === 'invalid') {
        const { position, byteLength, status, endsFile } = part;
        yield { kind: 'invalid', position, byteLength, endsFile, reason: INVALID_REASONS[status] };
        continue;
      }
      const { view, at } = part;
      if (batchLastOffsetAt(view, at) < fromOffset) continue;
      if (batchBaseOffsetAt(view, at) >= toOffset) return;
      const problem = batchFrameProblem(view, at);
      if (problem !== undefined) yield invalidRange(part, at, BATCH_FRAME_BYTES, problem);
      yield decodeBatch(part);
      yield* decodeRecords(part, record, fromOffset, toOffset);
    }
  } catch (error) {
    throw toStorageError(error, `reading ${path}`);
  }
}

export const INVALID_REASONS = {
  bad: 'invalid batch header or checksum',
  short: 'the file ends in the middle of a batch',
  preallocated: 'preallocated space of a hub that is running or was killed',
  newer: 'the batch has an unsupported newer format version',
} as const;

function* decodeRecords(
  batch: InspectedBatch,
  record: RecordFrame,
  fromOffset: number,
  toOffset: number,
): Generator<DumpedFrame, void, undefined> {
  const { view } = batch;
  const end = batch.at + batch.byteLength;
  for (let at = batch.at + BATCH_FRAME_BYTES; at < end; at += record.byteLength) {
    const problem = record.tryRead(view, at, end);
    if (problem !== undefined) {
      yield invalidRange(batch, at, record.byteLength === 0 ? end - at : record.byteLength, problem);
      if (record.byteLength === 0) return;
      continue;
    }
    const offset = readInt64(view, at);
    if (offset >= fromOffset && offset < toOffset) yield decodeRecord(batch, at, record);
  }
}

function decodeBatch({ view, at, position, byteLength }: InspectedBatch): DumpedBatch {
  return {
    kind: 'batch',
    position,
    offset: view.getBigUint64(at),
    totalLength: view.getUint32(at + FRAME_TOTAL_LEN_AT),
    metadataLength: view.getUint32(at + FRAME_METADATA_LEN_AT),
    formatVersion: view.getUint8(at + BATCH_VERSION_AT),
    checksum: view.getUint32(at + BATCH_CHECKSUM_AT),
    attributes: view.getUint16(at + BATCH_ATTRIBUTES_AT),
    recordCount: view.getUint32(at + BATCH_RECORD_COUNT_AT),
    byteLength,
    lastOffsetDelta: view.getUint32(at + BATCH_LAST_OFFSET_DELTA_AT),
    firstTimestampMs: view.getBigInt64(at + BATCH_FIRST_TIMESTAMP_AT),
    maxTimestampMs: view.getBigInt64(at + BATCH_MAX_TIMESTAMP_AT),
    leaderEpoch: view.getUint32(at + BATCH_LEADER_EPOCH_AT),
    producerId: view.getBigInt64(at + BATCH_PRODUCER_ID_AT),
    producerEpoch: view.getInt16(at + BATCH_PRODUCER_EPOCH_AT),
    baseSequence: view.getInt32(at + BATCH_BASE_SEQUENCE_AT),
  };
}

function decodeRecord(batch: InspectedBatch, at: number, record: RecordFrame): DumpedRecord {
  const { bytes, view } = batch;
  const slice = (start: number, end: number): Buffer => bytes.subarray(start, end);
  const sliceOrNull = (start: number, end: number): Buffer | null => (start < 0 ? null : slice(start, end));
  const pairsInto =
    (pairs: DumpedPair[]): PairListener =>
    (nameStart, nameEnd, valueStart, valueEnd) => {
      pairs.push([slice(nameStart, nameEnd), sliceOrNull(valueStart, valueEnd)]);
    };
  const headers: DumpedPair[] = [];
  record.headers(pairsInto(headers));
  const sourceAttributes: DumpedPair[] = [];
  record.attributes(pairsInto(sourceAttributes));
  return {
    kind: 'record',
    position: batch.position + at - batch.at,
    offset: view.getBigUint64(at),
    totalLength: record.totalLength,
    metadataLength: record.metadataLength,
    protocolDataLength: record.protocolDataLength,
    dataLength: record.dataLength,
    flags: record.flags,
    timestampMs: view.getBigInt64(record.timestampAt),
    key: sliceOrNull(record.keyStart, record.keyEnd),
    headers,
    sourceAttributes,
    value: sliceOrNull(record.valueStart, record.valueEnd),
  };
}

function invalidRange(
  batch: InspectedBatch,
  at: number,
  byteLength: number,
  reason: string,
): DumpedInvalidRange {
  return { kind: 'invalid', position: batch.position + at - batch.at, byteLength, reason, endsFile: false };
}
