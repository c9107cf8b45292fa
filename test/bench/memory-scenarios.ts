// The memory suite: resident memory when idle, under load and over time. The MQTT suite measures idle connections.
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import type { Child } from '../helpers/child.ts';
import { startHubProcess } from '../helpers/hub-process.ts';
import type { Broker, Peer } from './peers.ts';
import type { Bench, Probe, ProbeRun, Runner } from './probe.ts';
import { peakResidentMiB, processCpuSeconds, residentMiB } from './process-usage.ts';
import { measureIdlePartitions } from './reopen.ts';
import type { Generator, Load, Result, SeriesPoint } from './scenario.ts';
import { median } from './statistics.ts';

/** Converts the targets from MB to MiB. */
const MEGABYTE = 1e6 / 1024 ** 2;
/** Allowance for normal garbage collection fluctuation. */
const GROWTH_MIB_MAX = 32;
const WATCHED_SECONDS = 8;
const SAMPLE_MS = 5_000;
const noop = async (): Promise<void> => undefined;

export const memoryScenarios: readonly Probe[] = [
  {
    name: 'idle, empty',
    metric: 'brokerResidentMiB',
    targets: [
      { metric: 'brokerResidentMiB', atMost: 90 * MEGABYTE },
      { metric: 'cpuPercent', atMost: 0.5 },
    ],
    open: openIdle,
  },
  {
    name: 'under Kafka produce and fetch load',
    metric: 'peakResidentMiB',
    targets: [
      { metric: 'peakResidentMiB', atMost: 200 * MEGABYTE },
      { against: 'kafka', metric: 'peakResidentMiB', atMost: 0.25 },
    ],
    open: openLoaded,
  },
  {
    name: '20,000 idle partitions, each with a segment',
    metric: 'partitionKiB',
    targets: [
      { metric: 'partitionKiB', atMost: 4 },
      { metric: 'openFiles', atMost: 1_000 },
    ],
    isOnce: true,
    async open({ scale }) {
      const hub = async () => {
        const { bytesEach, openFilesMax } = measureIdlePartitions(Math.max(1_000, 20_000 * scale));
        return { partitionKiB: bytesEach / 1024, openFiles: openFilesMax };
      };
      return { runners: { hub }, close: noop };
    },
  },
  mixed('five', 5),
  mixed('thirty', 30),
];

const startHubBroker = async (directory: string): Promise<Broker> => {
  const { kafkaPort, mqttPort, pid, stop } = await startHubProcess(directory);
  return { name: 'hub', kafkaPort, mqttPort, pid, stop: async () => void (await stop()) };
};

async function openIdle(bench: Bench): Promise<ProbeRun> {
  const brokers = [await startHubBroker(join(bench.directory, 'hub'))];
  for (const peer of await bench.peers('kafka', 'mosquitto', 'aedes'))
    brokers.push(await peer.start(bench.directory));
  const watchedMs = Math.max(500, WATCHED_SECONDS * 1_000 * bench.scale);
  const runners = brokers.map(({ name, pid }): [string, Runner] => [
    name,
    async () => {
      const before = processCpuSeconds(pid);
      await setTimeout(watchedMs);
      const cpuPercent = ((processCpuSeconds(pid) - before) * 1e5) / watchedMs;
      return { brokerResidentMiB: residentMiB(pid), cpuPercent };
    },
  ]);
  const close = async (): Promise<void> => {
    for (const broker of brokers) await broker.stop();
  };
  return { runners: Object.fromEntries(runners), close };
}

const kafkaLoad = (mode: string, ...args: string[]): Load => ({
  generator: 'kafka-load',
  args: ['--mode', mode, '--size', '100', ...args],
});

/** Run in order: the fetch loads read the topics that the produce loads wrote. */
const KAFKA_LOADS: readonly { readonly load: Load; readonly topic: string; readonly records: number }[] = [
  { load: kafkaLoad('produce', '--connections', '4'), topic: 'batches', records: 2_000_000 },
  { load: kafkaLoad('produce', '--batch', '1', '--connections', '16'), topic: 'single', records: 150_000 },
  { load: kafkaLoad('fetch', '--connections', '4'), topic: 'batches', records: 500_000 },
  { load: kafkaLoad('fetch', '--connections', '4'), topic: 'single', records: 50_000 },
];

/** Starts a fresh broker for each measurement. */
async function openLoaded(bench: Bench): Promise<ProbeRun> {
  let starts = 0;
  const measure = async (start: (directory: string) => Promise<Broker>): Promise<Result> => {
    const broker = await start(join(bench.directory, String(starts++)));
    try {
      const written = new Map<string, number>();
      for (const { load, topic, records } of KAFKA_LOADS) {
        const limit = Math.ceil(records * bench.scale);
        const count = Math.min(limit, written.get(topic) ?? limit);
        const { records: done = count } = await bench.generators.run(load, { broker, topic, records: count });
        written.set(topic, done);
      }
      return { peakResidentMiB: peakResidentMiB(broker.pid), brokerResidentMiB: residentMiB(broker.pid) };
    } finally {
      await broker.stop();
    }
  };
  const missing = bench.generators.missing('kafka-load');
  if (missing !== undefined) throw new Error(missing);
  const runners: Record<string, Runner> = { hub: () => measure(startHubBroker) };
  for (const peer of await bench.peers('kafka'))
    runners[peer.name] = () => measure((folder) => started(peer, folder));
  return { runners, close: noop };
}

