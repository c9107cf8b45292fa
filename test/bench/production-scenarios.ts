// Loads spread over many partitions or devices. The hub flushes before every acknowledgement; of its peers, only NATS
// does. Each row starts its own brokers, so that peak memory belongs to that row.
import { join } from 'node:path';
import { connectAsync } from 'mqtt';
import { run } from '../helpers/child.ts';
import { addressOf } from '../helpers/ports.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { createTopic } from './kafka-requests.ts';
import { whenQuiet } from './measured-hub.ts';
import { type Broker, startHub } from './peers.ts';
import type { Bench, Probe, Runner } from './probe.ts';
import { mainThreadCpuSeconds, peakResidentMiB, processCpuSeconds } from './process-usage.ts';
import type { Generator, PerformanceTarget } from './scenario.ts';
import { startSecuredHub } from './secured-hub.ts';

const TOPIC = 'production';
/** 250 MB. */
const MEMORY_TARGET: PerformanceTarget = { metric: 'peakResidentMiB', atMost: 238 };
/** 320 MB, and half of Mosquitto's CPU time on the main thread. */
const THREAD_TARGETS: readonly PerformanceTarget[] = [
  { metric: 'peakResidentMiB', atMost: 305 },
  { metric: 'mainThreadMicrosecondsPerRecord', against: 'mosquitto', atMost: 0.5 },
];
/** More than any broker takes within the time limit of a run. */
const UNLIMITED_RECORDS = 10_000_000;
/** On two cores, Kafka's throughput triples during its first 15 to 30 s of load, and V8 is still compiling after 3 s. */
const WARM_UP_ROUNDS: Readonly<Record<string, number>> = { 'kafka-page-cache': 10, hub: 2 };

interface Shape {
  readonly name: string;
  readonly generator: Generator;
  readonly args: string;
  readonly partitions?: number;
  readonly records?: number;
  /** Written once, before the rounds. */
  readonly backlog?: Shape;
  /** Minimum throughput, relative to the peer. */
  readonly ratioMin?: number;
  readonly hasIoThread?: boolean;
  /** An offline session subscribes to one of the records' MQTT topics, so the hub indexes them. */
  readonly hasSession?: boolean;
}

const produce = (partitions: number, size: number, batch: number, connections: number): Shape => ({
  name: `Kafka, ${partitions.toLocaleString('en')} ${partitions === 1 ? 'partition' : 'partitions'}, ${size.toLocaleString('en')} B × ${batch}`,
  generator: 'kafka-load',
  args: `--partitions ${partitions} --size ${size} --batch ${batch} --connections ${connections}`,
  partitions,
});

const publish = (name: string, args: string, inFlight = 1): Shape => ({
  name: `MQTT, ${name}`,
  generator: 'mqtt-load',
  args: `--qos 1 --in-flight ${inFlight} ${args}`,
});

const BULK = produce(1, 100, 100, 4);
const FLEET = '--publishers 1000 --first-levels 1';
const SPREAD_FLEET = publish('1,000 devices, 1,000 first levels', '--publishers 1000 --first-levels 1000');
const RETAINED_FLEET = publish('1,000 devices, retained', `${FLEET} --retain 1`);

const SHAPES: readonly Shape[] = [
  { ...BULK, ratioMin: 0.85 },
  {
    ...BULK,
    name: 'Kafka, 1,000 MQTT topics as keys, 100 B × 100',
    args: `${BULK.args} --keys 1000`,
    hasSession: true,
  },
  { ...produce(1, 100, 10, 16), ratioMin: 1.2 },
  { ...produce(12, 1000, 16, 4), ratioMin: 0.9 },
  { ...produce(100, 100, 10, 16), ratioMin: 1.2 },
  { ...produce(1000, 100, 10, 16), ratioMin: 1 },
  {
    // Six times the size of the tail cache.
    name: 'Kafka, backlog fetch, 1 connection',
    generator: 'kafka-load',
    args: '--mode fetch --size 100 --batch 100 --laps 4',
    partitions: 1,
    records: 2_000_000,
    backlog: { ...BULK, args: `${BULK.args} --seconds 100`, records: 2_000_000 },
    ratioMin: 0.5,
  },
  { ...publish('1,000 devices, one first level', FLEET), ratioMin: 1.2 },
  { ...publish('1,000 devices, one I/O thread', FLEET), hasIoThread: true },
  { ...RETAINED_FLEET, ratioMin: 1 },
  { ...SPREAD_FLEET, ratioMin: 0.9 },
  { ...publish('50 pipelining devices', '--publishers 50 --window 100', 100), ratioMin: 3 },
  { ...publish('one device, 20 in flight', '--publishers 1', 20), ratioMin: 1 },
  { ...publish('fan-out to 1,000', '--size 16 --subscribers 1000 --window 1'), ratioMin: 1.1 },
];

