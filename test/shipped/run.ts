// `npm run test:shipped`: runs `npm start` without dist/, as in a fresh clone, then queries, stops and restarts the
// hub. Uses the default configuration and ports with a temporary data directory.
import { deepEqual, equal, ok } from 'node:assert/strict';
import { readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { Child } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { npmMqttClients } from '../helpers/mqtt-clients.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';

const repository = join(import.meta.dirname, '..', '..');
const admin = 'http://127.0.0.1:9640';
const STOP_MS = 5_000;
/** Includes the build on a slow machine. */
const START_MS = 180_000;

const data = temporaryDirectory();
let passed = 0;
let failed = 0;

try {
  rmSync(join(repository, 'dist'), { recursive: true, force: true });
  const first = await startHub('npm start builds and listens on the default ports');
  if (first !== undefined) {
    await checkApis();
    await checkShutdown(first, 'SIGTERM');
    await checkRestart();
  }
} finally {
  data.remove();
  process.stdout.write(`${passed} passed, ${failed} failed\n`);
}
process.exit(failed === 0 && passed > 0 ? 0 : 1);

async function check(name: string, run: () => Promise<void>): Promise<void> {
  try {
    await run();
    passed += 1;
    process.stdout.write(`ok: ${name}\n`);
  } catch (error) {
    failed += 1;
    process.stdout.write(`FAILED: ${name}\n${error instanceof Error ? error.message : error}\n`);
  }
}

/** Reports the failure and returns undefined if the hub exits during start-up. */
async function startHub(name: string): Promise<Child | undefined> {
  const child = new Child('npm', ['start'], {
    workingDirectory: repository,
    environment: { POLYLOG__SERVER__DATA_DIR: join(data.path, 'data') },
    timeoutMs: START_MS,
  });
  await check(name, async () => {
    try {
      const [, startupMs] = await child.waitFor(/is ready after (\d+) ms/, START_MS);
      process.stdout.write(`ready after ${startupMs} ms\n`);
    } catch (error) {
      const bindError = /^polylog: .*(EADDRINUSE|in use|taken).*$/m.exec(child.output)?.[0];
      throw bindError === undefined ? error : new Error(`a default port is already in use:\n${bindError}`);
    }
  });
  return child.ended ? undefined : child;
}

async function checkApis(): Promise<void> {
  const { version } = JSON.parse(readFileSync(join(repository, 'package.json'), 'utf8')) as {
    version: string;
  };
  await check('the hub is live and ready', async () => {
    equal((await fetch(`${admin}/health/live`)).status, 200);
    equal((await fetch(`${admin}/health/ready`)).status, 200);
    equal((await fetch(`${admin}/assets/app.js`)).status, 200);
  });
  await check('reports its version and listeners', async () => {
    equal((await get('/api/v1/info'))['version'], version);
    const listeners = (await get('/api/v1/listeners'))['items'] as { protocol: string; port: number }[];
    deepEqual(
      listeners.map(({ protocol, port }) => `${protocol}:${port}`),
      ['kafka:9092', 'mqtt:1883', 'mqtt-ws:8083', 'http:9640'],
    );
  });
  await check('serves the OpenAPI document', async () => {
    ok(Object.keys((await get('/api/v1/openapi.json'))['paths'] ?? {}).length > 5);
  });
  await check('stores a Kafka record and an MQTT message and reports their offsets', async () => {
    const raw = await RawKafka.connect(9092);
    await raw.ensureTopic('shipped');
    const response = await raw.produce(
      'shipped',
      0,
      recordBatch([{ key: null, value: Buffer.from('a'), headers: [] }]),
    );
    deepEqual(response, { error: 0, baseOffset: 0 });
    raw.close();
    const message = { topic: 'shipped/b', payload: Buffer.from('b'), userProperties: [] };
    await npmMqttClients[0]?.publish(1883, message, 1);
    const topics = (await get('/api/v1/topics'))['items'] as { topic: string }[];
    ok(topics.some(({ topic }) => topic === 'shipped'));
    await checkOffsets();
  });
}

async function checkOffsets(): Promise<void> {
  const offsets = await get('/api/v1/topics/shipped/offsets?at=earliest,latest');
  const [partition] = offsets['partitions'] as {
    logStart: number;
    logEnd: number;
    at: { offset: number }[];
  }[];
  deepEqual(
    [partition?.logStart, partition?.logEnd, partition?.at.map(({ offset }) => offset)],
    [0, 2, [0, 2]],
  );
}

async function get(path: string): Promise<Record<string, unknown>> {
  const response = await fetch(`${admin}${path}`);
  equal(response.status, 200);
  return (await response.json()) as Record<string, unknown>;
}

async function checkShutdown(child: Child, signal: NodeJS.Signals): Promise<void> {
  await check(`${signal} stops the hub with exit code 0 within ${STOP_MS / 1_000} s`, async () => {
    const sentMs = performance.now();
    child.kill(signal);
    const { code } = await child.finished;
    const elapsedMs = performance.now() - sentMs;
    process.stdout.write(`stopped after ${Math.round(elapsedMs)} ms\n`);
    deepEqual([code, elapsedMs < STOP_MS], [0, true]);
  });
}

async function checkRestart(): Promise<void> {
  const before = builtFiles();
  const second = await startHub('a second npm start succeeds');
  if (second === undefined) return;
  await check('the second start rebuilds nothing', async () => deepEqual(builtFiles(), before));
  await check('the records survive the restart', checkOffsets);
  await checkShutdown(second, 'SIGINT');
}

/** Lists the files of dist/ with their modification times. */
function builtFiles(): string[] {
  const dist = join(repository, 'dist');
  return readdirSync(dist, { recursive: true, encoding: 'utf8' })
    .sort()
    .map((path) => `${path} ${statSync(join(dist, path)).mtimeMs}`);
}
