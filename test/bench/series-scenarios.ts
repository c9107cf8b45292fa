// History queries over a day of 1,000 devices that report every 10 s, beside PostgreSQL with the sink's default table.
// `--scale` shortens the day. Both sides are loaded directly, since publishing the readings would take the whole day.

import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { encodeAttributes } from '../../protocols/mqtt/wire/records/record-mapping.ts';
import type { SeriesResponse } from '../../src/admin/series/schemas.ts';
import { DEFAULT_COLUMNS } from '../../src/features/sinks/writers/postgres-rows.ts';
import { EXTRACT_DIRECTORY } from '../../src/series/extracts/names.ts';
import { startHub } from '../helpers/hub.ts';
import { type HubProcess, startHubProcess } from '../helpers/hub-process.ts';
import { preparePostgres, startPostgres } from '../interop/postgres-server.ts';
import type { Bench, Probe, Runner } from './probe.ts';
import { childrenCpuSeconds, parentOf, processCpuSeconds } from './process-usage.ts';
import { printLine } from './report.ts';
import type { Result } from './scenario.ts';

const DEVICES = 1000;
const INTERVAL_MS = 10_000;
const DAY_MS = 86_400_000;
const DEVICE = 'plant/7/temp';
const FIRST_QUERY = 'Series, first query of one device';
const END_MS = Math.floor(Date.now() / INTERVAL_MS) * INTERVAL_MS;

const spanOf = (scale: number): number => Math.ceil((DAY_MS * scale) / INTERVAL_MS) * INTERVAL_MS;
const readingsOf = (scale: number): number => (spanOf(scale) / INTERVAL_MS) * DEVICES;
/** A temperature from 20 to 29.9 that changes irregularly. PostgreSQL's rows use the same formula. */
const tenthsOf = (index: number): number => 200 + (((index * 7919) % 10_007) % 100);

let loaded: Promise<string> | undefined;

/** Resolves with the hub's directory, which all rows share. */
function loadHub({ suiteDirectory, scale }: Bench): Promise<string> {
  loaded ??= fill(join(suiteDirectory, 'day'), scale);
  return loaded;
}

/** Stores what MQTT publishes store. At 100 messages per second each gets a batch of its own, which is the slowest to scan. */
async function fill(directory: string, scale: number): Promise<string> {
  mkdirSync(directory, { recursive: true });
  const { broker, stop } = await startHub(directory, '[storage]\ncheck_interval = "1s"\n');
  await broker.hub.topics.create({ name: 'plant', partitions: 1, replicationFactor: 1, config: {} });
  const partition = broker.hub.topics.partition('plant', 0)!;
  const devices = Array.from({ length: DEVICES }, (_, device) => {
    const topic = Buffer.from(`plant/${device}/temp`);
    const clientId = Buffer.from(`sensor-${device}`);
    return { topic, attributes: encodeAttributes({ topic, clientId, qos: 1, retain: false, packetId: 0 }) };
  });
  const values = Array.from({ length: 300 }, (_, tenths) =>
    Buffer.from(`{"celsius":${tenths / 10},"battery":87}`),
  );
  const startMs = END_MS - spanOf(scale);
  for (let index = 0; index < readingsOf(scale); index++) {
    const { topic, attributes } = devices[index % DEVICES]!;
    const value = values[tenthsOf(index)]!;
    const appended = partition.append({ acks: 'flushed' }, (writer) => {
      writer.startRecord(startMs + (index * INTERVAL_MS) / DEVICES, topic, 0, topic.length, 0);
      writer.endRecord(value, 0, value.length, attributes);
    });
    if (appended.refused !== undefined) throw new Error(appended.message);
    if (index % 50_000 === 0) await appended.acknowledged;
  }
  // Closed segments are compressed, as they would be after a day.
  const isRaw = ({ active, diskBytes, byteSize }) => !active && diskBytes >= byteSize;
  while ((await partition.segments()).some(isRaw)) await sleep(200);
  const mebibytes = (bytes: number): number => Math.round(bytes / 2 ** 20);
  printLine(
    `series: ${readingsOf(scale)} readings, ${mebibytes(partition.byteSize)} MiB, ${mebibytes(partition.diskBytes)} MiB on disk`,
  );
  await stop();
  return directory;
}

