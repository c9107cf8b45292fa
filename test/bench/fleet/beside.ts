// Entry point of `npm run bench:beside`; see test/bench/README.md. Prints the fleet's latencies beside each bulk load.
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { killChildrenExcept, runningChildren } from '../../helpers/child.ts';
import { OWN_CHECKOUT, takeUnexpectedExits, temporaryDirectory } from '../../helpers/hub-process.ts';
import { keepDefaultIoThreads } from '../../helpers/io-threads.ts';
import { until } from '../../helpers/wait.ts';
import { Generators } from '../generators.ts';
import { describeMachine } from '../machine.ts';
import { builtProgramOf } from '../paired/other-checkout.ts';
import { rendezvous } from '../paired/rendezvous.ts';
import { processCpuSeconds } from '../process-usage.ts';
import { formatNumber, percentile } from '../statistics.ts';
import { ATTEMPTS_MAX, NO_LATENCY, repeatIfStolen, type Watched } from '../stolen-time.ts';
import { BulkClients, TIMEOUT_MS } from './bulk-clients.ts';
import { BULK_LOADS, type BulkLoad } from './bulk-loads.ts';
import { Fleet } from './fleet.ts';
import { startHubTarget } from './hub-target.ts';
import { integerOption } from './options.ts';

const WARM_UP_MS = 10_000;
/** The share of a core, above the fleet's own, below which the hub has finished a load's background work. */
const IDLE_MARGIN = 0.25;
const COLUMNS = [
  'Beside',
  'Command, median (ms)',
  'Command, p99 (ms)',
  'Reading, p99 (ms)',
  'Load (s)',
  'Until idle (s)',
  'CPU (s)',
  'MQTT deliveries',
  'Stolen time (%)',
];

const { values } = parseArgs({
  options: {
    devices: { type: 'string', default: '2000' },
    memory: { type: 'string', default: '4096' },
    only: { type: 'string', default: '' },
    pair: { type: 'string' },
    json: { type: 'string' },
    checkout: { type: 'string', default: OWN_CHECKOUT },
  },
});
const devices = integerOption(values, 'devices', 1);
const memoryMiB = integerOption(values, 'memory', 128);
const program = builtProgramOf(values.checkout);
const loads = BULK_LOADS.filter(({ name }) => new RegExp(values.only).test(name));
if (loads.length === 0) throw new Error(`No row's name matches "${values.only}".`);

const awaitPair = rendezvous(values.pair, TIMEOUT_MS);
const printRow = (cells: readonly string[]) => process.stdout.write(`| ${cells.join(' | ')} |\n`);

async function cpuShare(pid: number, seconds: number): Promise<number> {
  const before = processCpuSeconds(pid);
  await sleep(1000 * seconds);
  return (processCpuSeconds(pid) - before) / seconds;
}

/** The window slides, because consecutive windows would round each duration up to whole seconds. */
async function awaitIdle(pid: number, fleetShare: number): Promise<void> {
  const samples: { seconds: number; cpuSeconds: number }[] = [];
  const isIdle = () => {
    const last = { seconds: performance.now() / 1000, cpuSeconds: processCpuSeconds(pid) };
    const first = samples.findLast(({ seconds }) => seconds <= last.seconds - 1);
    samples.push(last);
    if (first === undefined) return false;
    return (last.cpuSeconds - first.cpuSeconds) / (last.seconds - first.seconds) < fleetShare + IDLE_MARGIN;
  };
  await until('the hub is idle', isIdle, TIMEOUT_MS);
}

/** Slow subscribers can leave the hub idle before it has delivered everything. */
async function countDeliveries(clients: BulkClients): Promise<number> {
  return Number(
    /records_delivered_total\{.*sink="mqtt".*\} (\S+)/.exec(String(await clients.get('metrics')))?.[1],
  );
}