export const productionScenarios: readonly Probe[] = SHAPES.map(toProbe);

function toProbe(shape: Shape): Probe {
  const { name, generator, partitions, backlog, ratioMin, hasIoThread } = shape;
  const peerName = generator === 'mqtt-load' ? 'mosquitto' : 'kafka-page-cache';
  const metric = generator === 'mqtt-load' ? 'deliveredPerSecond' : 'recordsPerSecond';
  const targets = hasIoThread ? [...THREAD_TARGETS] : [MEMORY_TARGET];
  if (ratioMin !== undefined) targets.unshift({ against: peerName, metric, atLeast: ratioMin });
  return {
    name,
    metric,
    targets,
    async open(bench) {
      const directory = join(bench.directory, 'hub');
      const settings = withShippedSettings();
      const brokers = [
        await (hasIoThread
          ? startSecuredHub(directory, '', settings, 'io_threads = 1')
          : startHub(directory, settings)),
      ];
      const close = async (): Promise<void> => {
        for (const broker of brokers) await broker.stop();
      };
      try {
        for (const peer of await bench.peers(peerName)) brokers.push(await peer.start(bench.directory));
        if (partitions !== undefined) {
          for (const broker of brokers) await createTopic(broker.kafkaPort!, TOPIC, partitions);
          if (backlog !== undefined) for (const broker of brokers) await runnerOf(backlog, broker, bench)({});
        }
        if (shape.hasSession) await storeSession(brokers[0]!);
        const runners = Object.fromEntries(
          brokers.map((broker) => [broker.name, runnerOf(shape, broker, bench)]),
        );
        for (const [name, runner] of Object.entries(runners))
          for (let round = 0; round < (WARM_UP_ROUNDS[name] ?? 0); round++) await runner({});
        return { runners, close };
      } catch (error) {
        await close();
        throw error;
      }
    },
  };
}

async function storeSession({ mqttPort }: Broker): Promise<void> {
  const client = await connectAsync(`mqtt://${addressOf(mqttPort!)}`, { clientId: 'offline', clean: false });
  await client.subscribeAsync(`${TOPIC}/000007/state`, { qos: 1 });
  await client.endAsync();
}

function runnerOf(
  { generator, args, records = UNLIMITED_RECORDS }: Shape,
  broker: Broker,
  bench: Bench,
): Runner {
  return async () => {
    const loadRun = { broker, topic: TOPIC, records: Math.round(records * bench.scale) };
    const [mainBefore, allBefore] = [mainThreadCpuSeconds(broker.pid), processCpuSeconds(broker.pid)];
    const result = await bench.generators.run({ generator, args: args.split(' ') }, loadRun);
    // The generator times only the load, without its set-up, so apply the main thread's share to its figure.
    const mainShare =
      (mainThreadCpuSeconds(broker.pid) - mainBefore) / (processCpuSeconds(broker.pid) - allBefore);
    // Otherwise the next broker would pay for the hub's indexing, and for writing back this one's dirty pages.
    if (broker.name === 'hub') await whenQuiet(broker.pid);
    await run('sync', []);
    const measured = { ...result, peakResidentMiB: peakResidentMiB(broker.pid) };
    if (result.brokerCpuSeconds === undefined || result.records === undefined) return measured;
    const cpuMicrosecondsPerRecord = (result.brokerCpuSeconds * 1e6) / result.records;
    return { ...measured, mainThreadMicrosecondsPerRecord: cpuMicrosecondsPerRecord * mainShare };
  };
}
