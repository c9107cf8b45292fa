// Takes a fleet through its first connection, a network outage, a crash and a clean restart.
import { setTimeout as sleep } from 'node:timers/promises';
import { peakResidentMiB, processCpuSeconds, residentMiB } from '../process-usage.ts';
import { percentile } from '../statistics.ts';
import { repeatIfStolen } from '../stolen-time.ts';
import { findsSilent, listsExactly } from './device-list.ts';
import type { Fleet } from './fleet.ts';
import type { FleetTarget } from './target.ts';

const POLL_MS = 50;
/** Covers the acknowledgements, receipts and session writes that follow a delivery. */
const SETTLE_MS = 2500;

export interface PhaseOptions {
  readonly steadyMs: number;
  readonly outageMs: number;
  readonly timeoutMs: number;
  /** The hub's `mqtt.silent_after`, or 0. */
  readonly silentAfterMs: number;
}

export interface PhaseResult {
  readonly phase: string;
  readonly passed: boolean;
  readonly seconds: number;
  /** Covers only the server processes that run at the end of the phase. */
  readonly cpuSeconds: number;
  readonly stolenPercent: number;
  /** The highest resident size of any of them, since its start. */
  readonly peakMiB: number;
  readonly residentMiB: number;
  /** With `--heap`, in phases without a restart. */
  readonly fullCollections?: number;
  readonly allocatedBytes?: number;
  readonly promotedBytes?: number;
  readonly attempts: number;
  /** Messages that were acknowledged and not received. Under traffic, this includes those on their way. */
  readonly missing: number;
}

export async function* runPhases(
  target: FleetTarget,
  fleet: Fleet,
  options: PhaseOptions,
): AsyncGenerator<PhaseResult> {
  const { devices } = fleet;
  const measure = (phase: string, work: () => Promise<boolean>) => measurePhase(target, fleet, phase, work);
  const reaches = async (isDone: () => boolean): Promise<boolean> => {
    const deadlineMs = performance.now() + options.timeoutMs;
    while (!isDone() && performance.now() < deadlineMs) await sleep(POLL_MS);
    return isDone();
  };
  const connectAll = (): Promise<boolean> => {
    for (const device of devices) device.start();
    return reaches(() => fleet.isSettled);
  };

  yield measure('first connection', connectAll);
  yield measureSteadyTraffic(target, fleet, options);
  await sleep(SETTLE_MS);
  yield measure('broadcast', async () => {
    await fleet.broadcast();
    return reaches(() => devices.every((device) => device.hasBroadcast));
  });
  yield measure('after broadcast', () => sleep(SETTLE_MS).then(() => fleet.isOnline));
  if (target.get !== undefined)
    yield measure('device list', () => listsExactly(target, 'connected', devices));
  if (options.silentAfterMs > 0) {
    const half = devices.filter((_, index) => index % 2 === 0);
    const timeoutMs = options.silentAfterMs + options.timeoutMs;
    yield measure('silence of half the fleet', () => findsSilent(target, devices, half, timeoutMs));
    yield measure('end of the silence', () => findsSilent(target, devices, [], timeoutMs));
  }
  fleet.startTraffic();
  yield measure('outage', async () => {
    for (const device of devices) device.stop();
    await sleep(options.outageMs);
    return reaches(() => fleet.reportedOnline.size === 0);
  });
  await fleet.stopTraffic();
  yield measure('return from outage', connectAll);

  const isCluster = target.pids.length > 1;
  for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
    fleet.startTraffic();
    await sleep(options.steadyMs / 4);
    if (signal === 'SIGKILL') await target.stopNode(signal);
    else yield measure('clean stop', () => target.stopNode(signal));
    yield measure(`return from ${signal}`, async () => {
      // In a cluster, the devices move to the other nodes once they have seen their sockets close.
      await (isCluster ? sleep(POLL_MS) : target.startNode());
      return reaches(() => fleet.isOnline);
    });
    await fleet.stopTraffic();
    yield measure(`delivery after ${signal}`, () => reaches(() => fleet.isSettled));
    if (isCluster) await target.startNode();
  }
}

/** Beyond the p95, a short phase shows only whether a full garbage collection fell into it. */
async function measureSteadyTraffic(
  target: FleetTarget,
  fleet: Fleet,
  { steadyMs, timeoutMs }: PhaseOptions,
): Promise<PhaseResult> {
  fleet.overlapsCommands = true;
  const { result, stolenPercent, isDisturbed } = await repeatIfStolen(async () => {
    fleet.startTraffic();
    const phase = await measurePhase(target, fleet, 'steady traffic', () =>
      sleep(steadyMs).then(() => fleet.isOnline),
    );
    await fleet.stopTraffic();
    return { phase, times: phase.passed ? await fleet.stopAndTakeLatencies(timeoutMs) : undefined };
  });
  fleet.overlapsCommands = false;
  if (result.times === undefined) return result.phase;
  const { readingsMs, commandsMs } = result.times;
  const shares = isDisturbed ? [] : Object.entries({ P50: 0.5, P95: 0.95, P99: 0.99, P999: 0.999, Max: 1 });
  const figures = Object.fromEntries([
    ['messages', readingsMs.length + commandsMs.length],
    ...shares.map(([name, share]) => [`reading${name}Ms`, percentile(readingsMs, share)]),
    ...shares.map(([name, share]) => [`command${name}Ms`, percentile(commandsMs, share)]),
  ]);
  return { ...result.phase, stolenPercent, ...figures };
}

async function measurePhase(
  target: FleetTarget,
  fleet: Fleet,
  phase: string,
  work: () => Promise<boolean>,
): Promise<PhaseResult> {
  const countAttempts = () => fleet.devices.reduce((sum, { attempts }) => sum + attempts, 0);
  const earlierAttempts = countAttempts();
  const heapBefore = await target.heapReport?.();
  const earlierCpu = new Map(target.pids.map((pid) => [pid, processCpuSeconds(pid)]));
  const startMs = performance.now();
  const { result: isDone, stolenPercent } = await repeatIfStolen(work, 1);
  const seconds = (performance.now() - startMs) / 1000;
  const heap = earlierCpu.has(target.pids[0]!) ? await target.heapReport?.() : undefined;
  return {
    phase,
    passed: isDone && fleet.devices.every(({ lostSessions }) => lostSessions === 0),
    seconds,
    stolenPercent,
    cpuSeconds: target.pids.reduce(
      (sum, pid) => sum + processCpuSeconds(pid) - (earlierCpu.get(pid) ?? 0),
      0,
    ),
    peakMiB: Math.max(0, ...target.pids.map(peakResidentMiB)),
    residentMiB: Math.max(0, ...target.pids.map(residentMiB)),
    ...(heap &&
      heapBefore && {
        fullCollections: heap.fullCollections - heapBefore.fullCollections,
        allocatedBytes: heap.allocatedBytes - heapBefore.allocatedBytes,
        promotedBytes: heap.promotedBytes - heapBefore.promotedBytes,
      }),
    attempts: countAttempts() - earlierAttempts,
    missing: fleet.missing,
  };
}
