// Runs an application's tests under Jest, which has a module loader of its own.
import { symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../helpers/child.ts';
import { OWN_CHECKOUT, temporaryDirectory } from '../helpers/hub-process.ts';
import type { InteropCase } from './case.ts';

const STEP_MS = 300_000;

const TESTS = `
import { Kafka } from 'kafkajs';
import mqtt from 'mqtt';
import { startTestPolylog } from 'polylog/testing';

const hubs = [];
const start = async () => hubs.push(await startTestPolylog());
beforeAll(() => Promise.all([start(), start()]));
afterAll(() => Promise.all(hubs.map((hub) => hub.close())));

test('delivers a Kafka record and a delayed message to a queue', async () => {
  const [hub] = hubs;
  await hub.produce('jobs', { key: 'other', value: '' });
  const client = await mqtt.connectAsync(hub.mqttUrl);
  const next = () => new Promise((resolve) => client.once('message', resolve));
  await client.subscribeAsync('$queue/workers/jobs/new/+', { qos: 1 });
  const producer = new Kafka({ brokers: [hub.kafkaBroker], logLevel: 0 }).producer();
  await producer.connect();
  const first = next();
  await producer.send({ topic: 'jobs', compression: 1, messages: [{ key: 'jobs/new/1', value: 'a' }] });
  expect(await first).toBe('jobs/new/1');
  const second = next();
  await client.publishAsync('$delayed/1/jobs/new/2', 'b', { qos: 1 });
  expect(await second).toBe('jobs/new/2');
  await producer.disconnect();
  await client.endAsync();
});

test('loads several features at once', async () => {
  const paths = ['subjects', 'metrics', 'api/v1/openapi.json', 'api/v1/series?filter=jobs/%2B&from=-1h&step=1m'];
  const responses = await Promise.all(hubs.flatMap((hub) => paths.map((path) => fetch(hub.adminUrl + '/' + path))));
  expect(responses.map(({ status }) => status)).toEqual(Array(8).fill(200));
});
`;

export const jestCases: readonly InteropCase[] = ['29.7.0', '30.5.2'].map((version) => ({
  name: `Jest ${version} runs tests with embedded hubs`,
  needs: [],
  timeoutMs: 2 * STEP_MS,
  async run() {
    const { path, remove } = temporaryDirectory();
    const options = { workingDirectory: path, timeoutMs: STEP_MS };
    try {
      const manifest = { type: 'module', jest: { transform: {}, testTimeout: 60_000 } };
      writeFileSync(join(path, 'package.json'), JSON.stringify(manifest));
      writeFileSync(join(path, 'hub.test.js'), TESTS);
      await run('npm', ['install', '--no-audit', '--prefer-offline', `jest@${version}`], options);
      symlinkSync(OWN_CHECKOUT, join(path, 'node_modules/polylog'));
      for (const name of ['kafkajs', 'mqtt'])
        symlinkSync(join(OWN_CHECKOUT, 'node_modules', name), join(path, 'node_modules', name));
      await run(process.execPath, ['--experimental-vm-modules', 'node_modules/jest/bin/jest.js'], options);
    } finally {
      remove();
    }
  },
}));
