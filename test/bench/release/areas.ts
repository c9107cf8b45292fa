// The loads of `npm run bench:release`. Each area runs a benchmark on both builds.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../../helpers/child.ts';
import { programOf } from '../../helpers/hub-process.ts';
import { Generators } from '../generators.ts';
import { measurePair } from '../paired/compare-checkouts.ts';
import { PAIRED_ROWS } from '../paired/rows.ts';
import { COMMAND_LOADS, measureCommands } from './commands.ts';
import type { Row } from './regressions.ts';

const TIMEOUT_MS = 1_200_000;

/** A latency has no value if the host stole CPU time in every attempt. */
export type Cost = Pick<Row, 'load' | 'figure' | 'noise'> & { readonly value: number | undefined };

export interface Area {
  readonly name: string;
  readonly loads: readonly string[];
  /** Whether a release has the commands that the loads need. */
  supports?(checkout: string): Promise<boolean>;
  /** Returns the costs of each checkout. */
  measure(checkouts: readonly string[], loads: readonly string[], scratch: string): Promise<Cost[][]>;
}

const cost = (load: string, figure: string, value: number, noise = 0): Cost => ({
  load,
  figure,
  value,
  noise,
});

const matching = (names: readonly string[]): string =>
  `^(${names.map((name) => name.replace(/\W/g, '\\$&')).join('|')})$`;

/** Runs a benchmark's entry point, and returns the lines of its output. */
async function benchmark(script: string, checkout: string, ...args: string[]): Promise<string[]> {
  const argv = [join(import.meta.dirname, '..', script), '--checkout', checkout, ...args];
  return String(await run(process.execPath, argv, { timeoutMs: TIMEOUT_MS }))
    .trim()
    .split('\n');
}

function inTurn(
  measure: (checkout: string, loads: readonly string[], scratch: string) => Promise<Cost[]>,
): Area['measure'] {
  return async (checkouts, loads, scratch) => {
    const costs: Cost[][] = [];
    for (const checkout of checkouts) costs.push(await measure(checkout, loads, scratch));
    return costs;
  };
}

const throughput: Area = {
  name: 'throughput',
  loads: PAIRED_ROWS.map(({ name }) => name),
  async measure(checkouts, loads, scratch) {
    const generators = await Generators.build(scratch);
    const builds = checkouts.map((checkout) => ({ program: programOf(checkout), settings: [] }));
    const costs = checkouts.map((): Cost[] => []);
    for (const row of PAIRED_ROWS.filter(({ name }) => loads.includes(name)))
      for (const [index, sample] of (await measurePair(row, builds, generators)).entries())
        costs[index]!.push(
          cost(row.name, 'CPU (µs each)', sample.cpuMicroseconds),
          cost(row.name, 'Time (µs each)', 1e6 / sample.perSecond),
        );
    return costs;
  },
};

const fleet: Area = {
  name: 'secured fleet',
  loads: ['2,000 devices'],
  supports: async (checkout) =>
    (await run(process.execPath, [programOf(checkout), 'init', '--help'])).includes('--fleet'),
  measure: inTurn(async (checkout, [load]) => {
    const args = '--secure --devices 2000 --rate 500 --steady 12 --outage 2'.split(' ');
    const lines = await benchmark('fleet/run.ts', checkout, ...args, '--until', 'return from SIGKILL');
    const phases = lines.map((line) => JSON.parse(line));
    const result = (name: string) => phases.find(({ phase }) => phase === name);
    return [
      cost(load!, 'devices add (s)', result('devices add').seconds, 1),
      ...['first connection', 'steady traffic', 'outage', 'return from outage', 'return from SIGKILL'].map(
        (phase) => cost(load!, `${phase}, CPU (s)`, result(phase).cpuSeconds, 0.3),
      ),
      cost(
        load!,
        'broadcast, CPU (s)',
        result('broadcast').cpuSeconds + result('after broadcast').cpuSeconds,
        0.3,
      ),
      cost(load!, 'steady traffic, reading p95 (ms)', result('steady traffic').readingP95Ms, 10),
      cost(load!, 'steady traffic, command p95 (ms)', result('steady traffic').commandP95Ms, 10),
      cost(load!, 'return from SIGKILL (s)', result('return from SIGKILL').seconds, 2),
      cost(load!, 'Peak memory (MiB)', result('return from outage').peakMiB),
    ];
  }),
};

