// Encodes and compresses the v2 record batch of an idempotent producer. See ../records/record-batch.ts for the layout.
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import { crc32c } from '../../../storage/base/crc32c.ts';
import { runLongJob } from '../../../storage/base/thread-pool.ts';
import { encodeZstd } from '../../../storage/base/zstd.ts';
import { headerByteLength } from '../records/batch-encoder.ts';
import { COMPRESSION } from '../records/compression.ts';
import {
  ATTRIBUTES_AT,
  BASE_SEQUENCE_AT,
  BASE_TIMESTAMP_AT,
  BATCH_HEADER_BYTES,
  BATCH_LENGTH_AT,
  CRC_AT,
  LAST_OFFSET_DELTA_AT,
  LEADER_EPOCH_AT,
  MAGIC,
  MAGIC_AT,
  MAX_TIMESTAMP_AT,
  PRODUCER_EPOCH_AT,
  PRODUCER_ID_AT,
  RECORD_COUNT_AT,
} from '../records/record-batch.ts';
import { varintByteLength, varlongByteLength, writeVarint, writeVarlong } from '../wire/varint.ts';

export type Compression = keyof typeof COMPRESSION;

export interface ProducerRecord {
  readonly timestampMs: number;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers: readonly { readonly name: Buffer; readonly value: Buffer | null }[];
}

export interface BatchSequence {
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly baseSequence: number;
}

const ZSTD_LEVEL = 3;

/** Each runs on the thread pool. */
const COMPRESSORS: Readonly<Record<Compression, (section: Buffer) => Promise<Buffer>>> = {
  none: async (section) => section,
  gzip: (section) => runLongJob(() => promisify(gzip)(section)),
  snappy: (section) => runLongJob(async () => (await import('snappy')).compress(section)),
  lz4: (section) => runLongJob(async () => (await import('lz4-napi')).compressFrame(section)),
  zstd: (section) => encodeZstd(section, ZSTD_LEVEL),
};

/** @param records at least one */
export async function encodeProducerBatch(
  records: readonly ProducerRecord[],
  { producerId, producerEpoch, baseSequence }: BatchSequence,
  compression: Compression,
): Promise<Buffer> {
  const section = await COMPRESSORS[compression](encodeRecords(records));
  const maxTimestampMs = records.reduce((max, { timestampMs }) => Math.max(max, timestampMs), -1);
  const batch = Buffer.concat([Buffer.alloc(BATCH_HEADER_BYTES), section]);
  batch.writeInt32BE(batch.length - LEADER_EPOCH_AT, BATCH_LENGTH_AT);
  batch.writeInt32BE(-1, LEADER_EPOCH_AT);
  batch.writeInt8(MAGIC, MAGIC_AT);
  batch.writeInt16BE(COMPRESSION[compression], ATTRIBUTES_AT);
  batch.writeInt32BE(records.length - 1, LAST_OFFSET_DELTA_AT);
  batch.writeBigInt64BE(BigInt(records[0]!.timestampMs), BASE_TIMESTAMP_AT);
  batch.writeBigInt64BE(BigInt(maxTimestampMs), MAX_TIMESTAMP_AT);
  batch.writeBigInt64BE(BigInt(producerId), PRODUCER_ID_AT);
  batch.writeInt16BE(producerEpoch, PRODUCER_EPOCH_AT);
  batch.writeInt32BE(baseSequence, BASE_SEQUENCE_AT);
  batch.writeInt32BE(records.length, RECORD_COUNT_AT);
  batch.writeUInt32BE(crc32c(batch, undefined, ATTRIBUTES_AT, batch.length) >>> 0, CRC_AT);
  return batch;
}

function encodeRecords(records: readonly ProducerRecord[]): Buffer {
  const baseTimestampMs = records[0]!.timestampMs;
  const lengths = records.map(
    (record, index) =>
      1 +
      varlongByteLength(record.timestampMs - baseTimestampMs) +
      varintByteLength(index) +
      dataByteLength(record),
  );
  const section = Buffer.allocUnsafe(
    lengths.reduce((sum, length) => sum + varintByteLength(length) + length, 0),
  );
  let position = 0;
  for (let index = 0; index < records.length; index++) {
    const { timestampMs, key, value, headers } = records[index]!;
    position = writeVarint(section, position, lengths[index]!);
    section[position++] = 0; // record attributes: none are defined
    position = writeVarlong(section, position, timestampMs - baseTimestampMs);
    position = writeVarint(section, position, index);
    position = writeBytes(section, position, key);
    position = writeBytes(section, position, value);
    position = writeVarint(section, position, headers.length);
    for (const header of headers)
      position = writeBytes(section, writeBytes(section, position, header.name), header.value);
  }
  return section;
}

/** The encoded size of a record's key, value and headers. */
export function dataByteLength({ key, value, headers }: ProducerRecord): number {
  let byteLength = bytesByteLength(key) + bytesByteLength(value) + varintByteLength(headers.length);
  for (const header of headers)
    byteLength += headerByteLength(header.name.length, header.value?.length ?? -1);
  return byteLength;
}

function bytesByteLength(bytes: Buffer | null): number {
  return bytes === null ? 1 : varintByteLength(bytes.length) + bytes.length;
}

function writeBytes(section: Buffer, position: number, bytes: Buffer | null): number {
  if (bytes === null) return writeVarint(section, position, -1);
  const start = writeVarint(section, position, bytes.length);
  section.set(bytes, start);
  return start + bytes.length;
}
