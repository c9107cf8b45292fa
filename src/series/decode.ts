// Adds the readings of encoded values (registered schemas and Sparkplug B) to a block, on the main thread.
import type { RecordCursor, ValueDecoder } from '../../protocols/port/index.ts';
import { readingNumber } from '../../protocols/records/reading-number.ts';
import { encodedRecordAt } from '../features/schemas/decoding/encoded-record.ts';
import { type Block, BUCKET_BYTES_MAX } from './block.ts';
import { BucketTable } from './buckets.ts';
import { FieldReader, type OnReading } from './fields.ts';
import { bucketStart, type Selection } from './query.ts';
import type { EncodedRecords } from './scan-job.ts';
import { plainValue } from './scanner.ts';

export interface DecodingOptions {
  readonly decoder: ValueDecoder;
  readonly cursor: RecordCursor;
  readonly partition: number;
  readonly selection: Selection;
  guidOf(schemaId: number): string;
  mayRead(topic: string): boolean;
  isStopped(): boolean;
  /** Returns undefined while the owner's share of the event loop lasts. */
  waitForTurn(): Promise<void> | undefined;
}

export interface DecodedBlock {
  readonly block: Block;
  /** False if a schema or a birth message was missing. It may appear later. */
  readonly isFinal: boolean;
  /** Set if some values could not be decoded now. */
  readonly outage: string | undefined;
}

/** The readings before `splitOffset` already fill a block. A few encoded bytes can hold hundreds of readings. */
export interface Overflow {
  readonly splitOffset: number;
}

/** Returns undefined if the query has stopped. */
export async function decodeRecords(
  block: Block,
  { bytes, topics }: EncodedRecords,
  options: DecodingOptions,
): Promise<DecodedBlock | Overflow | undefined> {
  const { decoder, cursor, partition, selection } = options;
  const reader = new FieldReader(selection.fields);
  const table = new BucketTable().addAll(block.buckets!);
  const bytesMax = table.byteLength + BUCKET_BYTES_MAX;
  const schemas = new Map<number, string>();
  let isFinal = true;
  let outage: string | undefined;
  cursor.reset({ bytes: Buffer.from(bytes.buffer), start: 0, end: bytes.length, nextOffset: block.end });
  while (cursor.nextBatch()) {
    while (!cursor.batchIsControl && cursor.nextRecord()) {
      const topic = topics.get(cursor.offset);
      if (topic === undefined || !options.mayRead(topic)) continue;
      if (table.byteLength > bytesMax) return { splitOffset: cursor.offset };
      const turn = options.waitForTurn();
      if (turn !== undefined) await turn;
      if (options.isStopped()) return undefined;
      const startMs = bucketStart(selection.grid, cursor.timestampMs);
      const onReading: OnReading = (field, reading) => {
        if (reading !== undefined || !selection.isNumbersOnly)
          table.addReading(topic, field, reading, startMs, cursor);
      };
      const record = encodedRecordAt(cursor, topic);
      const result = await (reader.paths === undefined
        ? decoder.toJson(record, partition, 'value')
        : decoder.select(record, partition, 'value', reader.paths));
      if (result === undefined) reader.read(plainValue(cursor), onReading);
      else if (result.refused === 'unavailable') outage = result.reason;
      else if (result.refused !== undefined) reader.read(undefined, onReading);
      else if (typeof result.output === 'string') {
        const value = JSON.parse(result.output);
        // The other members of a Sparkplug payload repeat or describe its values.
        reader.read(result.format === 'sparkplug-b' ? { values: value.values } : value, onReading);
      } else
        for (const [at, field] of result.output.entries())
          onReading(reader.fields[at]!, readingNumber(field));
      if (result?.refused === undefined && result?.schemaId !== undefined)
        schemas.set(result.schemaId, options.guidOf(result.schemaId));
      isFinal &&= result === undefined || (result.refused === undefined && result.warning === undefined);
    }
  }
  return {
    block: { ...block, buckets: table.pack(), bucketBytes: table.byteLength, schemas },
    isFinal,
    outage,
  };
}
