// Measures the overhead of producer state tracking by alternating appends with and without a producer ID. Only the
// synchronous part is timed, because the flush is identical.
// Run: npx tsx test/bench/storage-producers.ts [directory]
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DEFAULT_LOG_CONFIG, type PartitionLog } from '../../storage/index.ts';
import { openBenchStore } from './bench-store.ts';

const ROUNDS = 120;
const BYTES_PER_ROUND = 512 * 1024;
const directory = await mkdtemp(join(process.argv[2] ?? tmpdir(), 'polylog-bench-'));
const store = await openBenchStore(directory);
const source = Buffer.alloc(100 * 100, 'x');

/** Appends batches for a round. Returns nanoseconds per batch. */
async function round(
  partition: PartitionLog,
  records: number,
  producers: number,
  sequences: number[],
): Promise<number> {
  const batches = Math.min(10_000, Math.ceil(BYTES_PER_ROUND / (records * 160)));
  let flushed: Promise<unknown> = Promise.resolve();
  const startMs = performance.now();
  for (let batch = 0; batch < batches; batch++) {
    const producerId = producers === 0 ? -1 : batch % producers;
    const identity = {
      ...{ byteLengthHint: 100 + records * 160, producerId, producerEpoch: 0 },
      ...{ baseSequence: sequences[producerId] ?? 0, recordCount: records },
    };
    if (producers > 0) sequences[producerId] = identity.baseSequence + records;
    flushed = partition.append(identity, (writer) => {
      const delta = records > 4 ? writer.stage(source) : 0;
      const from = records > 4 ? writer.staged : source;
      for (let at = delta; at < delta + records * 100; at += 100) {
        writer.startRecord(1_764_000_000_000, from, -1, -1, 0);
        writer.endRecord(from, at, at + 100, null);
      }
    }).flushed;
  }
  const tookMs = performance.now() - startMs;
  await flushed;
  return (tookMs * 1e6) / batches;
}

/** Takes the fastest round, since machine noise only adds time. */
const fastest = (values: readonly number[]): number => Math.min(...values);

let logId = 0;
for (const records of [1, 16, 100]) {
  const kinds = [0, 1, 1000];
  const logs: PartitionLog[] = [];
  for (const _ of kinds) {
    const partition = logId++;
    const options = { topic: 'bench', topicId: 'bench', partition, logId: partition, leaderEpoch: 1 };
    logs.push(await store.openPartition({ ...options, config: DEFAULT_LOG_CONFIG }));
  }
  const timings = kinds.map((): number[] => []);
  const sequences = kinds.map((): number[] => []);
  for (let iteration = 0; iteration < ROUNDS; iteration++) {
    for (const [kind, producers] of kinds.entries()) {
      const logSequences = sequences[kind] ?? [];
      timings[kind]?.push(await round(logs[kind] as PartitionLog, records, producers, logSequences));
    }
  }
  const [plain = 0, single = 0, many = 0] = timings.map((samples) => fastest(samples.slice(10)));
  const percent = (value: number): string => `${(100 * (value / plain - 1)).toFixed(1)} %`;
  console.log(
    `${records} records: ${plain.toFixed(0)} ns per batch; one producer ${(single - plain).toFixed(0)} ns (${percent(single)}), 1,000 producers ${(many - plain).toFixed(0)} ns (${percent(many)})`,
  );
}
await store.close();
await rm(directory, { recursive: true, force: true });
