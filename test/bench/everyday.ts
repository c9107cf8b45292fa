// Entry point of `npm run bench:everyday`; see test/bench/README.md. Times ordinary client work beside Kafka and Mosquitto.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Child, killChildrenExcept, run } from '../helpers/child.ts';
import {
  hubConfigText,
  OWN_CHECKOUT,
  startConfiguredHub,
  temporaryDirectory,
} from '../helpers/hub-process.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { goProgram, prepareGo } from '../interop/go-clients.ts';
import { HEAP_REPORT_OPTIONS, requestHeapReport } from './fleet/heap-report.ts';
import { integerOption } from './fleet/options.ts';
import { describeMachine } from './machine.ts';
import { builtProgramOf } from './paired/other-checkout.ts';
import { type Broker, Peers } from './peers.ts';
import { peakResidentMiB, processCpuSeconds } from './process-usage.ts';
import { printJson, printLine } from './report.ts';
import { formatNumber, median } from './statistics.ts';
import { repeatIfStolen } from './stolen-time.ts';

/** The loads of test/interop/clients/go/everyday. A target is the hub's share of the rate of the peer that does not flush. */
const TARGETS: Readonly<Record<string, number>> = {
  consume: 0.9,
  'consume-lz4': 0.7,
  'offsets-by-time': 1,
  produce: 1,
  'produce-headers': 0.8,
  'produce-lz4': 0.8,
  'produce-snappy': 0.8,
  'produce-zstd': 0.8,
  'produce-500kB': 1.5,
  'mqtt-64kB': 0.4,
  'mqtt-one-shot': 0.6,
};
const TARGET_PEERS = ['kafka-page-cache', 'mosquitto'];
/** A cold JVM would flatter the hub. */
const KAFKA_WARM_UP = { loads: ['produce-lz4', 'consume'], rounds: 3 };
const TIMEOUT_MS = 600_000;

/** A broker under measurement. */
interface Side extends Broker {
  /** The count so far. Only a hub reports it. */
  fullCollections?(): Promise<number>;
}

interface Round {
  readonly operations: number;
  readonly seconds: number;
  readonly cpuSeconds: number;
  readonly fullCollections: number;
  readonly stolenPercent: number;
}

const { values } = parseArgs({
  options: {
    only: { type: 'string', default: '' },
    against: { type: 'string', multiple: true, default: [] },
    peers: { type: 'string', default: '' },
    rounds: { type: 'string', default: '3' },
    'round-ms': { type: 'string', default: '1500' },
    json: { type: 'string' },
  },
});
const roundCount = integerOption(values, 'rounds', 1);
const roundMs = integerOption(values, 'round-ms', 100);
const hubPrograms = [OWN_CHECKOUT, ...values.against].map((checkout) => ({
  name: checkout === OWN_CHECKOUT ? 'hub' : checkout,
  program: builtProgramOf(checkout),
}));
const peers = new Peers(values.peers.split(',').filter(Boolean), printLine);
const loads = Object.keys(TARGETS).filter((load) => new RegExp(values.only).test(load));
const isMqtt = (load: string): boolean => load.startsWith('mqtt');

async function startHub(name: string, program: string): Promise<Side> {
  const { path, remove } = temporaryDirectory();
  const config = join(path, 'polylog.toml');
  writeFileSync(config, withShippedSettings(hubConfigText(join(path, 'data'))));
  const hub = await startConfiguredHub(path, config, HEAP_REPORT_OPTIONS, program);
  return {
    ...hub,
    name,
    fullCollections: async () => (await requestHeapReport(hub)).fullCollections,
    stop: () => hub.kill().then(remove),
  };
}

async function runRound(side: Side, client: Child): Promise<Omit<Round, 'stolenPercent'>> {
  const number = 1 + (client.output.match(/^round /gm)?.length ?? 0);
  // Keeps the dirty pages of one broker out of the round of the next.
  await run('sync', ['--file-system', directory.path]);
  const earlierCollections = (await side.fullCollections?.()) ?? 0;
  const earlierSeconds = processCpuSeconds(side.pid);
  client.kill('SIGUSR1');
  const result = new RegExp(`^round ${number} (\\d+) (\\S+)\n`, 'm');
  const [, operations, seconds] = await client.waitFor(result, TIMEOUT_MS);
  return {
    operations: Number(operations),
    seconds: Number(seconds),
    cpuSeconds: processCpuSeconds(side.pid) - earlierSeconds,
    fullCollections: ((await side.fullCollections?.()) ?? 0) - earlierCollections,
  };
}