async function measure(
  load: BulkLoad,
  fleet: Fleet,
  clients: BulkClients,
  pid: number,
  fleetShare: number,
): Promise<Watched<{ readonly latenciesMs: number[]; readonly costs: number[] }>> {
  const children = runningChildren();
  await load.prepare?.(clients);
  await awaitIdle(pid, 0);
  await clients.run('sync');
  const earlierDeliveries = await countDeliveries(clients);
  await awaitPair();
  const round = await repeatIfStolen(async () => {
    const [startMs, earlierCpuSeconds] = [performance.now(), processCpuSeconds(pid)];
    const elapsedSeconds = () => (performance.now() - startMs) / 1000;
    fleet.startTraffic();
    await load.work(clients);
    const loadSeconds = elapsedSeconds();
    await load.settle?.(clients);
    await awaitIdle(pid, fleetShare);
    const costs = [loadSeconds, elapsedSeconds(), processCpuSeconds(pid) - earlierCpuSeconds];
    costs.push((await countDeliveries(clients)) - earlierDeliveries);
    const { commandsMs, readingsMs } = await fleet.stopAndTakeLatencies(TIMEOUT_MS);
    const latenciesMs = [
      percentile(commandsMs, 0.5),
      percentile(commandsMs, 0.99),
      percentile(readingsMs, 0.99),
    ];
    return { latenciesMs, costs };
  }, 1);
  await killChildrenExcept(children);
  await awaitPair();
  return round;
}

/** Returns the loads that are to be repeated. They need a new hub, because a load can compress or compact its data only once. */
async function measureOnNewHub(selected: readonly BulkLoad[], mayRepeat: boolean): Promise<BulkLoad[]> {
  const directory = mkdtempSync(join(scratch.path, 'hub-'));
  const generators = await Generators.build(directory);
  const target = await startHubTarget({
    directory,
    program,
    nodes: 1,
    unrelatedPartitions: 0,
    usesTls: false,
    usesPasswords: false,
    memoryMiB,
    connections: devices + 10_000,
    toml: '[storage]\ncheck_interval = "2s"\n[[listener]]\nname = "http"\nprotocol = "http"\nbind = "127.0.0.1:0"',
  });
  const hub = target.hubs[0]!;
  const clients = new BulkClients(hub, program, generators, directory);
  const fleet = await Fleet.open(target, {
    devices,
    readsSettings: false,
    retryMs: 1000,
    readingsPerSecond: 200,
    commandsPerSecond: 100,
    unrelatedPerSecond: 0,
  });
  fleet.overlapsCommands = true;
  await fleet.connect(TIMEOUT_MS);
  await awaitPair();
  fleet.startTraffic();
  await sleep(WARM_UP_MS);
  const fleetShare = await cpuShare(hub.pid, 3);
  await fleet.stopAndTakeLatencies(TIMEOUT_MS);
  const disturbed: BulkLoad[] = [];
  for (const load of selected) {
    const { result, stolenPercent, isDisturbed } = await measure(load, fleet, clients, hub.pid, fleetShare);
    if (isDisturbed && mayRepeat) {
      disturbed.push(load);
      continue;
    }
    // Paired runs lose the same time, so their ratio still holds.
    const hasLatency = !isDisturbed || values.pair !== undefined;
    const figures = [
      ...result.latenciesMs.map((ms) => (hasLatency ? ms : undefined)),
      ...result.costs,
      stolenPercent,
    ];
    printRow([
      load.name,
      ...figures.map((figure) => (figure === undefined ? NO_LATENCY : formatNumber(figure))),
    ]);
    results.push(Object.fromEntries([load.name, ...figures].map((cell, index) => [COLUMNS[index], cell])));
  }
  await fleet.close();
  await target.close();
  return disturbed;
}

keepDefaultIoThreads();
process.stdout.write(`${JSON.stringify(describeMachine(memoryMiB * 2 ** 20))}\n\n`);
printRow(COLUMNS);
printRow(COLUMNS.map(() => '---'));
const scratch = temporaryDirectory();
const results: object[] = [];
try {
  let pending: readonly BulkLoad[] = loads;
  for (let attempt = 1; pending.length > 0; attempt++)
    pending = await measureOnNewHub(pending, attempt < ATTEMPTS_MAX && values.pair === undefined);
  if (values.json !== undefined) writeFileSync(values.json, JSON.stringify(results));
} finally {
  for (const report of takeUnexpectedExits()) process.stderr.write(`${report}\n`);
  await killChildrenExcept(new Set());
  scratch.remove();
}
// The clients would otherwise keep reconnecting.
process.exit(0);