/** The rows are those that a sink writes. The table is unlogged to load faster, which does not change its reads. */
async function openPostgres(scale: number): Promise<{ query: Runner; close(): Promise<void> }> {
  const server = await startPostgres();
  const client = await server.connect();
  const columns = Object.entries(DEFAULT_COLUMNS).map(([name, type]) => `"${name}" ${type}`);
  const startSeconds = (END_MS - spanOf(scale)) / 1000;
  await client.query(`CREATE UNLOGGED TABLE readings (${columns.join(', ')})`);
  await client.query(`INSERT INTO readings (topic, partition, "offset", time, key, mqtt_topic, headers, value)
    SELECT 'plant', 0, n, to_timestamp(${startSeconds} + n * ${INTERVAL_MS / DEVICES / 1000}::float8), name, name,
      ('[{"name":"mqtt.client-id","value":"sensor-' || n % ${DEVICES} || '"},{"name":"mqtt.qos","value":"1"}]')::jsonb,
      ('{"celsius":' || (200 + n * 7919 % 10007 % 100) / 10::float8 || ',"battery":87}')::jsonb
    FROM (SELECT n, 'plant/' || n % ${DEVICES} || '/temp' AS name
      FROM (SELECT generate_series(0::bigint, ${readingsOf(scale) - 1}) AS n) AS numbers) AS source`);
  await client.query('VACUUM ANALYZE readings');
  const text = `SELECT date_bin('5 minutes', time, 'epoch') AS bucket, count(*), min(c), max(c), avg(c),
      (array_agg(c ORDER BY time))[1] AS first, (array_agg(c ORDER BY time DESC))[1] AS last
    FROM (SELECT time, (value->>'celsius')::float8 AS c FROM readings
      WHERE mqtt_topic = '${DEVICE}' AND time >= to_timestamp(${startSeconds})) AS device
    GROUP BY bucket ORDER BY bucket`;
  const { pid } = (await client.query('SELECT pg_backend_pid() AS pid')).rows[0];
  // Parallel workers are children of the server, and have exited when the query returns.
  const cpuSeconds = (): number => processCpuSeconds(pid) + childrenCpuSeconds(parentOf(pid));
  return {
    async query() {
      const [startedAtMs, cpuBefore] = [performance.now(), cpuSeconds()];
      const { rows } = await client.query(text);
      const ms = performance.now() - startedAtMs;
      requireCount(rows, readingsOf(scale) / DEVICES);
      return { ms, cpuMs: 1000 * (cpuSeconds() - cpuBefore) };
    },
    close: () => client.end().then(server.stop),
  };
}

function requireCount(points: readonly { count: number | string }[], expected: number): void {
  const count = points.reduce((sum, point) => sum + Number(point.count), 0);
  if (count !== expected) throw new Error(`the query found ${count} of ${expected} readings`);
}

/** Queries the last `spanMs`, a multiple of the interval. Repeats a query that reaches its time limit. */
async function query({ adminPort, pid }: HubProcess, filter: string, spanMs: number): Promise<Result> {
  const parameters = new URLSearchParams({
    filter,
    field: 'celsius',
    from: `${END_MS - spanMs}`,
    step: '5m',
  });
  const [startedAtMs, cpuSeconds] = [performance.now(), processCpuSeconds(pid)];
  for (;;) {
    const response = await fetch(`http://127.0.0.1:${adminPort}/api/v1/series?${parameters}`);
    const text = await response.text();
    const result = {
      ms: performance.now() - startedAtMs,
      cpuMs: 1000 * (processCpuSeconds(pid) - cpuSeconds),
    };
    if (!response.ok) throw new Error(text);
    if (response.headers.get('polylog-partial') === 'time') continue;
    // Parsing a large response here would delay the client whose latency is being measured.
    bodies.push({ text, expected: (spanMs / INTERVAL_MS) * (filter.includes('+') ? DEVICES : 1) });
    return result;
  }
}