/** The brokers take turns, so that changes in the machine's speed affect them equally. Returns each one's rounds. */
async function alternate(load: string, sides: readonly Side[], count: number): Promise<Round[][]> {
  const clients: Child[] = [];
  for (const side of sides) {
    const port = isMqtt(load) ? side.mqttPort : side.kafkaPort;
    const client = new Child(goProgram('everyday'), [load, `${port}`, `${roundMs}ms`], {
      timeoutMs: TIMEOUT_MS,
    });
    await client.waitFor(/^ready/, TIMEOUT_MS);
    clients.push(client);
  }
  const rounds = sides.map((): Round[] => []);
  for (let number = 1; number <= count; number++)
    for (const [index, side] of sides.entries()) {
      const { result, stolenPercent } = await repeatIfStolen(() => runRound(side, clients[index]!));
      rounds[index]!.push({ ...result, stolenPercent });
    }
  for (const client of clients) client.kill('SIGTERM');
  await Promise.all(clients.map(({ finished }) => finished));
  return rounds;
}

async function measure(load: string, peerSides: readonly Side[]) {
  const hubs: Side[] = [];
  try {
    for (const { name, program } of hubPrograms) hubs.push(await startHub(name, program));
    const sides = [...hubs, ...peerSides];
    const results = await alternate(load, sides, 1 + roundCount);
    return results.map(([_warmUp, ...rounds], index) => {
      const side = sides[index]!;
      const total = (key: keyof Round): number => rounds.reduce((sum, round) => sum + round[key], 0);
      return {
        load,
        broker: side.name,
        perSecond: median(rounds.map(({ operations, seconds }) => operations / seconds)),
        cpuMicroseconds: median(rounds.map(({ operations, cpuSeconds }) => (1e6 * cpuSeconds) / operations)),
        stolenPercent: Math.max(...rounds.map(({ stolenPercent }) => stolenPercent)),
        ...(hubs.includes(side) && {
          fullCollections: total('fullCollections'),
          seconds: total('seconds'),
          peakMiB: peakResidentMiB(side.pid),
        }),
      };
    });
  } finally {
    for (const hub of hubs) await hub.stop();
  }
}

function printRows(rows: Awaited<ReturnType<typeof measure>>): void {
  for (const row of rows) {
    const { load, broker, perSecond, cpuMicroseconds, fullCollections, seconds, peakMiB } = row;
    const cells = [
      load.padEnd(16),
      broker.padEnd(20),
      `${formatNumber(perSecond)}/s`.padStart(12),
      `${formatNumber(cpuMicroseconds)} µs`.padStart(10),
      `hub at ${(rows[0]!.perSecond / perSecond).toFixed(2)}`,
      `${formatNumber(row.stolenPercent)}% stolen`,
    ];
    if (TARGET_PEERS.includes(broker)) cells.push(`target ${TARGETS[load]}`);
    if (seconds !== undefined)
      cells.push(
        `${fullCollections} full collections in ${seconds.toFixed(1)} s, peak ${peakMiB?.toFixed()} MiB`,
      );
    printLine(cells.join('  '));
  }
}

async function measureBeside(peerNames: readonly string[], selected: readonly string[]): Promise<object[]> {
  if (selected.length === 0) return [];
  const brokers: Broker[] = [];
  try {
    for (const peer of await peers.named(peerNames)) brokers.push(await peer.start(directory.path));
    const kafkas = brokers.filter(({ kafkaPort }) => kafkaPort !== undefined);
    for (const load of KAFKA_WARM_UP.loads) await alternate(load, kafkas, KAFKA_WARM_UP.rounds);
    const results: object[] = [];
    for (const load of selected) {
      const rows = await measure(load, brokers);
      printRows(rows);
      results.push(...rows);
    }
    return results;
  } finally {
    for (const broker of brokers) await broker.stop();
  }
}

assert.equal(await prepareGo(), undefined);
const directory = temporaryDirectory();
try {
  printJson(describeMachine());
  const results = [
    ...(await measureBeside(
      ['kafka', 'kafka-page-cache'],
      loads.filter((load) => !isMqtt(load)),
    )),
    ...(await measureBeside(['mosquitto'], loads.filter(isMqtt))),
  ];
  if (values.json !== undefined) writeFileSync(values.json, `${JSON.stringify(results, null, 2)}\n`);
} finally {
  await killChildrenExcept(new Set());
  directory.remove();
}
