// Adds the readings of encoded values (registered schemas and Sparkplug B) to a block, on the main thread.
import type { ValueDecoder } from '../../protocols/port/index.ts';
import { encodedValue } from '../features/schemas/decoding/encoded-record.ts';
import { readSchemaId } from '../features/schemas/formats/wire.ts';
import { type Block, BUCKET_BYTES_MAX } from './block.ts';
import { BucketTable } from './buckets.ts';
import { MessageReader, plainValue, type ReadingOptions } from './message-reader.ts';
import type { DeferredValue } from './scan-job.ts';

/** Matches the decoder's reasons for a value beyond one of its limits. An integer with too many bits is malformed. */
const BEYOND_LIMIT = /\b(exceeds|more than) \d+ (?!bits)/;
/** Arbitrary bytes can look like IDs, so a block remembers only this many missing schemas. */
const MISSING_SCHEMAS_MAX = 100;

export interface DecodingOptions extends ReadingOptions {
  readonly decoder: ValueDecoder;
  readonly partition: number;
  /** Empty if the registry has no such schema. */
  guidOf(schemaId: number): string;
  isNeeded(topic: string): boolean;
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
  values: readonly DeferredValue[],
  options: DecodingOptions,
): Promise<DecodedBlock | Overflow | undefined> {
  const { decoder, partition } = options;
  const reader = new MessageReader(options);
  const table = new BucketTable().addAll(block.buckets!);
  const bytesMax = table.byteLength + BUCKET_BYTES_MAX;
  const schemas = new Map<number, string | undefined>();
  let isFinal = true;
  let outage: string | undefined;
  for (const value of values) {
    if (!options.isNeeded(value.topic)) continue;
    if (table.byteLength > bytesMax) return { splitOffset: value.offset };
    const turn = options.waitForTurn();
    if (turn !== undefined) await turn;
    if (options.isStopped()) return undefined;
    const record = encodedValue(value);
    const paths = reader.open(table, value.topic, value).sufficientPaths;
    const result = await (paths === undefined
      ? decoder.toJson(record, partition, 'value')
      : decoder.select(record, partition, 'value', paths));
    if (result === undefined) reader.read(plainValue(record.value!));
    else if (result.refused === undefined) {
      const { output, format, schemaId } = result;
      if (typeof output !== 'string') reader.readSelected(output);
      else if (format === 'sparkplug-b') reader.readSparkplug(JSON.parse(output));
      else reader.read(JSON.parse(output));
      if (schemaId !== undefined) schemas.set(schemaId, options.guidOf(schemaId));
    } else if (result.refused === 'unavailable') outage = result.reason;
    else if (BEYOND_LIMIT.test(result.reason)) reader.skip();
    else {
      reader.read(undefined);
      const id = readSchemaId(value.header ?? value.value)?.id;
      if (id !== undefined && options.guidOf(id) === '' && schemas.size < MISSING_SCHEMAS_MAX)
        schemas.set(id, undefined);
    }
    isFinal &&= result === undefined || (result.refused === undefined && result.warning === undefined);
  }
  return {
    block: { ...block, buckets: table.pack(), bucketBytes: table.byteLength, schemas },
    isFinal,
    outage,
  };
}
