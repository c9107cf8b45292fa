// Share consumers of the Java client, librdkafka and franz-go, and Kafka's tools for share groups.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { sum } from '../../storage/base/sum.ts';
import { run } from '../helpers/child.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import type { InteropCase, ProgramName } from './case.ts';
import { withDedicatedHub } from './dedicated-hub.ts';
import { goProgram } from './go-clients.ts';
import { runJava } from './java.ts';
import { kafkaTool } from './kafka-tools.ts';
import { pythonWithKafka } from './python.ts';

const NAME = 'jobs';
const JOBS = ['good', 'bad', 'retry', 'slow'];
const CONFIG = `
[[topic]]
name = "dlq.jobs"
config = { "errors.deadletterqueue.group.enable" = "true" }
`;
const SETTINGS = {
  'share.auto.offset.reset': 'earliest',
  'errors.deadletterqueue.topic.name': 'dlq.jobs',
  'errors.deadletterqueue.copy.record.enable': 'true',
};

const CLIENTS: readonly [string, ProgramName, (args: string[]) => Promise<Buffer>][] = [
  ['the Java client', 'java-clients', (args) => runJava('ShareProgram', args)],
  [
    'librdkafka',
    'python-kafka',
    (args) => pythonWithKafka(join(import.meta.dirname, 'clients', 'python-share.py'), args),
  ],
  ['franz-go', 'go', (args) => run(goProgram('share'), args)],
];

async function produce(port: number, values: readonly string[], firstPartition = 0): Promise<void> {
  const client = await RawKafka.connect(port);
  for (const [index, value] of values.entries()) {
    const batch = recordBatch([{ key: null, value: Buffer.from(value), headers: [] }], {
      timestampsMs: [Date.now()],
    });
    assert.equal((await client.produce(NAME, firstPartition + (index % 2), batch)).error, 0);
  }
  client.close();
}

async function callAdmin(port: number, method: string, path: string, body: object): Promise<void> {
  const headers = { 'content-type': 'application/json' };
  const response = await fetch(`http://127.0.0.1:${port}/api/v1/${path}`, {
    method,
    headers,
    body: JSON.stringify(body),
  });
  assert(response.ok, await response.text());
}

const lines = (output: Buffer): string[] => `${output}`.trim().split('\n').sort();

const clientCases = CLIENTS.map(
  ([client, program, consume]): InteropCase => ({
    name: `share groups with ${client}: accept, release, dead letters, kill -9 and added partitions`,
    needs: [program],
    timeoutMs: 120_000,
    run: () =>
      withDedicatedHub(CONFIG, async (hub) => {
        await callAdmin(hub.adminPort, 'POST', 'topics', { topic: NAME, partitions: 2 });
        await callAdmin(hub.adminPort, 'PATCH', `queues/${NAME}/settings`, { settings: SETTINGS });
        await produce(hub.kafkaPort, JOBS);
        const expected = ['bad 1', 'good 1', 'retry 2', 'slow 1'];
        assert.deepEqual(lines(await consume([`${hub.kafkaPort}`, NAME, '4'])), expected);
        await hub.killAndStart();
        const latest = { settings: { 'share.auto.offset.reset': 'latest' } };
        await callAdmin(hub.adminPort, 'PATCH', `queues/${NAME}/settings`, latest);
        await callAdmin(hub.adminPort, 'POST', `topics/${NAME}/partitions`, { count: 3 });
        await produce(hub.kafkaPort, ['a', 'b'], 1);
        assert.deepEqual(lines(await consume([`${hub.kafkaPort}`, NAME, '2'])), ['a 1', 'b 1']);
        const reader = await RawKafka.connect(hub.kafkaPort);
        const [letter] = (await reader.fetch('dlq.jobs', 0, 0, 10_000)).records;
        reader.close();
        assert.equal(`${letter?.value}`, 'bad');
      }),
  }),
);

const WORKERS: typeof CLIENTS = [
  ['the Java client', 'java-clients', (args) => runJava('ShareWorkers', args)],
  [
    'librdkafka',
    'python-kafka',
    (args) => pythonWithKafka(join(import.meta.dirname, 'clients', 'python-share-workers.py'), args),
  ],
];

const backlogCases = WORKERS.map(
  ([client, program, work]): InteropCase => ({
    name: `share groups with ${client}: one worker takes a small backlog, unless max.poll.records spreads it`,
    needs: [program],
    timeoutMs: 120_000,
    run: () =>
      withDedicatedHub(CONFIG, async ({ kafkaPort, adminPort }) => {
        await callAdmin(adminPort, 'POST', 'topics', { topic: NAME, partitions: 4 });
        const producer = await RawKafka.connect(kafkaPort);
        const jobs = Array.from({ length: 100 }, () => ({
          key: null,
          value: Buffer.from('job'),
          headers: [],
        }));
        const batch = recordBatch(jobs, { timestampsMs: jobs.map(() => Date.now()) });
        for (const partition of [0, 1, 2, 3])
          assert.equal((await producer.produce(NAME, partition, batch)).error, 0);
        producer.close();
        async function pollsOf(queue: string, ...recordsMax: string[]): Promise<number[][]> {
          await callAdmin(adminPort, 'PATCH', `queues/${queue}/settings`, {
            settings: { 'share.auto.offset.reset': 'earliest' },
          });
          const output = await work([`${kafkaPort}`, queue, NAME, '400', ...recordsMax]);
          return lines(output).map((line) => line.split(' ').map(Number));
        }
        assert.deepEqual(await pollsOf('default'), [[0, 400]]);
        const polls = await pollsOf('spread', '10');
        const shares = [0, 1].map((worker) => sum(polls, ([by, count]) => (by === worker ? count! : 0)));
        assert(polls.every(([, count]) => count! <= 10) && Math.min(...shares) >= 100, JSON.stringify(polls));
        assert.equal(shares[0]! + shares[1]!, 400);
      }),
  }),
);

const toolCase: InteropCase = {
  name: 'share groups with kafka-share-groups: reset, list, describe and delete',
  needs: ['kafka-tools'],
  timeoutMs: 120_000,
  run: () =>
    withDedicatedHub(CONFIG, async ({ kafkaPort, adminPort }) => {
      await callAdmin(adminPort, 'POST', 'topics', { topic: NAME, partitions: 2 });
      const tool = async (className: string, args: string) => {
        const all = ['--bootstrap-server', `127.0.0.1:${kafkaPort}`, ...args.split(' ')];
        return `${await kafkaTool(`org.apache.kafka.tools.consumer.${className}`, all)}`;
      };
      const groups = (args: string) => tool('group.ShareGroupCommand', args);
      await produce(kafkaPort, JOBS);
      await groups('--group g --topic jobs --reset-offsets --to-earliest --execute');
      assert.match(await groups('--group g --describe'), /g +jobs +1 +0 +2\b/);
      const consumed = await tool('ConsoleShareConsumer', '--group g --topic jobs --max-messages 4');
      assert.deepEqual(consumed.trim().split('\n').sort(), JOBS.toSorted());
      assert.match(await groups('--list --state'), /g +Empty/);
      assert.match(await groups('--group g --topic jobs --delete-offsets'), /jobs +Successful/);
      assert.match(await groups('--group g --delete'), /was successful/);
    }),
};

export const shareGroupCases: readonly InteropCase[] = [...clientCases, ...backlogCases, toolCase];
