// The compression suite. Each row compares compressed segments with uncompressed ones, or with gzip batches, in one run.
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { connectAsync } from 'mqtt';
import type { LogStore, PartitionLog } from '../../storage/index.ts';
import { seededRandom } from '../helpers/faulty-file-system.ts';
import { type HubProcess, startHubProcess } from '../helpers/hub-process.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import { openBenchStore } from './bench-store.ts';
import { forMs, latencies } from './compaction-load.ts';
import { benchPartition, dropFromCache, logFilesIn } from './filled-store.ts';
import type { Bench, Probe, ProbeRun } from './probe.ts';
import { residentMiB } from './process-usage.ts';
import type { Result } from './scenario.ts';
import { percentile } from './statistics.ts';
import { randomReads } from './storage-loads.ts';

const MIB = 1024 * 1024;
const PLAIN = 'uncompressed';
const GZIP = 'gzip batches';
const SMALL_LOG = 'a tenth of the log';
const DEVICES = 100;
/** Fills a Kafka producer's default `batch.size` of 16 KiB. */
const BATCH_RECORDS = 140;
const BATCH_HEADER_BYTES = 61;
/** The stored size of a reading in such a batch. */
const RECORD_BYTES = 140;
const START_MS = 1_764_000_000_000;
export const TOML = `[storage]
check_interval = "200ms"
[topics]
partitions = 1
[topics.config]
"retention.ms" = -1
[[topic]]
name = "zstd"
[[topic]]
name = "plain"
config = { "compression.type" = "uncompressed" }
`;

export const compressionScenarios: readonly Probe[] = [
  {
    name: 'disk space of 100-byte JSON readings, one per MQTT batch',
    metric: 'bytesPerRecord',
    targets: [{ metric: 'bytesPerRecord', atMost: 40 }],
    isOnce: true,
    open: openMqttSize,
  },
  {
    name: 'disk space of the same readings in 16 KiB Kafka batches',
    metric: 'bytesPerRecord',
    targets: [{ against: GZIP, metric: 'bytesPerRecord', atMost: 1 }],
    isOnce: true,
    open: openKafkaSize,
  },
  {
    name: 'backlog fetch from compressed segments',
    metric: 'recordsPerSecond',
    targets: [{ against: PLAIN, metric: 'recordsPerSecond', atLeast: 0.7 }],
    open: openBacklog,
  },
  {
    name: 'cold random read from compressed segments',
    metric: 'p50Ms',
    targets: [
      { against: PLAIN, metric: 'p50Ms', atMost: 2 },
      { against: PLAIN, metric: 'p99Ms', atMost: 2 },
    ],
    open: openRandomReads,
  },
  {
    name: 'append latency during compression',
    metric: 'p99Ms',
    targets: [{ against: 'idle', metric: 'p99Ms', atMost: 1.5 }],
    isOnce: true,
    open: openAppendLatency,
  },
  {
    name: 'memory after compressing and fetching a large log',
    metric: 'brokerResidentMiB',
    targets: [{ against: SMALL_LOG, metric: 'brokerResidentMiB', atMost: 1.2 }],
    isOnce: true,
    open: openMemory,
  },
];

/** 100-byte readings of devices that report once a second, in turn. Every measurement is random within its range. */
export function* readings(): Generator<
  { readonly device: string; readonly timestampMs: number; readonly value: Buffer },
  never
> {
  const random = seededRandom(1);
  for (let index = 0; ; index++) {
    const device = `sensor-${String(index % DEVICES).padStart(4, '0')}`;
    const timestampMs = START_MS + index * (1000 / DEVICES) + Math.floor(random() * 10);
    const measurements = `"temperature":${(18 + random() * 8).toFixed(2)},"humidity":${(40 + random() * 20).toFixed(1)}`;
    const value = Buffer.from(
      `{"device":"${device}","ts":${timestampMs},${measurements},"status":"online"}`.padEnd(100),
    );
    yield { device, timestampMs, value };
  }
}

export function kafkaBatches(count: number): Buffer[] {
  const source = readings();
  return Array.from({ length: count }, () => {
    const batch = Array.from({ length: BATCH_RECORDS }, () => source.next().value);
    const records = batch.map(({ value }) => ({ key: null, value, headers: [] }));
    return recordBatch(records, { timestampsMs: batch.map(({ timestampMs }) => timestampMs) });
  });
}

