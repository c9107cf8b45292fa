// The measurements of `npm run bench:stack`.
import { setTimeout as sleep } from 'node:timers/promises';
import { sum } from '../../../storage/base/sum.ts';
import { run } from '../../helpers/child.ts';
import { until } from '../../helpers/wait.ts';
import { processCpuSeconds, residentMiB } from '../process-usage.ts';
import { percentile } from '../statistics.ts';
import type { Fleet } from './fleet.ts';
import { searchHighestFactor } from './rate-search.ts';
import type { FleetTarget } from './target.ts';

const TIMEOUT_MS = 120_000;
const SUSTAINED_SHARE = 0.95;
const SUSTAINED_P99_MS = 500;
const ABSENCE_MS = 5000;
const STEP_MS = 3000;
/** The JVM needs far longer than V8 to compile its hot code. */
const WARM_UP_MS = 75_000;

export type Figures = Record<string, number>;

export interface System {
  readonly name: string;
  readonly target: FleetTarget;
  readonly fleet: Fleet;
  /** The figures of each round. */
  readonly runs: Figures[];
}

/**
 * Fills in each system's `runs`. The systems alternate, so that a change in the machine's speed affects all of them.
 * The crashes come last, because a restarted process is cold.
 */
export async function measureFigures(
  systems: readonly System[],
  steadyMs: number,
  rounds: number,
): Promise<void> {
  for (const { target, fleet } of systems) {
    await fleet.connect(TIMEOUT_MS);
    await runTraffic(target, fleet, 2, Math.min(WARM_UP_MS, 5 * steadyMs));
  }
  for (const measure of [measureSteadily, findHighestRate, crash])
    for (let round = 0; round < rounds; round++)
      for (const { target, fleet, runs } of systems) {
        // Otherwise this system's flushes would wait for the previous one's dirty pages.
        await run('sync', []);
        runs[round] = { ...runs[round], ...(await measure(target, fleet, steadyMs)) };
      }
}

async function measureSteadily(target: FleetTarget, fleet: Fleet, steadyMs: number): Promise<Figures> {
  // Only here: the crash relies on the order of commands, and the rate search on their batching.
  fleet.overlapsCommands = true;
  const { cpuShare, memoryMiB, readingsMs, commandsMs } = await runTraffic(target, fleet, 1, steadyMs);
  fleet.overlapsCommands = false;
  return {
    'Memory (MiB)': memoryMiB,
    'CPU (% of a core)': 100 * cpuShare,
    ...latencyFigures('Device to backend', readingsMs),
    ...latencyFigures('Backend to device', commandsMs),
  };
}

/** A rare pause hides behind the p99. */
function latencyFigures(direction: string, timesMs: Float64Array): Figures {
  const shares = Object.entries({ median: 0.5, p99: 0.99, 'p99.9': 0.999, maximum: 1 });
  return Object.fromEntries(
    shares.map(([name, share]) => [`${direction}, ${name} (ms)`, percentile(timesMs, share)]),
  );
}

/** The latencies cover every message, including those that arrive after the traffic has stopped. */
async function runTraffic(target: FleetTarget, fleet: Fleet, factor: number, durationMs: number) {
  const { readings, commands } = fleet;
  const usage = () => ({
    seconds: performance.now() / 1000,
    servers: sum(target.pids, processCpuSeconds),
    clients: processCpuSeconds(process.pid),
    sent: readings.sent + commands.sent,
  });
  const before = usage();
  fleet.startTraffic(factor);
  await sleep(durationMs);
  const after = usage();
  const perSecond = (key: keyof typeof after) =>
    (after[key] - before[key]) / (after.seconds - before.seconds);
  const memoryMiB = sum(target.pids, residentMiB);
  await fleet.stopTraffic();
  await until(
    'the messages have all arrived',
    () => fleet.missing === 0 && readings.received === readings.sent,
    TIMEOUT_MS,
  );
  return {
    cpuShare: perSecond('servers'),
    clientCpuShare: perSecond('clients'),
    rate: perSecond('sent'),
    memoryMiB,
    readingsMs: readings.takeLatencies(),
    commandsMs: commands.takeLatencies(),
  };
}

async function findHighestRate(target: FleetTarget, fleet: Fleet): Promise<Figures> {
  let best = { rate: 0, cpuShare: 0, clientCpuShare: 0 };
  await searchHighestFactor(async (factor) => {
    const step = await runTraffic(target, fleet, factor, STEP_MS);
    const isSustained =
      step.rate >= SUSTAINED_SHARE * factor * fleet.messagesPerSecond &&
      [step.readingsMs, step.commandsMs].every((times) => percentile(times, 0.99) < SUSTAINED_P99_MS);
    if (isSustained) best = step;
    return isSustained;
  });
  return {
    'Highest sustained rate (messages/s)': best.rate,
    'CPU at that rate (% of a core)': 100 * best.cpuShare,
    "The clients' CPU at that rate (% of a core)": 100 * best.clientCpuShare,
  };
}

/** Kills the process that the devices connect to, while a tenth of them are away and have commands queued. */
async function crash(target: FleetTarget, fleet: Fleet): Promise<Figures> {
  const earlier = { readings: fleet.readings.missing, commands: fleet.commands.missing };
  await target.save?.();
  const absent = fleet.devices.filter((_, index) => index % 10 === 0);
  for (const device of absent) device.stop();
  fleet.startTraffic();
  await sleep(ABSENCE_MS);
  await target.stopNode('SIGKILL');
  await target.startNode();
  for (const device of absent) device.start();
  await until('the fleet has returned', () => fleet.isOnline, TIMEOUT_MS);
  await fleet.stopTraffic();
  // Each direction is ordered, so a message that is missing after these last two is lost.
  const lastReading = fleet.readings.sent;
  fleet.devices[0]!.sendReading();
  await until('the last command is acknowledged', () => fleet.broadcast());
  await until(
    'the last messages have arrived',
    () => fleet.readings.hasReceived(lastReading) && fleet.devices.every((device) => device.hasBroadcast),
    TIMEOUT_MS,
  );
  return {
    'Acknowledged readings lost at kill -9': fleet.readings.missing - earlier.readings,
    'Acknowledged commands lost at kill -9': fleet.commands.missing - earlier.commands,
  };
}
