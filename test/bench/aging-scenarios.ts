// Quiet topics that keep a year, with one segment and one leader epoch a day, against the same topics on their first day.
// Also the files that restarts leave in compacted and internal topics.
import { randomFillSync } from 'node:crypto';
import { cpSync, readdirSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { crc32c } from '../../storage/base/crc32c.ts';
import { segmentFileName } from '../../storage/files/file-names.ts';
import { BATCH_FRAME_BYTES, viewOf } from '../../storage/format/frame.ts';
import { type HubProcess, startHubProcess } from '../helpers/hub-process.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { append, openStore, PARTITION, record, withDirectory } from '../helpers/store-fixture.ts';
import { startOnce } from './hub-starts.ts';
import { createTopic } from './kafka-requests.ts';
import type { Bench, Probe, ProbeRun } from './probe.ts';

const TOPICS = 1_000;
const DAYS = 365;
/** The topics whose daily files the hub merges. The others are copies of the result, because each takes 0.6 s. */
const MERGED_TOPICS = 20;
/** The last days are written after the copying, so that the hub indexes and merges every topic. */
const LAST_DAYS = 2;
const DAY_MS = 86_400_000;
/** Gives a batch of 212 bytes, and so 74 MiB in all. */
const VALUE_BYTES = 97;
const FIRST_DAY = 'first day';
const CHECK_INTERVAL_MS = 1_000;
const EARLY = 'first restarts';
/** Enough for a partition to reach the number of segments at which merging starts. */
const RESTARTS = 10;
const RESTART_CHECK_INTERVAL_MS = 100;
const RESTART_TOML = `[storage]
check_interval = "${RESTART_CHECK_INTERVAL_MS}ms"
[[topic]]
name = "states"
config = { "cleanup.policy" = "compact" }
`;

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
  {
    name: 'most files in compacted and internal topics over further restarts',
    metric: 'segmentFiles',
    targets: [{ against: EARLY, metric: 'segmentFiles', atMost: 1.1 }],
    open: openRestarts,
  },
];

async function openAgedStarts({ directory, scale }: Bench): Promise<ProbeRun> {
  const topics = Math.ceil(TOPICS * scale);
  const batch = await sampleBatch();
  const [young, old] = [join(directory, 'young'), join(directory, 'old')];
  const nowMs = Date.now();
  for (const folder of [young, old]) await createTopics(folder, topics);
  writeDays(young, topics, batch, { from: 0, to: 1, firstDayMs: nowMs - DAY_MS });
  await maintain(young, () => true);
  await age(old, topics, batch, nowMs - DAYS * DAY_MS);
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
        diskPercent: (100 * allocatedBytes(join(old, 'data'), 'files')) / recordBytes,
        partitionKiB: allocatedBytes(dirname(partitionDirectory(old, 0)), 'files and directories') / 1024,
      }),
    },
    close: async () => {},
  };
}

/** Every round continues on the same directory. */
async function openRestarts({ directory }: Bench): Promise<ProbeRun> {
  let day = 0;
  const restart = async () => {
    let segmentFiles = 0;
    for (let count = 0; count < RESTARTS; count++) {
      const hub = await startHubProcess(directory, RESTART_TOML);
      await writeStates(hub, day++);
      await awaitMerges(hub, RESTART_CHECK_INTERVAL_MS, () => true);
      await hub.stop();
      const names = readdirSync(join(hub.dataDirectory, 'topics'), { recursive: true, encoding: 'utf8' });
      segmentFiles = Math.max(
        segmentFiles,
        names.filter((name) => /^(?:__|states).*\.log$/.test(name)).length,
      );
    }
    return { segmentFiles };
  };
  const early = await restart();
  return { runners: { [EARLY]: async () => early, hub: restart }, close: async () => {} };
}

/** Changes a session, a retained message and a compacted topic, which gets a key that is never replaced. */
async function writeStates({ mqttPort, adminUrl }: HubProcess, day: number): Promise<void> {
  const client = await mqttJsOn(mqttPort, 4, { clientId: 'device', clean: false });
  await client.subscribeAsync(`commands/${day}`, { qos: 1 });
  await client.publishAsync('plant/status', `${day}`, { qos: 1, retain: true });
  await client.endAsync();
  const response = await fetch(`${adminUrl}/api/v1/topics/states/records`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ key: `${day}`, value: 'on' }),
  });
  if (!response.ok) throw new Error(await response.text());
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

