// Entry point of `npm run bench:features`; see test/bench/README.md. Times each feature at two sizes.
import { writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { killChildrenExcept } from '../../helpers/child.ts';
import { OWN_CHECKOUT, temporaryDirectory } from '../../helpers/hub-process.ts';
import { describeMachine } from '../machine.ts';
import { cpuMicroseconds } from '../measured-hub.ts';
import { childrenCpuSeconds } from '../process-usage.ts';
import { printJson, printLine } from '../report.ts';
import { formatNumber, rounded } from '../statistics.ts';
import { DELIVERY_FEATURES } from './delivery-features.ts';
import { DEVICE_FEATURES } from './device-features.ts';
import { LOG_FEATURES } from './log-features.ts';
import { type Feature, Site } from './site.ts';

const FEATURES = { ...LOG_FEATURES, ...DEVICE_FEATURES, ...DELIVERY_FEATURES };
const GROWTH = 10;
const READS = 3;

interface Cost {
  readonly wallMs: number;
  readonly cpuMs: number;
}

const { values } = parseArgs({
  options: {
    only: { type: 'string', default: '' },
    against: { type: 'string', multiple: true, default: [] },
    json: { type: 'string' },
  },
});

async function costOf({ pids }: Site, work: () => Promise<unknown>): Promise<Cost> {
  const cpuMs = (): number =>
    pids.reduce((sum, pid) => sum + cpuMicroseconds(pid) / 1000, 1000 * childrenCpuSeconds(process.pid));
  const before = { cpuMs: cpuMs(), wallMs: performance.now() };
  await work();
  return { wallMs: rounded(performance.now() - before.wallMs), cpuMs: rounded(cpuMs() - before.cpuMs) };
}

/** Returns the cost of each step. A step with a wrong result has no cost, and fails the run. */
async function runCase(feature: Feature, checkout: string, size: number): Promise<Map<string, Cost>> {
  const { path, remove } = temporaryDirectory();
  const site = new Site(checkout, path);
  const costs = new Map<string, Cost>();
  const fail = (error: Error): void => {
    process.exitCode = 1;
    printLine(`FAILED in ${checkout} with ${size} items: ${error.stack}`);
  };
  const repeated = (count: number) => async (name: string, work: () => Promise<unknown>) => {
    for (let round = 0; round < count; round++) {
      const cost = await costOf(site, work).catch(fail);
      if (cost === undefined) return void costs.delete(name);
      if (cost.cpuMs < (costs.get(name)?.cpuMs ?? Infinity)) costs.set(name, cost);
    }
  };
  await feature.run(site, size, { once: repeated(1), read: repeated(READS) }).catch(fail);
  await killChildrenExcept(new Set());
  remove();
  return costs;
}

function printCells(name: string, cells: readonly string[], suffix = ''): void {
  printLine(`${name.padEnd(34)}${cells.map((cell) => cell.padStart(11)).join('')}  ${suffix}`.trimEnd());
}

printJson(describeMachine());
const rows: object[] = [];
for (const [name, feature] of Object.entries(FEATURES)) {
  if (!new RegExp(values.only).test(name)) continue;
  const { size } = feature;
  printCells(`\n${name}: ${size} and ${GROWTH * size}`, [
    'wall ms',
    'CPU ms',
    'wall ms',
    'CPU ms',
    'CPU ratio',
    'µs/item',
  ]);
  const sides = [];
  for (const checkout of [OWN_CHECKOUT, ...values.against].map((path) => resolve(path)))
    sides.push({
      checkout,
      smalls: await runCase(feature, checkout, size),
      larges: await runCase(feature, checkout, GROWTH * size),
    });
  for (const step of sides[0]!.smalls.keys())
    for (const { checkout, smalls, larges } of sides) {
      const [small, large] = [smalls.get(step), larges.get(step)];
      if (small === undefined || large === undefined) continue;
      const ratio = rounded(large.cpuMs / small.cpuMs);
      const figures = [
        small.wallMs,
        small.cpuMs,
        large.wallMs,
        large.cpuMs,
        ratio,
        (1000 * large.cpuMs) / (GROWTH * size),
      ];
      printCells(step, figures.map(formatNumber), checkout === OWN_CHECKOUT ? '' : checkout);
      rows.push({ feature: name, step, checkout, size, small, large, ratio });
    }
}
if (values.json !== undefined) writeFileSync(values.json, `${JSON.stringify(rows, null, 2)}\n`);
