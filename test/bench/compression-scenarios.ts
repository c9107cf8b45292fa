// The compression suite. Each row compares compressed segments with uncompressed ones, or with gzip batches, in one run.
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { connectAsync } from 'mqtt';
import { seededRandom } from '../helpers/faulty-file-system.ts';
import { type HubProcess, startHubProcess } from '../helpers/hub-process.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import type { Bench, Probe, ProbeRun } from './probe.ts';
import type { Result } from './scenario.ts';

const PLAIN = 'uncompressed';
const GZIP = 'gzip batches';
const DEVICES = 100;
/** Fills a Kafka producer's default `batch.size` of 16 KiB. */
const BATCH_RECORDS = 140;
const BATCH_HEADER_BYTES = 61;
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
