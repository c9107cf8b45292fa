// Builds Kafka record batches for the benchmarks.
import { crc32c } from '@node-rs/crc32';
import { BATCH_HEADER_BYTES } from '../../protocols/kafka/records/record-batch.ts';

/** One uncompressed v2 batch, as producers send it. */
export function batchOf(recordCount: number, keyBytes: number, valueBytes: number): Buffer {
  const key = keyBytes === 0 ? undefined : Buffer.alloc(keyBytes, 'k');
  const records = Array.from({ length: recordCount }, (_, index) =>
    recordFields(key, Buffer.alloc(valueBytes, index)),
  );
  return batchOfFields(records, 1_764_000_000_050);
}

/** The part of a record that does not depend on its place in a batch. */
export function recordFields(key: Buffer | undefined, value: Buffer): Buffer {
  const keyParts = key === undefined ? [zigzag(-1)] : [zigzag(key.length), key];
  return Buffer.concat([...keyParts, zigzag(value.length), value, zigzag(0)]);
}

/** A batch of {@link recordFields}, with timestamps in the 50 ms before `endMs`. */
export function batchOfFields(records: readonly Buffer[], endMs: number): Buffer {
  const recordCount = records.length;
  const parts: Buffer[] = [Buffer.alloc(BATCH_HEADER_BYTES)];
  for (const [index, fields] of records.entries()) {
    const head = [0, ...zigzagBytes(index % 50), ...zigzagBytes(index)];
    parts.push(Buffer.from([...zigzagBytes(head.length + fields.length), ...head]), fields);
  }
  const batch = Buffer.concat(parts);
  batch.writeInt32BE(batch.length - 12, 8);
  batch[16] = 2;
  batch.writeInt32BE(recordCount - 1, 23);
  batch.writeBigInt64BE(BigInt(endMs - 50), 27);
  batch.writeBigInt64BE(BigInt(endMs), 35);
  batch.writeBigInt64BE(-1n, 43);
  batch.writeInt16BE(-1, 51);
  batch.writeInt32BE(-1, 53);
  batch.writeInt32BE(recordCount, 57);
  batch.writeUInt32BE(crc32c(batch.subarray(21)), 17);
  return batch;
}

function zigzag(value: number): Buffer {
  return Buffer.from(zigzagBytes(value));
}

function zigzagBytes(value: number): number[] {
  const bytes: number[] = [];
  let rest = ((value << 1) ^ (value >> 31)) >>> 0;
  for (; rest > 0x7f; rest >>>= 7) bytes.push((rest & 0x7f) | 0x80);
  bytes.push(rest);
  return bytes;
}
