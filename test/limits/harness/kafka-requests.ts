// Kafka requests beyond those of `RawKafka`, in versions without tagged fields.
import { gzipSync } from 'node:zlib';
import { crc32c } from '@node-rs/crc32';
import type { Message } from '../../../protocols/kafka/wire/message.ts';
import { WireReader } from '../../../protocols/kafka/wire/reader.ts';
import type { Fields, StructInput, StructValue } from '../../../protocols/kafka/wire/schema.ts';
import { WireWriter } from '../../../protocols/kafka/wire/writer.ts';
import { type RawKafka, recordBatch } from '../../helpers/raw-kafka.ts';

const BATCH_HEADER_BYTES = 61;
const GZIP = 1;

export async function call<Req extends Fields, Res extends Fields>(
  client: RawKafka,
  api: { readonly key: number; readonly request: Message<Req>; readonly response: Message<Res> },
  version: number,
  request: StructInput<Req>,
): Promise<StructValue<Res>> {
  const writer = new WireWriter();
  api.request.write(writer, version, request);
  return api.response.read(new WireReader(await client.request(api.key, version, writer.take())), version);
}

/** A batch of one record whose value is `valueBytes` zeros. */
export function plainBatch(valueBytes: number): Buffer {
  return recordBatch([{ key: null, value: Buffer.alloc(valueBytes), headers: [] }], {
    timestampsMs: [Date.now()],
  });
}

/** {@link plainBatch}, compressed to a thousandth of its size. */
export function gzipBatch(valueBytes: number): Buffer {
  const plain = plainBatch(valueBytes);
  const batch = Buffer.concat([
    plain.subarray(0, BATCH_HEADER_BYTES),
    gzipSync(plain.subarray(BATCH_HEADER_BYTES)),
  ]);
  batch.writeInt32BE(batch.length - 12, 8);
  batch.writeInt16BE(GZIP, 21);
  batch.writeUInt32BE(crc32c(batch.subarray(21)), 17);
  return batch;
}