async function createTopics(directory: string, topics: number): Promise<void> {
  const hub = await startHubProcess(directory);
  const configs = [{ name: 'retention.ms', value: String((DAYS + 1) * DAY_MS) }];
  for (let topic = 0; topic < topics; topic++)
    await createTopic(hub.kafkaPort, `quiet-${topic}`, 1, 1, configs);
  await hub.stop();
}

async function age(directory: string, topics: number, batch: Buffer, firstDayMs: number): Promise<void> {
  const mergedTopics = Math.min(topics, MERGED_TOPICS);
  const days = DAYS - LAST_DAYS;
  writeDays(directory, mergedTopics, batch, { from: 0, to: days, firstDayMs });
  // The newest segment stays, and the first and the last of the others may have no neighbour of their age.
  await maintain(directory, ({ segments }) => segments >= mergedTopics * (days - 3));
  for (let topic = mergedTopics; topic < topics; topic++) {
    const options = { recursive: true, preserveTimestamps: true };
    cpSync(partitionDirectory(directory, 0), partitionDirectory(directory, topic), options);
  }
  writeDays(directory, topics, batch, { from: days, to: DAYS, firstDayMs });
  await maintain(directory, ({ merges }) => merges >= topics);
}

function partitionDirectory(directory: string, topic: number): string {
  return join(directory, 'data', 'topics', `quiet-${topic}`, '0');
}

/** Writes the segment files of 0.3.0 directly, because a year of restarts would take an hour. The values do not compress. */
function writeDays(
  directory: string,
  topics: number,
  batch: Buffer,
  { from, to, firstDayMs }: { readonly from: number; readonly to: number; readonly firstDayMs: number },
): void {
  const view = viewOf(batch);
  for (let day = from; day < to; day++) {
    const timeMs = firstDayMs + day * DAY_MS;
    // The hub's starts between two calls use up leader epochs too.
    const leaderEpoch = day + 1 + (from === 0 ? 0 : 2);
    // The positions are those of docs/internals/storage-format.md.
    for (const at of [0, BATCH_FRAME_BYTES]) view.setBigInt64(at, BigInt(day));
    for (const at of [36, 44, BATCH_FRAME_BYTES + 19]) view.setBigInt64(at, BigInt(timeMs));
    view.setUint32(52, leaderEpoch);
    randomFillSync(batch, batch.length - VALUE_BYTES);
    view.setUint32(18, crc32c(batch, view, 22, batch.length, crc32c(batch, view, 0, 18, 0)));
    for (let topic = 0; topic < topics; topic++) {
      const path = join(partitionDirectory(directory, topic), segmentFileName(leaderEpoch, day));
      writeFileSync(path, batch);
      utimesSync(path, timeMs / 1000, timeMs / 1000);
    }
  }
}

type IsEnough = (merged: { readonly merges: number; readonly segments: number }) => boolean;

async function maintain(directory: string, isEnough: IsEnough): Promise<void> {
  const hub = await startHubProcess(directory, `[storage]\ncheck_interval = "${CHECK_INTERVAL_MS}ms"\n`);
  await awaitMerges(hub, CHECK_INTERVAL_MS, isEnough);
  await hub.stop();
}

/** Waits until enough has been merged, and then until several maintenance cycles in a row have merged nothing. */
async function awaitMerges({ adminUrl }: HubProcess, intervalMs: number, isEnough: IsEnough): Promise<void> {
  for (let previous = -1, unchanged = 0; unchanged < 5;) {
    await delay(intervalMs);
    const metrics = await (await fetch(`${adminUrl}/metrics`)).text();
    const merges = Number(/^polylog_log_merges_total\S*"merged"\S* (.*)$/m.exec(metrics)![1]);
    const segments = Number(/^polylog_log_merged_segments_total\S* (.*)$/m.exec(metrics)![1]);
    unchanged = merges === previous && isEnough({ merges, segments }) ? unchanged + 1 : 0;
    previous = merges;
  }
}

/** Counts file system blocks. On ext4, a directory keeps the blocks that it needed for its most entries. */
function allocatedBytes(directory: string, counted: 'files' | 'files and directories'): number {
  return ['', ...readdirSync(directory, { recursive: true, encoding: 'utf8' })]
    .map((name) => statSync(join(directory, name)))
    .filter((status) => counted !== 'files' || status.isFile())
    .reduce((bytes, { blocks }) => bytes + 512 * blocks, 0);
}
