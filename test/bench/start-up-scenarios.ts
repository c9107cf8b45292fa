// The start-up suite: start, `polylog check`, installation and shutdown. The large-log target assumes `--gib 10`.
import { copyFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../helpers/child.ts';
import { hubConfigText, startHubProcess } from '../helpers/hub-process.ts';
import { createTransactionalIds, startOnce, timedStart } from './hub-starts.ts';
import { createTopic } from './kafka-requests.ts';
import type { Broker, Peer } from './peers.ts';
import type { Bench, Probe, ProbeRun, Runner } from './probe.ts';
import type { Result } from './scenario.ts';
import { measureStop, STOP_LOAD } from './stop-under-load.ts';

const repository = join(import.meta.dirname, '..', '..');
const program = join(repository, 'dist', 'command', 'main.cjs');
const GIB = 1024 ** 3;
const VALUE_BYTES = 1000;
const NO_IDS = 'no ids';
const noop = async (): Promise<void> => undefined;

const atMost = (ms: number): Probe['targets'] => [{ metric: 'ms', atMost: ms }];

export const startUpScenarios: readonly Probe[] = [
  {
    name: 'start on an empty directory',
    metric: 'ms',
    targets: [],
    open: openStarts,
  },
  {
    name: 'start on a large log after a clean stop',
    metric: 'ms',
    targets: atMost(500),
    open: openLargeStart,
  },
  {
    name: 'start with 10,000 transactional ids',
    metric: 'moreMs',
    targets: [{ metric: 'moreMs', atMost: 1_000 }],
    open: openTransactionalIds,
  },
  {
    name: 'polylog check',
    metric: 'ms',
    targets: atMost(300),
    async open({ directory }) {
      const config = join(directory, 'polylog.toml');
      writeFileSync(config, hubConfigText(join(directory, 'data')));
      const hub = () => timed(() => run(process.execPath, [program, 'check', '--config', config]));
      return { runners: { hub }, close: noop };
    },
  },
  {
    name: '/metrics with 1,000 partitions',
    metric: 'ms',
    targets: atMost(50),
    open: openMetrics,
  },
  {
    name: 'npm ci of production dependencies',
    metric: 'ms',
    targets: [
      { metric: 'ms', atMost: 60_000 },
      { metric: 'megabytes', atMost: 120 },
    ],
    isOnce: true,
    isLong: true,
    async open({ directory }) {
      for (const file of ['package.json', 'package-lock.json', '.npmrc'])
        copyFileSync(join(repository, file), join(directory, file));
      return { runners: { hub: () => measureInstall(directory) }, close: noop };
    },
  },
  {
    name: 'stop with 1,000 MQTT and 50 Kafka clients active',
    metric: 'ms',
    targets: atMost(5_000),
    open: openStops,
  },
];

async function measureInstall(directory: string): Promise<Result> {
  const options = { workingDirectory: directory, timeoutMs: 300_000 };
  const args = ['ci', '--omit=dev', '--ignore-scripts', '--no-audit', '--no-fund'];
  const result = await timed(() => run('npm', args, options));
  const modules = join(directory, 'node_modules');
  const bytes = readdirSync(modules, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .reduce((sum, entry) => sum + statSync(join(entry.parentPath, entry.name)).size, 0);
  return { ...result, megabytes: bytes / 1e6 };
}

async function timed(work: () => Promise<unknown>): Promise<Result> {
  const startedMs = performance.now();
  await work();
  return { ms: performance.now() - startedMs };
}

/** Uses a new directory for each start. */
async function openStarts(bench: Bench): Promise<ProbeRun> {
  let starts = 0;
  const folder = (): string => join(bench.directory, String(starts++));
  const runners: Record<string, Runner> = { hub: async () => ({ ms: (await startOnce(folder())).ms }) };
  for (const peer of await bench.peers('kafka', 'mosquitto', 'aedes'))
    runners[peer.name] = () => timedPeer(peer, folder());
  return { runners, close: noop };
}

async function timedPeer(peer: Peer, directory: string): Promise<Result> {
  let broker: Broker | undefined;
  const result = await timed(async () => {
    broker = await peer.start(directory);
  });
  await broker?.stop();
  return result;
}

async function openLargeStart(bench: Bench): Promise<ProbeRun> {
  const { directory, generators, gib, scale } = bench;
  const missing = generators.missing('kafka-load');
  if (missing !== undefined) throw new Error(missing);
  const hub = await startHubProcess(directory);
  const records = Math.ceil((gib * scale * GIB) / VALUE_BYTES / 100) * 100;
  const args = ['--mode', 'produce', '--size', `${VALUE_BYTES}`, '--batch', '100', '--seconds', '110'];
  const broker = { name: 'hub', kafkaPort: hub.kafkaPort, pid: hub.pid, stop: noop };
  await generators.run({ generator: 'kafka-load', args }, { broker, topic: 'large', records });
  await hub.stop();
  return { runners: { hub: async () => ({ ms: (await startOnce(directory)).ms }) }, close: noop };
}

async function openTransactionalIds({ directory, scale }: Bench): Promise<ProbeRun> {
  const [none, many] = [join(directory, 'none'), join(directory, 'many')];
  await startOnce(none);
  const hub = await startHubProcess(many);
  await createTransactionalIds(hub, Math.ceil(10_000 * scale));
  await hub.stop();
  return {
    runners: {
      [NO_IDS]: async () => ({ ms: (await startOnce(none)).ms }),
      hub: async (round) => {
        const { ms } = await startOnce(many);
        return { ms, moreMs: ms - (round[NO_IDS]?.ms ?? 0) };
      },
    },
    needsBaselines: true,
    close: noop,
  };
}

async function openMetrics({ directory }: Bench): Promise<ProbeRun> {
  const { hub } = await timedStart(directory);
  await createTopic(hub.kafkaPort, 'thousand', 1_000);
  const scrape = async (): Promise<void> => {
    const response = await fetch(`${hub.adminUrl}/metrics`);
    const text = await response.text();
    if (response.status !== 200) throw new Error(`/metrics returned ${response.status}: ${text}`);
  };
  return { runners: { hub: () => timed(scrape) }, close: async () => void (await hub.stop()) };
}

async function openStops({ scale }: Bench): Promise<ProbeRun> {
  const load = { ...STOP_LOAD, seconds: Math.max(1, STOP_LOAD.seconds * Math.min(1, scale)) };
  return { runners: { hub: async () => ({ ms: (await measureStop(load)).ms }) }, close: noop };
}
