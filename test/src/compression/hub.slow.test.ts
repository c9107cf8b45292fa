// Compression as an operator sees it: sizes, clients, backups and the offline tools.
import fs from 'node:fs';
import { join } from 'node:path';
import { connect, connectAsync } from 'mqtt';
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { usedFeatures } from '../../helpers/format-features.ts';
import { startHub, type TestHub } from '../../helpers/hub.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { inspect, runLog } from '../../helpers/inspect.ts';
import { Queue } from '../../helpers/mqtt-clients.ts';
import { RawKafka } from '../../helpers/raw-kafka.ts';
import { captureCommand } from '../cli/run-command.ts';

const TOML = `[storage]
check_interval = "100ms"
[topics]
state_partitions = 1
partitions = 1
[[topic]]
name = "plant"
[[topic]]
name = "plain"
config = { "compression.type" = "uncompressed" }
`;
const READINGS = Array.from({ length: 100 }, (_, n) => JSON.stringify({ n, unit: 'kPa', state: 'running' }));
const SESSION = { clientId: 'offline', clean: false, reconnectPeriod: 0 };

const root = temporaryDirectory();
const source = join(root.path, 'source');
let hub: TestHub;

const getJson = async (path: string) => (await fetch(`${hub.adminUrl}/api/v1/${path}`)).json();

function segmentOf(data: string, topic: string): string {
  const directory = join(data, 'topics', topic, '0');
  return join(directory, fs.readdirSync(directory).find((name) => name.endsWith('.log'))!);
}

async function succeed(command: string): Promise<void> {
  const { exitCode, err } = await captureCommand(command, '', { workingDirectory: root.path });
  expect(exitCode, err).toBe(0);
}

async function restore(name: string): Promise<string> {
  fs.mkdirSync(join(root.path, name));
  await succeed(`restore hub.tar ${name}/data`);
  return join(root.path, name, 'data');
}

let original: Buffer;

beforeAll(async () => {
  fs.mkdirSync(source);
  const first = await startHub(source, TOML);
  const client = await connectAsync(`mqtt://127.0.0.1:${first.mqttPort}`, { reconnectPeriod: 0 });
  const subscriber = await connectAsync(`mqtt://127.0.0.1:${first.mqttPort}`, SESSION);
  await subscriber.subscribeAsync('plant/#', { qos: 1 });
  await subscriber.endAsync();
  for (const topic of ['plain/a', 'plant/a'])
    await Promise.all(READINGS.map((reading) => client.publishAsync(topic, reading, { qos: 1 })));
  await client.endAsync();
  await first.stop();
  original = fs.readFileSync(segmentOf(join(source, 'data'), 'plant'));
  // The restart closes the segments.
  hub = await startHub(source, TOML);
  await vi.waitFor(() => expect(hub.logged.join()).toContain('compression.done'), 15_000);
  await succeed(`backup hub.tar --admin ${hub.adminUrl}`);
}, 60_000);

afterAll(async () => {
  await hub.stop();
  root.remove();
});

it('is on by default, except for a topic that opts out, and the API and metrics show both sizes', async () => {
  const sizes = {
    bytes: fs.statSync(segmentOf(join(source, 'data'), 'plant')).size,
    uncompressedBytes: original.length,
  };
  expect(sizes.bytes).toBeLessThan(original.length / 4);
  expect(await getJson('topics/plant')).toMatchObject(sizes);
  expect(await getJson('topics/plant/offsets')).toMatchObject({ partitions: [sizes] });
  expect(await getJson('topics/plant/partitions/0/segments')).toMatchObject({ items: [sizes] });
  const plainBytes = fs.statSync(segmentOf(join(source, 'data'), 'plain')).size;
  expect(await getJson('topics/plain')).toMatchObject({ bytes: plainBytes, uncompressedBytes: plainBytes });
  const metrics = await (await fetch(`${hub.adminUrl}/metrics`)).text();
  const metric = (name: string) => Number(new RegExp(`^polylog_${name} (\\d+)`, 'm').exec(metrics)![1]);
  expect(metric('log_uncompressed_bytes') - metric('log_bytes')).toBe(original.length - sizes.bytes);
  expect(metrics).toContain('polylog_log_compressions_total{outcome="compressed"} 1');
});

it('a restored backup is still compressed, and serves Kafka and an MQTT session’s backlog', async () => {
  const data = await restore('restored');
  expect(usedFeatures(data)).toEqual(['compression']);
  expect(fs.readFileSync(join(root.path, 'hub.tar'), 'latin1')).toContain(
    '{"formatVersion":3,"features":["compression"],"createdAt"',
  );
  const restored = await startHub(join(data, '..'), TOML);
  onTestFinished(() => restored.stop());
  const kafka = await RawKafka.connect(restored.kafkaPort);
  expect((await kafka.fetchAll('plant', 0)).map(({ value }) => `${value}`)).toEqual(READINGS);
  kafka.close();
  const received = new Queue<string>();
  const resumed = connect(`mqtt://127.0.0.1:${restored.mqttPort}`, SESSION);
  resumed.on('message', (_, payload) => received.push(`${payload}`));
  for (const reading of READINGS) expect(await received.next()).toBe(reading);
  await resumed.endAsync();
});

it('log decompress restores the original bytes, time and format features', async () => {
  const data = await restore('decompressed');
  const dump = await runLog(['dump', '.', 'plant'], data);
  expect([dump.exitCode, (await inspect(data)).errors]).toEqual([0, []]);
  const dryRun = await runLog(['decompress', '.', '--dry-run'], data);
  expect(dryRun.out).toContain('would decompress 1 segment');
  expect(dryRun.err).toContain('retention.bytes');
  expect((await runLog(['decompress', '.', 'plain'], data)).out).toContain('decompressed 0 segments');
  expect(usedFeatures(data)).toEqual(['compression']);
  const startedAtMs = Date.now();
  expect((await runLog(['decompress', '.'], data)).out).toContain('compresses the directory again');
  expect(fs.statSync(segmentOf(data, 'plant')).mtimeMs).toBeLessThan(startedAtMs);
  expect(fs.readFileSync(segmentOf(data, 'plant')).equals(original)).toBe(true);
  expect(usedFeatures(data)).toEqual([]);
  expect(await runLog(['dump', '.', 'plant'], data)).toEqual(dump);
});

it('log decompress refuses the directory of a running hub', async () => {
  expect(await runLog(['decompress', 'data'], source)).toMatchObject({ exitCode: 1, out: '' });
});
