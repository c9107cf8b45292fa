// Creates a sink's writer without the engine, from the keys of one `[[sink]]`.
import { stringify } from 'smol-toml';
import { readConfig } from '../../src/config/load.ts';
import { createWriter } from '../../src/features/sinks/create-writer.ts';
import type {
  PartitionWriter,
  SinkRecord,
  SinkWriter,
  SourcePartition,
} from '../../src/features/sinks/writer.ts';
import { SYSTEM_CLOCK } from '../../src/hub/clock.ts';
import { recordingLogger } from './hub.ts';

export const SOURCE: SourcePartition = { topic: 'plant', topicId: 'plant-id', partition: 0 };
export const SOURCE_CLUSTER_ID = 'edge';
export const TIME_MS = Date.UTC(2026, 0, 2, 3, 4, 5, 678);

export const neverAborted = (): AbortSignal => new AbortController().signal;

export function readSink(keys: object, sections: object = {}) {
  const text = stringify({ ...sections, sink: [{ name: 'out', topics: [SOURCE.topic], ...keys }] });
  return readConfig(text, { file: 'test.toml', environment: {}, settings: [], workingDirectory: '/' });
}

/** Closes the writer after `use`. */
export async function withWriter<Result>(
  keys: object,
  use: (writer: SinkWriter) => Promise<Result>,
): Promise<Result> {
  const { config, issues } = readSink(keys);
  if (config === undefined) throw new Error(JSON.stringify(issues));
  const writer = await createWriter({
    sink: config.broker.sinks![0]!,
    clusterId: SOURCE_CLUSTER_ID,
    clock: SYSTEM_CLOCK,
    log: recordingLogger([]),
  });
  try {
    return await use(writer);
  } finally {
    await writer.close();
  }
}

export function sinkRecord(
  offset: number,
  value: string | Buffer | null,
  fields: Partial<SinkRecord> = {},
): SinkRecord {
  return {
    offset,
    timestampMs: TIME_MS,
    key: null,
    value: value === null ? null : Buffer.from(value),
    headers: [],
    attributes: [],
    mqttTopic: undefined,
    ...fields,
  };
}

export function write(writer: PartitionWriter, records: readonly SinkRecord[], signal = neverAborted()) {
  return writer.write({ records, nextOffset: records.at(-1)!.offset + 1 }, signal);
}

/** Opens the partition and writes one batch. */
export function writeOnce(keys: object, records: readonly SinkRecord[], source = SOURCE) {
  return withWriter(keys, async (writer) => write(await writer.open(source, neverAborted()), records));
}

export function testTarget(keys: object): Promise<string> {
  return withWriter(keys, (writer) => writer.test(neverAborted()));
}
