// Quiet topics that keep a year, with one segment and one leader epoch a day, against the same topics on their first day.
import { randomFillSync } from 'node:crypto';
import { readdirSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { crc32c } from '../../storage/base/crc32c.ts';
import { segmentFileName } from '../../storage/files/file-names.ts';
import { BATCH_FRAME_BYTES, viewOf } from '../../storage/format/frame.ts';
import { startHubProcess } from '../helpers/hub-process.ts';
import { append, openStore, PARTITION, record, withDirectory } from '../helpers/store-fixture.ts';
import { startOnce } from './hub-starts.ts';
import { createTopic } from './kafka-requests.ts';
import type { Bench, Probe, ProbeRun } from './probe.ts';

const TOPICS = 1_000;
const DAYS = 365;
const DAY_MS = 86_400_000;
/** Gives a batch of 212 bytes, and so 74 MiB in all. */
const VALUE_BYTES = 97;
const FIRST_DAY = 'first day';
const CHECK_INTERVAL_MS = 1_000;

export const agingScenarios: readonly Probe[] = [
  {
    name: 'start with 1,000 quiet topics after a year',
    metric: 'ms',
    targets: [
      { against: FIRST_DAY, metric: 'ms', atMost: 2 },
      { against: FIRST_DAY, metric: 'brokerResidentMiB', atMost: 1.3 },
      { metric: 'diskPercent', atMost: 150 },
    ],
    open: openAgedStarts,
  },
];

async function openAgedStarts({ directory, scale }: Bench): Promise<ProbeRun> {
  const topics = Math.ceil(TOPICS * scale);
  const batch = await sampleBatch();
  const [young, old] = [join(directory, 'young'), join(directory, 'old')];
  await fill(young, topics, 1, batch);
  await fill(old, topics, DAYS, batch);
  for (const folder of [young, old]) await maintain(folder);
  const start = async (folder: string) => {
    const { ms, cpuMs, mib } = await startOnce(folder);
    return { ms, cpuMs, brokerResidentMiB: mib };
  };
  const recordBytes = topics * DAYS * batch.length;
  return {
    runners: {
      [FIRST_DAY]: () => start(young),
      hub: async () => ({
        ...(await start(old)),
        diskPercent: (100 * allocatedBytes(join(old, 'data'))) / recordBytes,
      }),
    },
    close: async () => {},
  };
}

function sampleBatch(): Promise<Buffer> {
  return withDirectory(async (directory) => {
    const { store } = await openStore({ directory });
    const log = await store.openPartition(PARTITION);
    await append(log, [record(' '.repeat(VALUE_BYTES))]).flushed;
    const { bytes, start, end } = await log.read(0, 1, 1);
    const batch = Buffer.from(bytes.subarray(start, end));
    await store.close();
    return batch;
  });
}

/** Writes the segment files directly, because a year of restarts would take an hour. The values do not compress. */
async function fill(directory: string, topics: number, days: number, batch: Buffer): Promise<void> {
  const hub = await startHubProcess(directory);
  const configs = [{ name: 'retention.ms', value: String((DAYS + 1) * DAY_MS) }];
  for (let topic = 0; topic < topics; topic++)
    await createTopic(hub.kafkaPort, `quiet-${topic}`, 1, 1, configs);
  await hub.stop();
  const view = viewOf(batch);
  const nowMs = Date.now();
  for (let day = 0; day < days; day++) {
    const timeMs = nowMs - (days - day) * DAY_MS;
    const leaderEpoch = day + 1;
    // The positions are those of docs/storage-format.md.
    for (const at of [0, BATCH_FRAME_BYTES]) view.setBigInt64(at, BigInt(day));
    for (const at of [36, 44, BATCH_FRAME_BYTES + 19]) view.setBigInt64(at, BigInt(timeMs));
    view.setUint32(52, leaderEpoch);
    randomFillSync(batch, batch.length - VALUE_BYTES);
    view.setUint32(18, crc32c(batch, view, 22, batch.length, crc32c(batch, view, 0, 18, 0)));
    for (let topic = 0; topic < topics; topic++) {
      const path = join(
        directory,
        'data',
        'topics',
        `quiet-${topic}`,
        '0',
        segmentFileName(leaderEpoch, day),
      );
      writeFileSync(path, batch);
      utimesSync(path, timeMs / 1000, timeMs / 1000);
    }
  }
}

/** Runs the hub until several maintenance cycles in a row have merged nothing. */
async function maintain(directory: string): Promise<void> {
  const hub = await startHubProcess(directory, `[storage]\ncheck_interval = "${CHECK_INTERVAL_MS}ms"\n`);
  for (let previous = '', unchanged = 0; unchanged < 5; ) {
    await delay(CHECK_INTERVAL_MS);
    const metrics = await (await fetch(`${hub.adminUrl}/metrics`)).text();
    const merged = /^polylog_log_merged_segments_total.*$/m.exec(metrics)![0];
    unchanged = merged === previous ? unchanged + 1 : 0;
    previous = merged;
  }
  await hub.stop();
}

/** Counts file system blocks, including those of directories. */
function allocatedBytes(directory: string): number {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' });
  return names.reduce((bytes, name) => bytes + 512 * statSync(join(directory, name)).blocks, 0);
}
