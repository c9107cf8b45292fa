// `npm run bench -- compare CHECKOUT`: measures differences of a few percent between two builds on a noisy machine.
//
// A pair is one new hub of each build. Both are warmed up, confined to the same core, and loaded at the same time. The
// kernel then alternates between them every few milliseconds, so changes in the machine's speed affect them equally.
// (Alternating the load every 100 ms instead is about ten times as noisy.) Two processes of one build also differ,
// because of JIT compilation and memory layout. Each pair therefore counts as one sample, and the builds take turns to
// start first. A pair's data is deleted when it ends. Needs Linux and `taskset`.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../../helpers/child.ts';
import {
  hubConfigText,
  OWN_PROGRAM,
  startConfiguredHub,
  temporaryDirectory,
} from '../../helpers/hub-process.ts';
import { Generators } from '../generators.ts';
import { describeIoThreads } from '../machine.ts';
import { cpuMicroseconds } from '../measured-hub.ts';
import type { Broker } from '../peers.ts';
import { printLine } from '../report.ts';
import { formatInterval, formatNumber, median, ratioInterval } from '../statistics.ts';
import { builtProgramOf } from './other-checkout.ts';
import { PAIRED_ROWS, type PairedRow } from './rows.ts';

/** Each has half of a row's operations. */
const WARM_UP_RUNS = 3;
/** The size of the runs with which a finished hub waits for the other, as a fraction of the row's operations. */
const FILLER_FRACTION = 1 / 20;

const MQTT_LISTENER = `
[[listener]]
name = "mqtt"
protocol = "mqtt"
bind = "127.0.0.1:0"
limits = { connect_rate = 0 }
`;

interface Comparison {
  readonly checkout: string;
  readonly only: RegExp;
  readonly pairs: number;
  /** `KEY=VALUE` lines of TOML for this build's hubs only. */
  readonly settings: readonly string[];
}

interface Build {
  readonly program: string;
  readonly settings: readonly string[];
}

interface Sample {
  readonly perSecond: number;
  readonly cpuMicroseconds: number;
}

export async function compareCheckouts({ checkout, only, pairs, settings }: Comparison): Promise<void> {
  const other = builtProgramOf(checkout);
  const rows = PAIRED_ROWS.filter(({ name }) => only.test(name));
  if (rows.length === 0)
    throw new Error(
      `No row matches ${only}. The rows are: ${PAIRED_ROWS.map(({ name }) => name).join('; ')}.`,
    );
  printLine(`this build / ${checkout}, ${pairs} pairs (95% confidence interval)`);
  const threadSetting = settings.find((setting) => setting.includes('io_threads'));
  printLine(
    `I/O threads of this build: ${threadSetting ?? describeIoThreads()}; the other build has its default`,
  );
  const directory = temporaryDirectory();
  try {
    const generators = await Generators.build(directory.path);
    for (const row of rows)
      await compareRow(
        row,
        [
          { program: OWN_PROGRAM, settings },
          { program: other, settings: [] },
        ],
        pairs,
        generators,
      );
  } finally {
    directory.remove();
  }
}

async function compareRow(
  row: PairedRow,
  builds: readonly [own: Build, other: Build],
  pairs: number,
  generators: Generators,
): Promise<void> {
  const own: Sample[] = [];
  const others: Sample[] = [];
  for (let pair = 0; pair < pairs; pair++) {
    const isOwnFirst = pair % 2 === 0;
    const [first, second] = await measurePair(row, isOwnFirst ? builds : builds.toReversed(), generators);
    own.push(isOwnFirst ? first! : second!);
    others.push(isOwnFirst ? second! : first!);
  }
  printLine(row.name);
  printLine(`  throughput ${describe(own, others, 'perSecond')} per second`);
  printLine(`  CPU time   ${describe(own, others, 'cpuMicroseconds')} µs per operation`);
}

export async function measurePair(
  row: PairedRow,
  builds: readonly Build[],
  generators: Generators,
): Promise<Sample[]> {
  const starts = await Promise.allSettled(builds.map(startBuild));
  const hubs = starts.flatMap((start) => (start.status === 'fulfilled' ? [start.value] : []));
  try {
    for (const start of starts) if (start.status === 'rejected') throw start.reason;
    await Promise.all(
      hubs.map(async (hub) => {
        await row.prepare?.(hub, generators);
        for (let count = 0; count < WARM_UP_RUNS; count++) await row.run(hub, generators, row.operations / 2);
      }),
    );
    await confineToOneCore(hubs);
    return await measureTogether(row, hubs, generators);
  } finally {
    for (const hub of hubs) await hub.stop();
  }
}

async function measureTogether(
  row: PairedRow,
  hubs: readonly Broker[],
  generators: Generators,
): Promise<Sample[]> {
  const { operations } = row;
  let unfinished = hubs.length;
  return Promise.all(
    hubs.map(async (hub) => {
      const cpuBefore = cpuMicroseconds(hub.pid);
      const perSecond = await row.run(hub, generators, operations).finally(() => unfinished--);
      const sample = { perSecond, cpuMicroseconds: (cpuMicroseconds(hub.pid) - cpuBefore) / operations };
      // The slower hub would otherwise get the whole core, which would hide half of the difference.
      while (unfinished > 0) await row.run(hub, generators, operations * FILLER_FRACTION);
      return sample;
    }),
  );
}

export async function confineToOneCore(hubs: readonly { readonly pid: number }[]): Promise<void> {
  const lastCore = /^Cpus_allowed_list:.*?(\d+)$/m.exec(readFileSync('/proc/self/status', 'latin1'))![1]!;
  for (const { pid } of hubs)
    await run('taskset', ['--all-tasks', '--cpu-list', '--pid', lastCore, `${pid}`]);
}

async function startBuild({ program, settings }: Build): Promise<Broker> {
  const directory = temporaryDirectory();
  const config = join(directory.path, 'polylog.toml');
  const text = hubConfigText(join(directory.path, 'data'), MQTT_LISTENER, ['kafka', 'http']);
  writeFileSync(config, [...settings, text].join('\n'));
  const { kafkaPort, mqttPort, pid, kill } = await startConfiguredHub(directory.path, config, [], program);
  return { name: program, kafkaPort, mqttPort, pid, stop: () => kill().then(directory.remove) };
}

function describe(own: readonly Sample[], others: readonly Sample[], metric: keyof Sample): string {
  const ratio = ratioInterval(own.map((sample, pair) => sample[metric] / others[pair]![metric]));
  const medians = [own, others].map((samples) =>
    formatNumber(median(samples.map((sample) => sample[metric]))),
  );
  return `${formatInterval(ratio, 3)}   medians ${medians.join(' / ')}`;
}
