// How fast a sink copies one partition's backlog to a real server, beside a plain client that writes the same data.
import { setTimeout as sleep } from 'node:timers/promises';
import { stringify } from 'smol-toml';
import type { SinkView } from '../../protocols/port/index.ts';
import { type HubProcess, startHubProcess } from '../helpers/hub-process.ts';
import { addressOf } from '../helpers/ports.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import { prepareKafkaBroker, startKafkaBroker } from '../interop/kafka-broker.ts';
import { POSTGRES_PASSWORD, preparePostgres, startPostgres } from '../interop/postgres-server.ts';
import { JVM_OPTIONS } from './peers.ts';
import type { Probe } from './probe.ts';
import { processCpuSeconds } from './process-usage.ts';
import type { Load, Result } from './scenario.ts';

const TOPIC = 'plant';
const POSTGRES_RECORDS = 200_000;
const KAFKA_RECORDS = 1_000_000;
const ROWS_PER_INSERT = 1000;
const POLL_MS = 10;

const startSinkHub = (directory: string, keys: object): Promise<HubProcess> =>
  startHubProcess(
    directory,
    stringify({ topic: [{ name: TOPIC }], sink: [{ name: 'out', topics: [TOPIC], ...keys }] }),
  );

async function awaitWritten({ adminUrl }: HubProcess, count: number): Promise<void> {
  for (; ; await sleep(POLL_MS)) {
    const { items } = (await (await fetch(`${adminUrl}/api/v1/sinks`)).json()) as { items: [SinkView] };
    const [{ written, error, lastRejection }] = items;
    if (error !== null || lastRejection !== null)
      throw new Error(`the sink failed: ${error ?? lastRejection?.reason}`);
    if (written >= count) return;
  }
}

/** Waits for the first copy of the topic, and returns a runner that rewinds the sink and times another. */
async function copyRunner(hub: HubProcess, records: number): Promise<() => Promise<Result>> {
  let copies = 1;
  await awaitWritten(hub, records);
  return async () => {
    const before = { ms: performance.now(), cpuSeconds: processCpuSeconds(hub.pid) };
    const response = await fetch(`${hub.adminUrl}/api/v1/sinks/out:reset`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ to: 'earliest' }),
    });
    if (!response.ok) throw new Error(await response.text());
    await awaitWritten(hub, ++copies * records);
    return {
      ...rateSince(before.ms, records),
      brokerCpuSeconds: processCpuSeconds(hub.pid) - before.cpuSeconds,
    };
  };
}

function rateSince(startMs: number, records: number): Result {
  return { records, recordsPerSecond: Math.round((1000 * records) / (performance.now() - startMs)) };
}

async function produceReadings({ kafkaPort }: HubProcess, batches: number): Promise<void> {
  const producer = await RawKafka.connect(kafkaPort);
  for (let batch = 0; batch < batches; batch++) {
    const records = Array.from({ length: ROWS_PER_INSERT }, (_none, device) => ({
      key: Buffer.from(`plant/${device}/temp`),
      value: Buffer.from(
        JSON.stringify({ device, sequence: batch, celsius: 15 + device / 100, state: 'running' }),
      ),
      headers: [],
    }));
    const { error } = await producer.produce(TOPIC, 0, recordBatch(records));
    if (error !== 0) throw new Error(`Produce failed with error ${error}`);
  }
  producer.close();
}

const postgres: Probe = {
  name: 'PostgreSQL sink, JSON readings',
  metric: 'recordsPerSecond',
  targets: [{ against: 'batched INSERT', metric: 'recordsPerSecond', atLeast: 0.5 }],
  async open({ directory, scale }) {
    const problem = await preparePostgres();
    if (problem !== undefined) throw new Error(problem);
    const batches = Math.ceil((POSTGRES_RECORDS * scale) / ROWS_PER_INSERT);
    const records = batches * ROWS_PER_INSERT;
    const server = await startPostgres();
    const hub = await startSinkHub(directory, {
      url: server.url,
      password: POSTGRES_PASSWORD,
      table: 'readings',
    });
    await produceReadings(hub, batches);
    const copy = await copyRunner(hub, records);

    // The baseline inserts the sink's own rows with a prepared statement, from parameters that are ready beforehand.
    const rows = await server.query('SELECT * FROM readings ORDER BY "offset"');
    const tuples = rows
      .slice(0, ROWS_PER_INSERT)
      .map((row, index) => `(${row.map((_value, column) => `$${index * row.length + column + 1}`)})`);
    const inserts = Array.from({ length: batches }, (_none, batch) => ({
      name: 'insert',
      text: `INSERT INTO readings VALUES ${tuples}`,
      values: rows.slice(batch * ROWS_PER_INSERT, (batch + 1) * ROWS_PER_INSERT).flat(),
    }));
    const client = await server.connect();
    const insertAll = async (): Promise<Result> => {
      const startMs = performance.now();
      for (const insert of inserts) await client.query(insert);
      return rateSince(startMs, records);
    };
    const onEmptyTable = (measure: () => Promise<Result>) => () =>
      client.query('TRUNCATE readings').then(measure);
    return {
      runners: { 'batched INSERT': onEmptyTable(insertAll), hub: onEmptyTable(copy) },
      async close() {
        await Promise.all([client.end(), hub.stop()]);
        await server.stop();
      },
    };
  },
};

const PRODUCER_PERF: Load = {
  generator: 'producer-perf',
  args: ['--record-size', '100', '--command-property', 'acks=all', 'compression.type=lz4'],
};

const kafka: Probe = {
  name: 'Kafka sink, 100 B',
  metric: 'recordsPerSecond',
  targets: [{ against: 'producer-perf', metric: 'recordsPerSecond', atLeast: 0.5 }],
  async open({ directory, scale, generators }) {
    const problem = generators.missing('producer-perf') ?? (await prepareKafkaBroker());
    if (problem !== undefined) throw new Error(problem);
    const records = Math.ceil(KAFKA_RECORDS * scale);
    const target = await startKafkaBroker({}, JVM_OPTIONS);
    const hub = await startSinkHub(directory, {
      url: `kafka://${addressOf(target.port)}`,
      topic_prefix: 'edge.',
    });
    const produceTo = (kafkaPort: number, { pid }: { readonly pid: number }): Promise<Result> =>
      generators.run(PRODUCER_PERF, {
        broker: { name: '', kafkaPort, pid, stop: target.stop },
        topic: TOPIC,
        records,
      });
    await produceTo(hub.kafkaPort, hub);
    return {
      runners: { 'producer-perf': () => produceTo(target.port, target), hub: await copyRunner(hub, records) },
      async close() {
        await hub.stop();
        await target.stop();
      },
    };
  },
};

export const sinkScenarios: readonly Probe[] = [postgres, kafka];