/** Promoted bytes decide how often a full collection runs, and allocated ones how long it delays the fleet. Both are much steadier than its p99. */
const steadyFleet: Area = {
  name: 'steady fleet',
  loads: ['2,000 devices with 90 sensors each'],
  supports: fleet.supports,
  measure: inTurn(async (checkout, [load]) => {
    const args = '--secure --heap --devices 2000 --sensors 90 --rate 1500 --steady 60'.split(' ');
    const lines = await benchmark('fleet/run.ts', checkout, ...args, '--until', 'steady traffic');
    const steady = lines.map((line) => JSON.parse(line)).find(({ phase }) => phase === 'steady traffic');
    return [
      cost(load!, 'Allocated for each message (bytes)', steady.allocatedBytes / steady.messages),
      cost(load!, 'Promoted for each message (bytes)', steady.promotedBytes / steady.messages, 50),
      cost(load!, 'Full collections', steady.fullCollections, 1),
    ];
  }),
};

const commands: Area = {
  name: 'commands',
  loads: COMMAND_LOADS.map(({ name }) => name),
  supports: fleet.supports,
  async measure(checkouts, loads) {
    const costs = checkouts.map((): Cost[] => []);
    for (const load of COMMAND_LOADS.filter(({ name }) => loads.includes(name)))
      for (const [index, microseconds] of (await measureCommands(load, checkouts.map(programOf))).entries())
        costs[index]!.push(cost(load.name, 'CPU (µs each)', microseconds));
    return costs;
  },
};

const measureFeeds = (...args: string[]) =>
  inTurn(async (checkout, loads, scratch) => {
    const file = join(scratch, 'feeds.json');
    await benchmark('feeds/run.ts', checkout, '--only', matching(loads), '--json', file, ...args);
    return JSON.parse(readFileSync(file, 'utf8')).flatMap((feed) => [
      cost(feed.row, 'Final lag (ms)', feed.finalLagMs, 500),
      cost(feed.row, 'Longest silence (ms)', feed.longestSilenceMs, 1000),
      cost(feed.row, 'CPU per delivery (µs)', feed.cpuMicrosecondsPerDelivery),
    ]);
  });

const feeds: Area = {
  name: 'feeds',
  loads: ['200-screens-qos0-mqtt', '200-screens-qos1-kafka-4-groups', '1000-screens-qos0-kafka'],
  measure: measureFeeds(),
};

/** At a low rate, each write holds a few packets, so that its system calls decide the cost. */
const tlsFeeds: Area = {
  name: 'TLS feeds',
  loads: ['60-screens-qos1-mqtt', '200-screens-qos0-mqtt'],
  supports: fleet.supports,
  measure: measureFeeds('--secured', '--percent', '20'),
};

const beside: Area = {
  name: 'beside bulk work',
  loads: [
    'Nothing',
    'A Kafka producer writes 2 million records',
    'The same, with a subscriber to `#`',
    'A gateway publishes 300,000 messages',
    '20,000 messages go to 50 subscribers',
    '2,000 messages go to 1,000 subscribers',
    '200,000 records go to 20 subscribers at QoS 0',
    '5,000 more clients connect',
    'A subscriber replays a million records',
  ],
  // The builds run each load at the same time, because the machine's speed can change by half from one minute to the next.
  measure: (checkouts, loads, scratch) =>
    Promise.all(
      checkouts.map(async (checkout, index) => {
        const file = join(scratch, `beside-${index}.json`);
        const args = ['--only', matching(loads), '--json', file, '--pair', join(scratch, 'pair')];
        await benchmark('fleet/beside.ts', checkout, ...args);
        const noises = { 'Command, p99 (ms)': 20, 'Until idle (s)': 1, 'CPU (s)': 0.3 };
        return JSON.parse(readFileSync(file, 'utf8')).flatMap((row) =>
          Object.entries(noises).map(([figure, noise]) => cost(row.Beside, figure, row[figure], noise)),
        );
      }),
    ),
};

const smallMemory: Area = {
  name: 'small memory',
  loads: ['1.5 million keyed records in 256 MiB'],
  measure: inTurn(async (checkout, [load]) => {
    const { cpuSeconds, peakMiB } = JSON.parse((await benchmark('small-memory.ts', checkout)).at(-1)!);
    return [cost(load!, 'CPU (s)', cpuSeconds), cost(load!, 'Peak memory (MiB)', peakMiB)];
  }),
};

export const AREAS: readonly Area[] = [
  throughput,
  fleet,
  steadyFleet,
  commands,
  feeds,
  tlsFeeds,
  beside,
  smallMemory,
];
