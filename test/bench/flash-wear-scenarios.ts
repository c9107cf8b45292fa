// The bytes that small retained messages write to flash storage.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { connectAsync } from 'mqtt';
import { edgeSections } from '../../src/cli/init/profiles.ts';
import { startHubProcess } from '../helpers/hub-process.ts';
import type { Probe } from './probe.ts';
import type { Result } from './scenario.ts';

const WEAR_TOPICS = 20;
const WEAR_INTERVAL_MS = 50;
/** One minute, which includes every periodic flush and journal checkpoint. */
const WEAR_MESSAGES = 1200;
/** Enough for the segment to reach the size at which it is preallocated. */
const PREALLOCATION_WARM_UP_MESSAGES = 2000;
const SECTOR_BYTES = 512;
const RELAXED = '[storage]\nflush_messages = 100000\n';
/** Each publishes one reading per second. */
const EDGE_DEVICES = 100;
const EDGE_WARM_UP_MS = 20_000;
const EDGE_MEASURED_MS = 60_000;

const kibPerReading = (gigabytesPerDay: number): number =>
  Number(((gigabytesPerDay * 1e9) / 86_400 / EDGE_DEVICES / 1024).toFixed(2));

export const flashWearScenarios: readonly Probe[] = [
  probe('flash wear per retained message, durable', 'writtenKiB', 4.5, (directory) =>
    measureWear(directory, '', 'process'),
  ),
  probe('flash wear per retained message, relaxed', 'writtenKiB', 1, (directory) =>
    measureWear(directory, RELAXED, 'process'),
  ),
  probe('flash wear at the device in steady state, durable', 'writtenKiB', undefined, (directory) =>
    measureWear(directory, '', 'device'),
  ),
  probe('flash wear at the device in steady state, relaxed', 'writtenKiB', undefined, (directory) =>
    measureWear(directory, RELAXED, 'device'),
  ),
  probe('flash wear of the edge profile, QoS 1', 'writtenKiB', kibPerReading(25), (directory) =>
    measureEdgeWear(directory, 1),
  ),
  probe('flash wear of the edge profile, QoS 0', 'writtenKiB', kibPerReading(6), (directory) =>
    measureEdgeWear(directory, 0),
  ),
];

function probe(
  name: string,
  metric: Probe['metric'],
  atMost: number | undefined,
  measure: (directory: string) => Promise<Result>,
): Probe {
  return {
    name,
    metric,
    targets: atMost === undefined ? [] : [{ metric, atMost }],
    isOnce: true,
    async open(bench) {
      const directory = mkdtempSync(join(bench.directory, 'wear-'));
      return {
        runners: { hub: () => measure(directory) },
        close: async () => rmSync(directory, { recursive: true }),
      };
    },
  };
}

/**
 * Publishes 40-byte QoS 0 messages.
 * @param counter `process` counts the pages that the hub dirties in a new segment. It cannot measure a preallocated
 *   one, where Linux may charge a whole 64 KiB folio for each page written. `device` counts every write to the disk,
 *   including file system metadata, so nothing else may be using it.
 */
async function measureWear(
  directory: string,
  config: string,
  counter: 'process' | 'device',
): Promise<Result> {
  const hub = await startHubProcess(directory, config, ['mqtt']);
  try {
    const client = await connectAsync(`mqtt://127.0.0.1:${hub.mqttPort}`, {
      clientId: 'sensor',
      reconnectPeriod: 0,
    });
    const publish = async (messages: number, intervalMs: number): Promise<void> => {
      for (let index = 0; index < messages; index++) {
        client.publish(`site/${index % WEAR_TOPICS}`, 'x'.repeat(40), { retain: true });
        await delay(intervalMs);
      }
    };
    const writtenBytes = () =>
      counter === 'process' ? dirtiedBytes(hub.pid) : deviceWrittenBytes(directory);
    if (counter === 'device') await publish(PREALLOCATION_WARM_UP_MESSAGES, WEAR_INTERVAL_MS / 10);
    await publish(3 * WEAR_TOPICS, WEAR_INTERVAL_MS);
    const warmUpBytes = writtenBytes();
    await publish(WEAR_MESSAGES, WEAR_INTERVAL_MS);
    return { writtenKiB: (writtenBytes() - warmUpBytes) / WEAR_MESSAGES / 1024 };
  } finally {
    await hub.stop();
  }
}

/** Publishes 100-byte readings, evenly spread, and counts every write to the disk. Nothing else may be using it. */
async function measureEdgeWear(directory: string, qos: 0 | 1): Promise<Result> {
  const hub = await startHubProcess(directory, await edgeSections(), ['mqtt']);
  const timers: NodeJS.Timeout[] = [];
  try {
    let readings = 0;
    for (let device = 0; device < EDGE_DEVICES; device++) {
      const client = await connectAsync(`mqtt://127.0.0.1:${hub.mqttPort}`, { reconnectPeriod: 0 });
      const publish = () => client.publish(`site/${device}`, 'x'.repeat(100), { qos }, () => readings++);
      const phaseMs = (device * 1000) / EDGE_DEVICES;
      const start = () => timers.push(setInterval(publish, 1000));
      timers.push(setTimeout(start, 1000 - (Date.now() % 1000) + phaseMs));
    }
    await delay(EDGE_WARM_UP_MS);
    const warmUp = { bytes: deviceWrittenBytes(directory), readings };
    await delay(EDGE_MEASURED_MS);
    return {
      writtenKiB: (deviceWrittenBytes(directory) - warmUp.bytes) / (readings - warmUp.readings) / 1024,
    };
  } finally {
    for (const timer of timers) clearTimeout(timer);
    await hub.stop();
  }
}

function dirtiedBytes(pid: number): number {
  return Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))![1]);
}

/** Writes out all dirty pages first, so that they count where they were dirtied. */
function deviceWrittenBytes(directory: string): number {
  execFileSync('sync', ['--file-system', directory]);
  const { dev } = statSync(directory);
  const device = `${(dev >> 8) & 0xfff}:${(dev & 0xff) | ((dev >>> 12) & 0xfff00)}`;
  const fields = readFileSync(`/sys/dev/block/${device}/stat`, 'utf8').trim().split(/\s+/);
  return Number(fields[6]) * SECTOR_BYTES;
}
