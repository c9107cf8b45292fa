// Entry point of `npm run bench:parquet`; see test/bench/README.md. A Parquet sink catches up on a month of readings,
// beside DuckDB's COPY of the same readings from JSON lines.
import { appendFileSync, globSync, mkdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { stringify } from 'smol-toml';
import { sum } from '../../storage/base/sum.ts';
import { run } from '../helpers/child.ts';
import { hubConfigText, startConfiguredHub, temporaryDirectory } from '../helpers/hub-process.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import { until } from '../helpers/wait.ts';
import { polylog } from '../interop/parquet-sink.ts';
import { duckdbProgram, preparePythonWithParquet } from '../interop/python.ts';
import { SeededRandom } from '../simulation/random.ts';
import { heapOptions } from './fleet/nodes.ts';
import { integerOption } from './fleet/options.ts';
import { childrenCpuSeconds, mainThreadCpuSeconds, processCpuSeconds } from './process-usage.ts';

const DEVICES = 1000;
const MONTH_MS = 30 * 86_400_000;
/** Longer than the sink keeps its thread and its helper process. */
const IDLE_MS = 25_000;
const TYPES = { celsius: 'double', humidity: 'int64', battery: 'int64', rssi: 'int64', ok: 'boolean' };

const { values } = parseArgs({
  options: {
    records: { type: 'string', default: '3000000' },
    partitions: { type: 'string', default: '1' },
    memory: { type: 'string', default: '4096' },
    typed: { type: 'boolean', default: false },
  },
});
const batches = Math.ceil(integerOption(values, 'records', 1) / DEVICES);
const partitions = integerOption(values, 'partitions', 1);
const memoryMiB = integerOption(values, 'memory', 128);
const rows = batches * DEVICES;
const problem = await preparePythonWithParquet();
if (problem !== undefined) throw new Error(problem);

const { path, remove } = temporaryDirectory();
const [lake, lines, config] = ['lake', 'readings.jsonl', 'polylog.toml'].map((name) => join(path, name));
const columns = [
  { name: 'time', from: 'time' },
  { name: 'device', from: 'level.2' },
  ...Object.entries(TYPES).map(([name, type]) => ({ name, type, from: `value.${name}` })),
];
const sink = { name: 'lake', topics: ['plant'], url: `file://${lake}`, ...(values.typed && { columns }) };
mkdirSync(lake);
appendFileSync(
  config,
  hubConfigText(
    join(path, 'data'),
    stringify({ topic: [{ name: 'plant', partitions }], sink: [sink] }),
  ).replace('[server]', `[server]\nmemory_limit = "${memoryMiB}MiB"`),
);
const hub = await startConfiguredHub(path, config, heapOptions(memoryMiB));

async function produce(): Promise<void> {
  const random = new SeededRandom(1);
  const producer = await RawKafka.connect(hub.kafkaPort);
  const startMs = Date.now() - MONTH_MS;
  for (let batch = 0; batch < batches; batch++) {
    const readings = Array.from({ length: DEVICES }, (_none, device) => ({
      key: `plant/device-${device}/telemetry`,
      time: Math.floor(startMs + (batch * MONTH_MS) / batches) + 10 * device + random.below(10),
      value: {
        celsius: (180 + random.below(100)) / 10,
        humidity: 30 + random.below(40),
        battery: 100 - (device % 60),
        rssi: -50 - random.below(40),
        ok: true,
      },
    }));
    const records = readings.map(({ key, value }) => ({
      key: Buffer.from(key),
      value: Buffer.from(JSON.stringify(value)),
      headers: [['mqtt.qos', Buffer.from('1')] as const],
    }));
    const timestampsMs = readings.map(({ time }) => time);
    const { error } = await producer.produce(
      'plant',
      batch % partitions,
      recordBatch(records, { timestampsMs }),
    );
    if (error !== 0) throw new Error(`Produce failed with error ${error}`);
    appendFileSync(lines, readings.map((reading) => `${JSON.stringify(reading)}\n`).join(''));
  }
  producer.close();
}

/** The memory of the hub and its children, without the mapped files that they share. */
function memoryMiBNow(): number {
  const read = (file: string): string => {
    try {
      return readFileSync(file, 'utf8');
    } catch {
      return ''; // it has ended
    }
  };
  const children = globSync(`/proc/${hub.pid}/task/*/children`).flatMap(
    (file) => read(file).match(/\d+/g) ?? [],
  );
  return (
    sum([hub.pid, ...children], (pid) =>
      Number(/RssAnon:\s*(\d+)/.exec(read(`/proc/${pid}/status`))?.[1] ?? 0),
    ) / 1024
  );
}

const hubCpuSeconds = () => processCpuSeconds(hub.pid) + childrenCpuSeconds(hub.pid);
const bytesPerRow = (pattern: string) => sum(globSync(pattern), (file) => statSync(file).size) / rows;
const printRow = (...cells: (string | number)[]) => process.stdout.write(`| ${cells.join(' | ')} |\n`);

try {
  await polylog(hub, 'sinks pause lake');
  await produce();
  await sleep(IDLE_MS);
  await until(
    'the hub is idle',
    async () => {
      const before = hubCpuSeconds();
      await sleep(1000);
      return hubCpuSeconds() - before < 0.03;
    },
    300_000,
  );
  const before = { cpu: hubCpuSeconds(), main: mainThreadCpuSeconds(hub.pid), memory: memoryMiBNow() };
  let peakMiB = 0;
  const sampler = setInterval(() => {
    peakMiB = Math.max(peakMiB, memoryMiBNow());
  }, 50);
  await polylog(hub, 'sinks resume lake');
  await polylog(hub, 'sinks flush lake');
  clearInterval(sampler);
  const [ownSeconds, mainSeconds] = [
    hubCpuSeconds() - before.cpu,
    mainThreadCpuSeconds(hub.pid) - before.main,
  ];
  const childSeconds = childrenCpuSeconds(hub.pid);
  await sleep(IDLE_MS);
  const cpuSeconds = ownSeconds + childrenCpuSeconds(hub.pid) - childSeconds;

  printRow('Writer', 'Rows per CPU second', 'Bytes per row', 'More MiB while writing', 'More MiB when idle');
  printRow(...Array(5).fill('---'));
  printRow(
    `The sink (${Math.round((100 * mainSeconds) / cpuSeconds)}% on the main thread)`,
    Math.round(rows / cpuSeconds),
    bytesPerRow(`${lake}/plant/*/*.parquet`).toFixed(1),
    Math.round(peakMiB - before.memory),
    Math.round(memoryMiBNow() - before.memory),
  );

  const duckdb = (sql: string) =>
    run(duckdbProgram(), ['-csv', '-noheader', '-c', sql], { timeoutMs: 300_000 });
  const written = Number(await duckdb(`SELECT count(*) FROM '${lake}/plant/*/*.parquet'`));
  if (written !== rows) throw new Error(`The files have ${written} rows instead of ${rows}`);
  const valueType = values.typed
    ? `STRUCT(${Object.entries(TYPES).map((column) => column.join(' '))})`
    : 'JSON';
  const startSeconds = childrenCpuSeconds(process.pid);
  await duckdb(`COPY (SELECT key, epoch_ms(time) AS time, ${values.typed ? 'value.*' : 'value'}, epoch_ms(time)::date AS date
    FROM read_ndjson('${lines}', columns = {key: 'VARCHAR', time: 'BIGINT', value: '${valueType}'}))
    TO '${path}/duckdb' (FORMAT parquet, COMPRESSION zstd, PARTITION_BY (date))`);
  const rate = Math.round(rows / (childrenCpuSeconds(process.pid) - startSeconds));
  printRow("DuckDB's COPY", rate, bytesPerRow(`${path}/duckdb/*/*.parquet`).toFixed(1), '', '');
} finally {
  await hub.stop();
  remove();
}