const started = (peer: Peer, directory: string): Promise<Broker> => peer.start(directory);

interface PacedLoad {
  readonly generator: Generator;
  readonly topic: string;
  readonly rate: number;
  readonly args: readonly string[];
}

/** Concurrent fixed-rate loads far below capacity, so that queueing cannot explain memory growth. */
const MIXED: readonly PacedLoad[] = [
  {
    generator: 'kafka-load',
    topic: 'mixed-kafka',
    rate: 3_000,
    args: ['--mode', 'latency', '--size', '100', '--connections', '8'],
  },
  {
    generator: 'mqtt-load',
    topic: 'mixed/qos1/device/7',
    rate: 2_000,
    args: ['--qos', '1', '--publishers', '50', '--subscribers', '5', '--idle', '500', '--filters', '10000'],
  },
  {
    generator: 'mqtt-load',
    topic: 'mixed/qos0/device/7',
    rate: 3_000,
    args: ['--qos', '0', '--version', '5', '--publishers', '20', '--subscribers', '5'],
  },
  {
    generator: 'mqtt-load',
    topic: 'mixed/qos2/device/7',
    rate: 500,
    args: ['--qos', '2', '--publishers', '10', '--subscribers', '2'],
  },
];

/** A soak test that samples memory while segments roll and retention deletes them. */
function mixed(word: string, minutes: number): Probe {
  return {
    name: `mixed load for ${word} minutes`,
    metric: 'residentGrowthMiB',
    targets: [{ metric: 'residentGrowthMiB', atMost: GROWTH_MIB_MAX }],
    isOnce: true,
    isLong: true,
    async open(bench) {
      const missing = bench.generators.missing('kafka-load');
      if (missing !== undefined) throw new Error(missing);
      const { kafkaPort, mqttPort, pid, stop } = await startHubProcess(bench.directory, SHORT_RETENTION);
      const broker = { name: 'hub', kafkaPort, mqttPort, pid, stop: noop };
      const hub = () => underMixedLoad(bench, broker, minutes * 60 * bench.scale);
      return { runners: { hub }, close: async () => void (await stop()) };
    },
  };
}

const SHORT_RETENTION = `
[topics.config]
"segment.bytes" = "32MiB"
"retention.bytes" = "256MiB"
`;

async function underMixedLoad({ generators }: Bench, broker: Broker, seconds: number): Promise<Result> {
  const loads = MIXED.map(({ generator, topic, rate, args }) =>
    generators.start(
      { generator, args: [...args, '--rate', `${rate}`] },
      { broker, topic, records: Math.max(100, Math.round(rate * seconds)) },
    ),
  );
  const series = await sampleUsage(broker.pid, loads);
  for (const load of loads) {
    const { code, stderr } = await load.finished;
    if (code !== 0) throw new Error(`${load.command}: ${stderr}`);
  }
  return {
    series,
    residentGrowthMiB: growth(series),
    brokerResidentMiB: median(series.map((point) => point.residentMiB)),
    peakResidentMiB: peakResidentMiB(broker.pid),
  };
}

async function sampleUsage(pid: number, loads: readonly Child[]): Promise<SeriesPoint[]> {
  const series: SeriesPoint[] = [];
  const startedMs = performance.now();
  let lastMs = startedMs;
  let lastCpu = processCpuSeconds(pid);
  const allFinished = Promise.all(loads.map(({ finished }) => finished)).then(() => true);
  for (;;) {
    const isDone = await Promise.race([allFinished, setTimeout(SAMPLE_MS, false)]);
    const [nowMs, cpu] = [performance.now(), processCpuSeconds(pid)];
    series.push({
      atSeconds: Math.round((nowMs - startedMs) / 100) / 10,
      residentMiB: Math.round(residentMiB(pid) * 10) / 10,
      cpuPercent: Math.round(((cpu - lastCpu) * 1e5) / (nowMs - lastMs)),
    });
    [lastMs, lastCpu] = [nowMs, cpu];
    if (isDone) return series;
  }
}

/** Growth of the median from the second third of the run to the last. The first third is warm-up. */
function growth(series: readonly SeriesPoint[]): number {
  const third = Math.floor(series.length / 3);
  const medianOf = (from: number, to: number) =>
    median(series.slice(from, to).map((point) => point.residentMiB));
  return medianOf(2 * third, series.length) - medianOf(third, 2 * third);
}
