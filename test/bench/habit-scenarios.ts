// The cost of one operation for common habits of MQTT devices, beside Mosquitto. Every round starts new brokers.
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { type Habit, oneShot, ownRoot, requests, sleepers } from './habits.ts';
import { cpuMicroseconds, whenQuiet } from './measured-hub.ts';
import { MqttConnection } from './mqtt-work.ts';
import { type Broker, startHub } from './peers.ts';
import type { Probe, Runner } from './probe.ts';
import { peakResidentMiB, transferredBytes } from './process-usage.ts';
import type { Metric, Result } from './scenario.ts';

const COSTS: readonly Metric[] = ['writtenBytesPerOperation', 'readBytesPerOperation', 'peakResidentMiB'];

export const habitScenarios: readonly Probe[] = [
  habitProbe('sleepers: wake, report, take a command, leave', sleepers, 10_000),
  {
    ...habitProbe('100,000 sleeping devices', sleepers, 100_000, [...COSTS, 'startCpuMs']),
    isLong: true,
    isOnce: true,
  },
  habitProbe('one-shot: connect, publish, leave', oneShot, 20_000),
  habitProbe('requests: a response topic for each request', requests, 10_000),
  habitProbe("own-root: a device's first connection", ownRoot, 500),
];

function habitProbe(name: string, habit: Habit, operations: number, otherMetrics = COSTS): Probe {
  return {
    name,
    metric: 'cpuMicrosecondsPerOperation',
    otherMetrics,
    targets: [],
    skipsWarmUp: true,
    async open(bench) {
      const count = Math.ceil(operations * bench.scale);
      const runners: Record<string, Runner> = {
        async hub() {
          const directory = mkdtempSync(join(bench.directory, 'hub-'));
          const costs = await measureHabit(await startShippedHub(directory), habit, count);
          const start = otherMetrics.includes('startCpuMs') ? await measureStart(directory) : {};
          rmSync(directory, { recursive: true });
          return { ...costs, ...start };
        },
      };
      for (const peer of await bench.peers('mosquitto'))
        runners[peer.name] = async () => measureHabit(await peer.start(bench.directory), habit, count);
      return { runners, close: async () => undefined };
    },
  };
}

const startShippedHub = (directory: string) => startHub(directory, withShippedSettings());

/** Includes the background work that follows the operations. Stops the broker, which closes the remaining clients. */
async function measureHabit({ mqttPort, pid, stop }: Broker, habit: Habit, count: number): Promise<Result> {
  const usage = () => whenQuiet(pid).then(() => ({ cpu: cpuMicroseconds(pid), ...transferredBytes(pid) }));
  try {
    const work = await habit(mqttPort!, count);
    const before = await usage();
    await work();
    const after = await usage();
    return {
      cpuMicrosecondsPerOperation: (after.cpu - before.cpu) / count,
      writtenBytesPerOperation: (after.written - before.written) / count,
      readBytesPerOperation: (after.read - before.read) / count,
      peakResidentMiB: peakResidentMiB(pid),
    };
  } finally {
    await stop();
  }
}

async function measureStart(directory: string): Promise<Result> {
  const { mqttPort, pid, stop } = await startShippedHub(directory);
  try {
    await MqttConnection.open(mqttPort!, { clientId: 'first' });
    return { startCpuMs: cpuMicroseconds(pid) / 1000 };
  } finally {
    await stop();
  }
}
