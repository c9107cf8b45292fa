// Parquet sinks through kills and a failing link to S3, at seeded steps. The files must then equal the committed log.
import { deepEqual, ok } from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import http from 'node:http';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { stringify } from 'smol-toml';
import { type HubProcess, startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { kafkajsOn } from '../helpers/kafka-clients.ts';
import { LOOPBACK } from '../helpers/ports.ts';
import { REPEAT_HINT, RUN_SEED } from '../helpers/run-seed.ts';
import { until } from '../helpers/wait.ts';
import { SeededRandom } from '../simulation/random.ts';
import type { InteropCase } from './case.ts';
import { polylog, readTables } from './parquet-sink.ts';
import { BUCKET, S3_KEYS, startSeaweedFs } from './seaweedfs.ts';

const KILLS = 12;
const PARTITIONS = 2;
const RECORDS_PER_TRANSACTION = 300;
/** A commit of three files takes this many requests. */
const STEPS = 9;
const DAY_MS = 86_400_000;
const SINKS = ['cloud', 'disk'];

/** Forwards requests. While `isFaulty`, it refuses some, and loses the responses to others. */
async function startLink(upstream: string, random: SeededRandom) {
  const link = { isFaulty: false, faults: 0, onStep: async (): Promise<void> => {} };
  const server = http.createServer(async (request, response) => {
    const { method, headers, url } = request;
    const fault = link.isFaulty ? ['full', 'cut', 'lost'][random.below(30)] : undefined;
    if (fault !== undefined) link.faults++;
    try {
      const body = await buffer(request);
      if (fault === 'full') return response.writeHead(507).end();
      if (fault === 'cut') return response.destroy();
      const [answer] = await once(http.request(upstream + url, { method, headers }).end(body), 'response');
      const bytes = await buffer(answer);
      await link.onStep();
      if (fault === 'lost') return response.destroy();
      response.writeHead(answer.statusCode, answer.headers).end(bytes);
    } catch {
      response.destroy();
    }
  });
  await once(server.listen(0, LOOPBACK), 'listening');
  const close = () => server.close().closeAllConnections();
  return Object.assign(link, { endpoint: `http://${LOOPBACK}:${server.address().port}`, close });
}

/** Commits two transactions and aborts one between them. Each has records of three days in every partition. */
async function produce({ kafkaPort }: HubProcess, round: number): Promise<void> {
  const producer = kafkajsOn(kafkaPort).producer({ transactionalId: 'plant', idempotent: true });
  await producer.connect();
  for (const end of ['commit', 'abort', 'commit'] as const) {
    const messages = Array.from({ length: RECORDS_PER_TRANSACTION }, (_none, index) => ({
      partition: index % PARTITIONS,
      timestamp: String(Date.now() - (index % 3) * DAY_MS),
      value: JSON.stringify({ round, end, index }),
    }));
    const transaction = await producer.transaction();
    await transaction.send({ topic: 'plant', messages });
    await transaction[end]();
  }
  await producer.disconnect();
}

export const parquetFaults: InteropCase = {
  name: 'Parquet sink: each committed record is written once through kill -9 and a failing link',
  needs: ['python-parquet', 'seaweedfs'],
  timeoutMs: 400_000,
  async run() {
    const { path, remove } = temporaryDirectory();
    const [lake, server] = ['lake', 'server'].map((name) => join(path, name));
    for (const directory of [lake, server]) mkdirSync(directory);
    const random = new SeededRandom(RUN_SEED);
    const s3 = await startSeaweedFs(server);
    const link = await startLink(s3.endpoint, new SeededRandom(RUN_SEED + 1));
    const sink = [
      { name: 'cloud', url: `s3://${BUCKET}/hub`, endpoint: link.endpoint, ...S3_KEYS },
      { name: 'disk', url: `file://${lake}` },
    ].map((keys) => ({ ...keys, topics: ['plant'], retry_delay_max: '100ms' }));
    const toml = stringify({
      topics: { state_partitions: 1 },
      topic: [{ name: 'plant', partitions: PARTITIONS }],
      sink,
    });
    const flush = (name: string) => fetch(`${hub.adminUrl}/api/v1/sinks/${name}:flush`, { method: 'POST' });
    let hub = await startHubProcess(path, toml);
    try {
      for (let round = 0; round < KILLS; round++) {
        await produce(hub, round);
        let stepsLeft = 1 + random.below(PARTITIONS * STEPS);
        const killed = Promise.withResolvers<void>();
        link.isFaulty = true;
        link.onStep = async () => {
          if (--stepsLeft === 0) await hub.kill().then(killed.resolve);
        };
        for (const name of SINKS) flush(name).catch(() => {});
        await killed.promise;
        hub = await startHubProcess(path, toml);
      }
      link.isFaulty = false;
      for (const name of SINKS)
        await until(`${name} is flushed`, async () => (await (await flush(name)).json()).isStored, 60_000);

      const log = (await polylog(hub, 'consume plant'))
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line))
        .sort((a, b) => a.partition - b.partition || a.offset - b.offset);
      ok(log.length === KILLS * 2 * RECORDS_PER_TRANSACTION, `The log has ${log.length} records`);
      const linesOf = (rows) => rows.map(({ partition, offset, value }) => `${partition} ${offset} ${value}`);
      const tables = [
        ...(await readTables(join(lake, 'plant'))),
        ...(await readTables('hub/plant', s3.endpoint)),
      ];
      for (const [reader, rows] of tables)
        deepEqual(linesOf(rows), linesOf(log), `${reader} differs from the log`);
      return `${log.length} rows after ${KILLS} kills and ${link.faults} failed requests`;
    } catch (error) {
      throw new Error(`${(error as Error).stack}\n${REPEAT_HINT}`);
    } finally {
      link.close();
      await Promise.all([hub.kill(), s3.stop()]);
      remove();
    }
  },
};