/** Sends `count` batches, repeating them as needed. A repetition is too far back for a block to exploit. */
export async function produce(
  hub: HubProcess,
  topic: string,
  batches: readonly Buffer[],
  count: number,
): Promise<void> {
  const kafka = await RawKafka.connect(hub.kafkaPort);
  for (let sent = 0; sent < count;) {
    const window = Array.from({ length: Math.min(64, count - sent) }, () =>
      kafka.produce(topic, 0, batches[sent++ % batches.length]!),
    );
    if ((await Promise.all(window)).some(({ error }) => error !== 0))
      throw new Error(`${topic} refused a batch`);
  }
  kafka.close();
}

/** Restarts the hub, which closes its segments, and waits until those of `zstd` are compressed. */
export async function restartAndCompress(hub: HubProcess): Promise<HubProcess> {
  await hub.stop();
  const restarted = await startHubProcess(join(hub.dataDirectory, '..'), TOML);
  for (;;) {
    const response = await fetch(`${restarted.adminUrl}/api/v1/topics/zstd/partitions/0/segments?limit=1000`);
    const { items } = (await response.json()) as { items: TopicSize[] };
    if (items.every(({ bytes, uncompressedBytes }) => bytes < uncompressedBytes)) return restarted;
    await delay(200);
  }
}

interface TopicSize {
  readonly bytes: number;
  readonly uncompressedBytes: number;
  readonly records: number;
}

/** Stops the hub. */
async function measureSize(filled: HubProcess): Promise<Record<string, Result>> {
  const hub = await restartAndCompress(filled);
  const { bytes, uncompressedBytes, records } = (await (
    await fetch(`${hub.adminUrl}/api/v1/topics/zstd`)
  ).json()) as TopicSize;
  await hub.stop();
  return {
    [PLAIN]: { bytesPerRecord: uncompressedBytes / records },
    hub: { bytesPerRecord: bytes / records },
  };
}

export function measured(results: Record<string, Result>): ProbeRun {
  const runners = Object.entries(results).map(([name, result]) => [name, async () => result]);
  return { runners: Object.fromEntries(runners), close: async () => {} };
}

async function openMqttSize({ directory, scale }: Bench): Promise<ProbeRun> {
  // Waiting for each acknowledgement gives every reading its own batch. Relaxed flushing only shortens the run.
  const hub = await startHubProcess(
    directory,
    TOML.replace('[storage]', '[storage]\nflush_messages = 100000'),
  );
  const clients = new Map<string, Awaited<ReturnType<typeof connectAsync>>>();
  const source = readings();
  for (let count = Math.max(2_000, 20_000 * scale); count > 0; count--) {
    const { device, value } = source.next().value;
    const client =
      clients.get(device) ?? (await connectAsync(`mqtt://127.0.0.1:${hub.mqttPort}`, { clientId: device }));
    clients.set(device, client);
    await client.publishAsync(`zstd/hall-1/${device}/climate`, value, { qos: 1 });
  }
  await Promise.all([...clients.values()].map((client) => client.endAsync()));
  return measured(await measureSize(hub));
}

/** Kafka stores a producer's batches as they arrive, so their size is its log's size. */
async function openKafkaSize({ directory }: Bench): Promise<ProbeRun> {
  const batches = kafkaBatches(200);
  const gzipBytes = batches.reduce(
    (sum, batch) => sum + BATCH_HEADER_BYTES + gzipSync(batch.subarray(BATCH_HEADER_BYTES)).length,
    0,
  );
  const hub = await startHubProcess(directory, TOML);
  await produce(hub, 'zstd', batches, batches.length);
  return measured({
    [GZIP]: { bytesPerRecord: gzipBytes / batches.length / BATCH_RECORDS },
    ...(await measureSize(hub)),
  });
}

export const batchCountOf = (bytes: number): number => Math.ceil(bytes / RECORD_BYTES / BATCH_RECORDS);

function fetchAll(
  { generators }: Bench,
  { kafkaPort, pid }: HubProcess,
  topic: string,
  batchCount: number,
): Promise<Result> {
  const broker = { name: 'hub', kafkaPort, pid, stop: async () => {} };
  const args = ['--mode', 'fetch', '--size', '100', '--batch', `${BATCH_RECORDS}`];
  return generators.run(
    { generator: 'kafka-load', args },
    { broker, topic, records: batchCount * BATCH_RECORDS },
  );
}

