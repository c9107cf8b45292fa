// The performance regression guard: `npm run bench -- guard`. Short samples alternate between the hub and a plain Node
// baseline. A row compares their work per CPU second, which other processes and a slow disk barely affect.
// Needs /proc, but no C compiler or peer. The last output line is `N passed, N failed`.
import { existsSync, mkdirSync } from 'node:fs';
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
/** The CPU time that each side gets. A busy machine takes more samples to provide it. */
const MEASURED_CPU_SECONDS = 0.7;
const WARM_UP_CPU_SECONDS = 0.3;
/** Ends a row whose hub mostly waits. */
const SAMPLES_MAX = 200;

type Side = 'hub' | 'plain';

/** Work per second of elapsed time. */
type Sample = Record<Side, number>;

export interface GuardResult {
  readonly name: string;
  readonly unit: string;
  readonly expected: number;
  readonly turns: readonly Sample[];
  /** The hub's work per CPU second, divided by that of the baseline. */
  readonly ratio: number;
  readonly holds: boolean;
}

/** Returns one result per row. The caller sets the exit code. */
export async function runGuard(only: string): Promise<GuardResult[]> {
  if (!existsSync('/proc/self/stat'))
    throw new Error('The guard reads CPU times from /proc. Run it on Linux.');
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
      const result = await measureRow(row, { hub, plainPort, directory: folder }, plain.pid);
      results.push(result);
      printResult(row, result);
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
  const args = [program, join(directory, 'plain.log')];
  return new Child(process.execPath, args, { timeoutMs: 600_000 });
}

async function measureRow(row: GuardRow, context: RowContext, plainPid: number): Promise<GuardResult> {
  const { name, unit, expected, expectedRate, isInProcess } = row;
  const pids = isInProcess
    ? { hub: process.pid, plain: process.pid }
    : { hub: context.hub.pid, plain: plainPid };
  const pair = await row.open(context);
  try {
    await takeSamples(pair, pids, WARM_UP_CPU_SECONDS);
    const { turns, ratio } = await takeSamples(pair, pids, MEASURED_CPU_SECONDS);
    // A needless wait costs no CPU time. Unlike a busy machine, it slows the hub in every sample.
    const alwaysWaits = turns.every(({ hub, plain }) => hub / plain < expectedRate * PASS_FRACTION);
    return { name, unit, expected, turns, ratio, holds: ratio >= expected * PASS_FRACTION && !alwaysWaits };
  } finally {
    await pair.close();
  }
}

async function takeSamples(pair: Pair, pids: Record<Side, number>, cpuSecondsMin: number) {
  const work = { hub: 0, plain: 0 };
  const cpuSeconds = { hub: 0, plain: 0 };
  async function sample(side: Side): Promise<number> {
    const cpuBefore = processCpuSeconds(pids[side]);
    const startedMs = performance.now();
    const rate = await pair[side](SAMPLE_MS);
    work[side] += (rate * (performance.now() - startedMs)) / 1_000;
    cpuSeconds[side] += processCpuSeconds(pids[side]) - cpuBefore;
    return rate;
  }
  const turns: Sample[] = [];
  while (Math.min(cpuSeconds.hub, cpuSeconds.plain) < cpuSecondsMin && turns.length < SAMPLES_MAX)
    turns.push({ hub: await sample('hub'), plain: await sample('plain') });
  return { turns, ratio: work.hub / cpuSeconds.hub / (work.plain / cpuSeconds.plain) };
}

function printResult(
  { name, unit, expected, expectedRate }: GuardRow,
  { turns, ratio, holds }: GuardResult,
): void {
  const rateOf = (side: Side) => formatNumber(median(turns.map((sample) => sample[side])));
  const best = Math.max(...turns.map(({ hub, plain }) => hub / plain));
  printLine(`${holds ? 'ok' : 'REGRESSED'}: ${name}`);
  printLine(
    `    work per CPU second: ratio ${formatNumber(ratio)}, expected ${expected}, at least ${expected * PASS_FRACTION}`,
  );
  printLine(
    `    hub ${rateOf('hub')}, plain Node ${rateOf('plain')} ${unit}; best ratio of ${turns.length} samples ${formatNumber(best)}, at least ${expectedRate * PASS_FRACTION}`,
  );
}
