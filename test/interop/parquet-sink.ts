// Spark, DuckDB, pyarrow, pandas and Polars read a Parquet sink's files, from a directory and from SeaweedFS.
import { deepEqual, match } from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'smol-toml';
import { run } from '../helpers/child.ts';
import { type HubProcess, OWN_PROGRAM, startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import type { InteropCase } from './case.ts';
import { duckdbProgram, pythonWithParquet, pythonWithSpark } from './python.ts';
import { BUCKET, S3_KEYS, startSeaweedFs } from './seaweedfs.ts';

type Row = Record<string, unknown>;

export const polylog = async ({ adminUrl }: HubProcess, line: string): Promise<string> =>
  String(
    await run(process.execPath, [OWN_PROGRAM, ...line.split(' '), '--admin', adminUrl], {
      timeoutMs: 300_000,
    }),
  );

/** The rows that each reader finds in a directory, or with an endpoint below a prefix, by partition and offset. */
export async function readTables(path: string, endpoint?: string): Promise<[string, Row[]][]> {
  const args = endpoint === undefined ? [path] : [`${BUCKET}/${path}`, endpoint, ...Object.values(S3_KEYS)];
  const tables = JSON.parse(
    String(await pythonWithParquet(join(import.meta.dirname, 'read-parquet.py'), args)),
  );
  return Object.entries<Row[]>(tables).map(([reader, rows]) => [
    reader,
    rows.sort((a, b) => Number(a.partition) - Number(b.partition) || Number(a.offset) - Number(b.offset)),
  ]);
}

const DAY_MS = 86_400_000;
const START_MS = Date.UTC(2026, 0, 2);
const TYPES = { s: 'string', b: 'boolean', i: 'int64', d: 'double', t: 'timestamp' };
/** Each is alone in its day's file, so some files have only NULL in a column. */
const VALUES = [
  Buffer.from('{}'),
  Buffer.from('{"s":"é😀","b":true,"i":-7,"d":21.5,"t":"2026-01-02T03:04:05.678900987Z"}'),
  null,
  Buffer.from([0xff, 0]),
  Buffer.from('online'),
];

export const parquetReaders: InteropCase = {
  name: 'Parquet sink: each reader finds one table in a directory and in S3',
  needs: ['python-parquet', 'python-spark', 'seaweedfs'],
  timeoutMs: 420_000,
  async run() {
    const { path, remove } = temporaryDirectory();
    const [whole, typed, server] = ['whole', 'typed', 'server'].map((name) => join(path, name));
    for (const directory of [whole, typed, server]) mkdirSync(directory);
    const s3 = await startSeaweedFs(server);
    const columns = [
      { name: 'offset', from: 'offset' },
      ...Object.entries(TYPES).map(([name, type]) => ({ name, type, from: `value.${name}` })),
    ];
    const sink = [
      { name: 'whole', url: `file://${whole}` },
      { name: 'typed', url: `file://${typed}`, columns },
      { name: 'cloud', url: `s3://${BUCKET}/hub`, endpoint: s3.endpoint, ...S3_KEYS },
    ].map((keys) => ({ ...keys, topics: ['plant'] }));
    const hub = await startHubProcess(path, stringify({ topic: [{ name: 'plant' }], sink }));
    try {
      const producer = await RawKafka.connect(hub.kafkaPort);
      const records = VALUES.map((value) => ({ key: Buffer.from('k'), value, headers: [] }));
      const timestampsMs = VALUES.map((_value, day) => START_MS + day * DAY_MS);
      await producer.produce('plant', 0, recordBatch(records, { timestampsMs }));
      producer.close();
      match(await polylog(hub, 'sinks test cloud'), /is writable, and belongs to this sink/);
      for (const { name } of sink) await polylog(hub, `sinks flush ${name}`);

      const dates = timestampsMs.map((timeMs) => new Date(timeMs).toISOString().slice(0, 10));
      const expected = VALUES.map((value, offset) => ({
        topic: 'plant',
        partition: 0,
        offset,
        time: `${dates[offset]}T00:00:00+00:00`,
        key: 'k',
        key_bytes: null,
        mqtt_topic: null,
        headers: '[]',
        value: offset < 2 ? String(value) : null,
        value_bytes: offset > 2 ? value!.toString('hex') : null,
        value_text: offset === 4 ? 'online' : null,
        date: dates[offset],
      }));
      const tables = [
        ...(await readTables(join(whole, 'plant'))),
        ...(await readTables('hub/plant', s3.endpoint)),
      ];
      for (const [reader, rows] of tables) deepEqual({ reader, rows }, { reader, rows: expected });

      const nulls = { s: null, b: null, i: null, d: null, t: null };
      const fields = { s: 'é😀', b: true, i: -7, d: 21.5, t: '2026-01-02T03:04:05.678901+00:00' };
      const typedRows = [nulls, fields, nulls].map((row, offset) => ({
        offset,
        ...row,
        date: dates[offset],
      }));
      for (const [reader, rows] of await readTables(join(typed, 'plant')))
        deepEqual({ reader, rows }, { reader, rows: typedRows });

      const query = `SELECT DISTINCT compression, stats_null_count IS NOT NULL FROM parquet_metadata('${whole}/plant/*/*');
        SELECT count(*), sum((value->>'d')::double) FROM '${whole}/**/*.parquet' WHERE time > '2026-01-02 12:00Z';
        SELECT max(t) - min(t) FROM '${typed}/**/*.parquet'`;
      deepEqual(
        String(await run(duckdbProgram(), ['-csv', '-noheader', '-c', query])),
        'ZSTD,true\n4,21.5\n00:00:00\n',
      );

      // Values that repeat get dictionaries, with one entry for `t` and two for the others.
      const others = { ...fields, s: '', b: false, i: 300, d: -0.25 };
      const repeated = Array.from(
        { length: 1000 },
        (_none, at) => [fields, nulls, others][((at * at) % 7) % 3]!,
      );
      const second = await RawKafka.connect(hub.kafkaPort);
      const batch = repeated.map((row) => ({
        key: null,
        value: Buffer.from(JSON.stringify(row)),
        headers: [],
      }));
      await second.produce('plant', 0, recordBatch(batch, { timestampsMs: batch.map(() => START_MS) }));
      second.close();
      await polylog(hub, 'sinks flush typed');
      typedRows.push(...repeated.map((row, at) => ({ offset: VALUES.length + at, ...row, date: dates[0] })));
      for (const [reader, rows] of await readTables(join(typed, 'plant')))
        deepEqual({ reader, rows }, { reader, rows: typedRows });

      const folders = [whole, typed].map((directory) => join(directory, 'plant'));
      const spark = await pythonWithSpark(join(import.meta.dirname, 'read-spark.py'), folders);
      deepEqual(JSON.parse(String(spark)), [expected, typedRows]);
    } finally {
      await Promise.all([hub.stop(), s3.stop()]);
      remove();
    }
  },
};