/** The log is larger than the cache of encoded ranges, and both forms are in the page cache. */
async function openBacklog(bench: Bench): Promise<ProbeRun> {
  const count = batchCountOf(256 * MIB * bench.scale);
  const batches = kafkaBatches(200);
  const filled = await startHubProcess(bench.directory, TOML);
  for (const topic of ['plain', 'zstd']) await produce(filled, topic, batches, count);
  const hub = await restartAndCompress(filled);
  return {
    runners: {
      [PLAIN]: () => fetchAll(bench, hub, 'plain', count),
      hub: () => fetchAll(bench, hub, 'zstd', count),
    },
    close: async () => void (await hub.stop()),
  };
}

async function openMemory(bench: Bench): Promise<ProbeRun> {
  const tenth = batchCountOf((bench.gib * 1024 * MIB * bench.scale) / 10);
  const batches = kafkaBatches(200);
  const results: Record<string, Result> = {};
  for (const [name, count] of [
    [SMALL_LOG, tenth],
    ['hub', 10 * tenth],
  ] as const) {
    const filled = await startHubProcess(
      join(bench.directory, String(count)),
      TOML.replace('[storage]', '[storage]\ncompression = "none"'),
    );
    await produce(filled, 'zstd', batches, count);
    const hub = await restartAndCompress(filled);
    // The same amount is fetched from both logs, so that caches and heaps are equally warm.
    for (let fetched = 0; fetched < 10 * tenth; fetched += count) await fetchAll(bench, hub, 'zstd', count);
    results[name] = { brokerResidentMiB: residentMiB(hub.pid) };
    await hub.stop();
  }
  return measured(results);
}

/** Fills a log with batches of 16 readings, and closes its last segment. */
async function filledLog(
  store: LogStore,
  partition: number,
  compresses: boolean,
  bytes: number,
): Promise<PartitionLog> {
  const options = benchPartition(partition);
  const log = await store.openPartition({ ...options, config: { ...options.config, compresses } });
  log.onCommitted = (offset) => log.setHighWatermark(offset);
  const source = readings();
  const sample = Array.from({ length: 16_000 }, () => source.next().value);
  while (log.byteSize < bytes) {
    for (let at = 0; at < sample.length; at += 16) {
      log.append({}, (writer) => {
        for (const { timestampMs, value } of sample.slice(at, at + 16)) {
          writer.startRecord(timestampMs, value, -1, -1, 0);
          writer.endRecord(value, 0, value.length, null);
        }
      });
    }
    await log.flush();
  }
  await log.sealActiveSegment();
  return log;
}

async function openRandomReads({ directory, scale }: Bench): Promise<ProbeRun> {
  const store = await openBenchStore(directory, {
    compression: 'zstd',
    checkIntervalMs: 0,
    tailCacheBytes: 0,
  });
  const logs = [
    await filledLog(store, 0, false, 512 * MIB * scale),
    await filledLog(store, 1, true, 512 * MIB * scale),
  ];
  await store.maintain();
  const reader = (partition: number) => async (): Promise<Result> => {
    if (!dropFromCache(logFilesIn(directory, partition)))
      throw new Error('the page cache cannot be dropped here');
    // Few reads, so that they rarely find a page that an earlier one has loaded.
    const times = await randomReads(logs[partition]!, 300);
    return { p50Ms: percentile(times, 0.5), p99Ms: percentile(times, 0.99) };
  };
  return { runners: { [PLAIN]: reader(0), hub: reader(1) }, close: () => store.close() };
}

async function openAppendLatency({ directory, scale }: Bench): Promise<ProbeRun> {
  const store = await openBenchStore(directory, { compression: 'zstd', checkIntervalMs: 0 });
  await filledLog(store, 0, true, 512 * MIB * scale);
  const live = await filledLog(store, 1, false, 0);
  const idle = () => latencies(live, 8, forMs(4_000 * Math.min(1, Math.max(0.1, scale))));
  await idle();
  const before = await idle();
  let isCompressing = true;
  void store.maintain().then(() => {
    isCompressing = false;
  });
  const during = await latencies(live, 8, () => isCompressing);
  const after = await idle();
  await store.close();
  const p99 = (times: readonly number[]) => percentile(times, 0.99);
  return measured({
    idle: { p99Ms: (p99(before) + p99(after)) / 2 },
    hub: { p50Ms: percentile(during, 0.5), p99Ms: p99(during) },
  });
}
