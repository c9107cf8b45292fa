// The performance regression guard: `npm run bench -- guard`. Short samples alternate between the hub and a plain Node
// baseline, and a row fails if its median ratio is below half the expected ratio. Ratios make the result independent of
// machine load. Needs no C compiler or peer. The last output line is `N passed, N failed`.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { Child } from '../../helpers/child.ts';
import { startHubProcess, temporaryDirectory } from '../../helpers/hub-process.ts';
import { processCpuSeconds } from '../process-usage.ts';
import { printLine } from '../report.ts';
import { formatNumber, median } from '../statistics.ts';
import { type GuardRow, guardRows, type Pair, type RowContext } from './rows.ts';

/** Lowest passing fraction of the expected ratio. */
const PASS_FRACTION = 0.5;
const SAMPLE_MS = 100;
const SAMPLES = 15;
/** Discarded while the JIT warms up. */
const WARM_UP_SAMPLES = 6;
/** Extra samples for a failing row, because 15 can be unrepresentative on a busy machine. */
const EXTRA_SAMPLES = 45;

interface Sample {
  readonly hub: number;
  readonly plain: number;
}

export interface GuardResult {
  readonly name: string;
  readonly unit: string;
  readonly expected: number;
  readonly turns: readonly Sample[];
  readonly ratio: number;
  readonly holds: boolean;
}

/** Returns one result per row. The caller sets the exit code. */
export async function runGuard(only: string): Promise<GuardResult[]> {
  const directory = temporaryDirectory();
  const plain = startPlain(directory.path);
  const results: GuardResult[] = [];
  try {
    const plainPort = Number((await plain.waitFor(/listening on (\d+)/))[1]);
    const hub = await startHubProcess(join(directory.path, 'hub'));
    const rows = guardRows.filter(({ name }) => name.includes(only));
    for (const [index, row] of rows.entries()) {
      const folder = join(directory.path, `row-${index}`);
      mkdirSync(folder);
      const result = await measureRow(row, { hub, plainPort, directory: folder });
      results.push(result);
      printResult(result);
    }
    await hub.stop();
  } finally {
    plain.kill('SIGKILL');
    await plain.finished;
    directory.remove();
  }
  const failed = results.filter(({ holds }) => !holds).length;
  process.stdout.write(`${results.length - failed} passed, ${failed} failed\n`);
  return results;
}

function startPlain(directory: string): Child {
  const program = join(import.meta.dirname, 'plain-server.ts');
  const args = ['--import', 'tsx', program, join(directory, 'plain.log')];
  return new Child(process.execPath, args, { timeoutMs: 600_000 });
}

async function measureRow(row: GuardRow, context: RowContext): Promise<GuardResult> {
  const pair = await row.open(context);
  try {
    for (let sample = 0; sample < WARM_UP_SAMPLES; sample++) await takeSample(pair);
    const clientBefore = process.cpuUsage();
    const hubBefore = processCpuSeconds(context.hub.pid);
    const startedMs = performance.now();
    let turns = await takeSamples(pair, SAMPLES);
    let result = resultOf(row, turns);
    if (!result.holds) {
      turns = [...turns, ...(await takeSamples(pair, EXTRA_SAMPLES))];
      result = resultOf(row, turns);
    }
    printCpuTime(clientBefore, context.hub.pid, hubBefore, startedMs);
    return result;
  } finally {
    await pair.close();
  }
}

async function takeSamples(pair: Pair, count: number): Promise<Sample[]> {
  const turns: Sample[] = [];
  for (let sample = 0; sample < count; sample++) turns.push(await takeSample(pair));
  return turns;
}

async function takeSample(pair: Pair): Promise<Sample> {
  return { hub: await pair.hub(SAMPLE_MS), plain: await pair.plain(SAMPLE_MS) };
}

function resultOf({ name, unit, expected }: GuardRow, turns: readonly Sample[]): GuardResult {
  const ratio = median(turns.map(({ hub, plain }) => hub / plain));
  return { name, unit, expected, turns, ratio, holds: ratio >= expected * PASS_FRACTION };
}

function printResult({ name, unit, expected, turns, ratio, holds }: GuardResult): void {
  const ratios = turns.map((sample) => sample.hub / sample.plain);
  const [hub, plain] = [
    median(turns.map((sample) => sample.hub)),
    median(turns.map((sample) => sample.plain)),
  ];
  const spread = `${formatNumber(Math.min(...ratios))} – ${formatNumber(Math.max(...ratios))}`;
  printLine(`${holds ? 'ok' : 'REGRESSED'}: ${name}`);
  printLine(
    `    hub ${formatNumber(hub)}, plain Node ${formatNumber(plain)} ${unit}; ratio ${formatNumber(ratio)} (${spread}), expected ${expected}, at least ${expected * PASS_FRACTION}`,
  );
}

function printCpuTime(
  clientBefore: NodeJS.CpuUsage,
  hubPid: number,
  hubBefore: number,
  startedMs: number,
): void {
  const clientUsage = process.cpuUsage(clientBefore);
  const clientSeconds = (clientUsage.user + clientUsage.system) / 1e6;
  const seconds = (performance.now() - startedMs) / 1_000;
  const hubSeconds = processCpuSeconds(hubPid) - hubBefore;
  printLine(
    `    CPU in ${formatNumber(seconds)} s: clients ${formatNumber(clientSeconds)} s, hub ${formatNumber(hubSeconds)} s`,
  );
}