/** The responses that have yet to be checked. */
const bodies: { text: string; expected: number }[] = [];

/** Runs `measure` on a hub that has just started, so that nothing is cached but the files. Then checks its responses. */
async function onNewHub(
  bench: Bench,
  measure: (hub: HubProcess) => Promise<Result>,
  keepsDiskCache = false,
): Promise<Result> {
  if (!keepsDiskCache)
    rmSync(join(await loadHub(bench), 'data', EXTRACT_DIRECTORY), { recursive: true, force: true });
  const hub = await startHubProcess(await loadHub(bench));
  try {
    const result = await measure(hub);
    for (const { text, expected } of bodies.splice(0))
      requireCount(
        (JSON.parse(text) as SeriesResponse).series.flatMap(({ points }) => points),
        expected,
      );
    return result;
  } finally {
    await hub.stop();
  }
}

/** Queries another device, and waits for the disk cache that this builds. */
async function buildCache(hub: HubProcess, scale: number): Promise<Result> {
  const result = await query(hub, 'plant/8/temp', spanOf(scale));
  const [startedAtMs, cpuSeconds] = [performance.now(), processCpuSeconds(hub.pid)];
  const metric = async (name: string): Promise<number> => {
    const text = await (await fetch(`http://127.0.0.1:${hub.adminPort}/metrics`)).text();
    return Number(new RegExp(`^polylog_series_disk_cache_${name} (.*)`, 'm').exec(text)?.[1]);
  };
  while (await metric('building')) await sleep(500);
  const cost = `${((performance.now() - startedAtMs) / 1000).toFixed(1)} s and ${(processCpuSeconds(hub.pid) - cpuSeconds).toFixed(1)} CPU seconds`;
  printLine(
    `series: a disk cache of ${((await metric('bytes')) / 2 ** 20).toFixed(1)} MiB, built in ${cost}`,
  );
  return result;
}

async function openBaseline(bench: Bench): ReturnType<Probe['open']> {
  const problem = await preparePostgres();
  if (problem !== undefined) printLine(`bench: ${problem}`);
  await loadHub(bench);
  const postgres = problem === undefined ? await openPostgres(bench.scale) : undefined;
  return {
    runners: { ...(postgres && { PostgreSQL: postgres.query }) },
    close: async () => postgres?.close(),
  };
}

const first: Probe = {
  name: FIRST_QUERY,
  metric: 'ms',
  targets: [{ against: 'PostgreSQL', metric: 'ms', atMost: 1 }],
  async open(bench) {
    const { runners, close } = await openBaseline(bench);
    const hub = () => onNewHub(bench, (process) => query(process, DEVICE, spanOf(bench.scale)));
    return { runners: { ...runners, hub }, close };
  },
};

const cached: Probe = {
  name: 'Series, first query of another device with the disk cache',
  metric: 'ms',
  targets: [{ against: 'PostgreSQL', metric: 'ms', atMost: 1 / 3 }],
  async open(bench) {
    const { runners, close } = await openBaseline(bench);
    await onNewHub(bench, (process) => buildCache(process, bench.scale));
    const day = (process: HubProcess, device = DEVICE) => query(process, device, spanOf(bench.scale));
    const hub = () =>
      onNewHub(bench, (process) => day(process, 'plant/8/temp').then(() => day(process)), true);
    return { runners: { ...runners, 'hub after a restart': () => onNewHub(bench, day, true), hub }, close };
  },
};

export const seriesScenarios: readonly Probe[] = [first, cached];
