// The measurements of `npm run bench:stack` and `npm run bench:capacity`.
import { setTimeout as sleep } from 'node:timers/promises';
import { sum } from '../../../storage/base/sum.ts';
import { until } from '../../helpers/wait.ts';
import { mainThreadCpuSeconds, processCpuSeconds, residentMiB, workerCpuSeconds } from '../process-usage.ts';
import { percentile } from '../statistics.ts';
import { ATTEMPTS_MAX, repeatIfStolen } from '../stolen-time.ts';
import type { Fleet } from './fleet.ts';
import { searchHighestFactor } from './rate-search.ts';
import type { FleetTarget } from './target.ts';

const TIMEOUT_MS = 120_000;
const SUSTAINED_SHARE = 0.95;
const SUSTAINED_P99_MS = 500;
const ABSENCE_MS = 5000;
const STEP_MS = 3000;
const RAMP_FIRST_FACTOR = 3;
const RAMP_STEP = 1.3;
const RAMP_SHARE_MIN = 0.85;

export type Figures = Record<string, number>;
export type Stage = keyof Stages;

export class Stages {
  readonly #target: FleetTarget;
  readonly #fleet: Fleet;

  constructor(target: FleetTarget, fleet: Fleet) {
    this.#target = target;
    this.#fleet = fleet;
  }

  async warmUp(durationMs: number): Promise<Figures> {
    await this.#runTraffic(2, durationMs);
    return {};
  }

  async steady(durationMs: number): Promise<Figures> {
    // Only here: the crash relies on the order of commands, and the rate search on their batching.
    this.#fleet.overlapsCommands = true;
    const round = await repeatIfStolen(() => this.#runTraffic(1, durationMs));
    this.#fleet.overlapsCommands = false;
    const { cpuShare, memoryMiB, readingsMs, commandsMs } = round.result;
    return {
      'Memory (MiB)': memoryMiB,
      'CPU (% of a core)': 100 * cpuShare,
      'Stolen time (%)': round.stolenPercent,
      ...(!round.isDisturbed && latencyFigures('Device to backend', readingsMs)),
      ...(!round.isDisturbed && latencyFigures('Backend to device', commandsMs)),
    };
  }

  async highestRate(): Promise<Figures> {
    let best = { rate: 0, cpuShare: 0, clientCpuShare: 0 };
    let stolenPercent = 0;
    const isSustained = async (factor: number, attempts = ATTEMPTS_MAX): Promise<boolean> => {
      const { result: step, ...round } = await repeatIfStolen(() => this.#runTraffic(factor, STEP_MS), 1);
      const hasPassed =
        step.rate >= SUSTAINED_SHARE * factor * this.#fleet.messagesPerSecond &&
        [step.readingsMs, step.commandsMs].every((times) => percentile(times, 0.99) < SUSTAINED_P99_MS);
      // Stolen time can only make a step fail.
      if (!hasPassed && round.isDisturbed && attempts > 1) return isSustained(factor, attempts - 1);
      if (hasPassed) best = step;
      else stolenPercent = Math.max(stolenPercent, round.stolenPercent);
      return hasPassed;
    };
    await searchHighestFactor(isSustained);
    return {
      'Highest sustained rate (messages/s)': best.rate,
      'CPU at that rate (% of a core)': 100 * best.cpuShare,
      "The clients' CPU at that rate (% of a core)": 100 * best.clientCpuShare,
      'Stolen time in the worst failed step (%)': stolenPercent,
    };
  }

  /**
   * Raises the rate until the deliveries fall behind, and measures the step that delivered most. Latency does not count,
   * because threads that share two cores delay each other long before any of them is busy.
   */
  async capacity(stepMs: number): Promise<Figures> {
    const steps = [];
    for (let factor = RAMP_FIRST_FACTOR; ; factor *= RAMP_STEP) {
      const { result, ...round } = await repeatIfStolen(() => this.#runTraffic(factor, stepMs));
      steps.push({ ...result, ...round });
      if (result.deliveredRate < RAMP_SHARE_MIN * factor * this.#fleet.messagesPerSecond) break;
    }
    const best = steps.reduce((a, b) => (b.deliveredRate > a.deliveredRate ? b : a));
    const busiest = best.nodes.reduce((a, b) => (b.mainShare > a.mainShare ? b : a));
    return {
      ...(!best.isDisturbed && {
        'Messages per CPU second of the busiest main thread': best.deliveredRate / busiest.mainShare,
        'Messages delivered per second': best.deliveredRate,
        'That main thread (% of a core)': 100 * busiest.mainShare,
        "Its worker threads' CPU time for each of its seconds": busiest.workerShare / busiest.mainShare,
        'Servers and clients (% of a core)': 100 * (best.cpuShare + best.clientCpuShare),
      }),
      'Stolen time (%)': best.stolenPercent,
    };
  }

  /** Kills the process that the devices connect to, while a tenth of them are away and have commands queued. */
  async crash(): Promise<Figures> {
    const [target, fleet] = [this.#target, this.#fleet];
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

  /** The latencies cover every message, including those that arrive after the traffic has stopped. */
  async #runTraffic(factor: number, durationMs: number) {
    const fleet = this.#fleet;
    const { readings, commands } = fleet;
    const { pids } = this.#target;
    const usage = () => ({
      seconds: performance.now() / 1000,
      servers: sum(pids, processCpuSeconds),
      mainThreads: pids.map(mainThreadCpuSeconds),
      workers: pids.map(workerCpuSeconds),
      clients: processCpuSeconds(process.pid),
      sent: readings.sent + commands.sent,
      received: readings.received + commands.received,
    });
    const before = usage();
    fleet.startTraffic(factor);
    await sleep(durationMs);
    const after = usage();
    const perSecond = (select: (totals: typeof after) => number) =>
      (select(after) - select(before)) / (after.seconds - before.seconds);
    const memoryMiB = sum(pids, residentMiB);
    await fleet.stopTraffic();
    await until(
      'the messages have all arrived',
      () => fleet.missing === 0 && readings.received === readings.sent,
      TIMEOUT_MS,
    );
    return {
      cpuShare: perSecond(({ servers }) => servers),
      clientCpuShare: perSecond(({ clients }) => clients),
      nodes: pids.map((_, index) => ({
        mainShare: perSecond(({ mainThreads }) => mainThreads[index]!),
        workerShare: perSecond(({ workers }) => workers[index]!),
      })),
      rate: perSecond(({ sent }) => sent),
      deliveredRate: perSecond(({ received }) => received),
      memoryMiB,
      readingsMs: readings.takeLatencies(),
      commandsMs: commands.takeLatencies(),
    };
  }
}

/** A rare pause hides behind the p99. */
function latencyFigures(direction: string, timesMs: Float64Array): Figures {
  const shares = Object.entries({ median: 0.5, p99: 0.99, 'p99.9': 0.999, maximum: 1 });
  return Object.fromEntries(
    shares.map(([name, share]) => [`${direction}, ${name} (ms)`, percentile(timesMs, share)]),
  );
}
