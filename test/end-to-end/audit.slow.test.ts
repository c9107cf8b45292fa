// Every change names its user in the audit log, on every protocol.
import kafkajs from 'kafkajs';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { connect, publish } from '../helpers/mqtt-operations.ts';
import { Bytes, RawKafka } from '../helpers/raw-kafka.ts';
import { startSecureHub } from '../helpers/secure-hub.ts';
import { passwordOf } from '../protocols/mqtt/server/security/credentials.ts';
import {
  credentials,
  disconnect,
  listener,
  persistent,
  USERS_AND_RULES,
} from '../protocols/mqtt/server/security/fixture.ts';

const OFFSET_COMMIT = 8;

const CONFIG = `${['mqtt', 'http', 'kafka'].map((name) => listener(name, 'auth = ["plain"]', name)).join('')}
${listener('open', 'anonymous = true', 'kafka')}
${USERS_AND_RULES}
[[access]]
user = "ANONYMOUS"
allow = ["read"]
group = "manual"
[[access]]
user = "ANONYMOUS"
allow = ["read"]
topic = "jobs"
[[topic]]
name = "jobs"
[kafka]
group_initial_rebalance_delay = "0s"
`;
const running = await startSecureHub(CONFIG);
afterAll(() => running.stop());

let readLines = 0;

function takeEvents(event = 'audit-changed') {
  const lines = running.logged.slice(readLines);
  readLines += lines.length;
  return lines
    .filter((line) => line.includes(` ${event} `))
    .map((line) => JSON.parse(line.slice(line.indexOf('{'))));
}

const byRoot = (listenerName: string, action: string, details = {}) => ({
  user: 'root',
  listener: listenerName,
  action,
  details,
});

async function http(method: string, path: string, body?: object): Promise<number> {
  const response = await fetch(`http://127.0.0.1:${running.port('http')}/api/v1/${path}`, {
    method,
    headers: {
      authorization: `Basic ${btoa(`root:${passwordOf('root')}`)}`,
      ...(body && { 'content-type': 'application/json' }),
    },
    body: body ? JSON.stringify(body) : null,
  });
  await response.arrayBuffer();
  return response.status;
}

const kafkaAs = (password: string) =>
  new kafkajs.Kafka({
    clientId: 'tool',
    brokers: [`127.0.0.1:${running.port('kafka')}`],
    sasl: { mechanism: 'plain', username: 'root', password },
    logLevel: kafkajs.logLevel.NOTHING,
    retry: { retries: 0 },
  });

it('audits changes over HTTP, but neither messages, refusals nor dry runs', async () => {
  await disconnect(await connect(running.port('mqtt'), { ...credentials('alice'), ...persistent('pump') }));
  for (const [method, path, body, action, details] of [
    ['POST', 'topics', { topic: 'a' }, 'topic-created', { topic: 'a' }],
    ['POST', 'topics/a/records', { value: 'x' }],
    ['POST', 'groups/g/offsets:reset', { to: 'earliest', topics: ['a'], dryRun: true }],
    [
      'POST',
      'groups/g/offsets:reset',
      { to: 'earliest', topics: ['a'] },
      'offsets-reset',
      { to: 'earliest' },
    ],
    [
      'POST',
      'topics/a/records:delete-before',
      { partitions: [{ partition: 0, offset: 1 }] },
      'records-deleted',
    ],
    ['DELETE', 'mqtt/sessions/pump', undefined, 'end-mqtt-session'],
    ['DELETE', 'topics/a', { dryRun: true }, 'topic-deleted', { topic: 'a' }],
  ] as const) {
    expect(await http(method, path, body)).toBeLessThan(300);
    expect(takeEvents()).toMatchObject(action ? [byRoot('http', action, details)] : []);
  }
  expect(await http('DELETE', 'topics/a')).toBe(404);
  expect(takeEvents()).toEqual([]);
});

it('audits changes over Kafka', async () => {
  const admin = kafkaAs(passwordOf('root')).admin();
  await admin.connect();
  onTestFinished(() => admin.disconnect());
  const configEntries = [{ name: 'retention.ms', value: '1000000' }];
  const resources = [{ type: kafkajs.ConfigResourceTypes.TOPIC, name: 'k', configEntries }];
  const partitions = [{ partition: 0, offset: '0' }];
  for (const [change, action, details] of [
    [() => admin.createTopics({ topics: [{ topic: 'k' }], validateOnly: true, waitForLeaders: false })],
    [() => admin.createTopics({ topics: [{ topic: 'k' }] }), 'topic-created', { topic: 'k' }],
    [
      () => admin.createPartitions({ topicPartitions: [{ topic: 'k', count: 2 }] }),
      'partitions-added',
      { total: 2 },
    ],
    [
      () => admin.alterConfigs({ validateOnly: false, resources }),
      'config-changed',
      { configs: configEntries },
    ],
    [() => admin.deleteTopicRecords({ topic: 'k', partitions }), 'records-deleted', { topic: 'k' }],
    [() => admin.setOffsets({ groupId: 'g', topic: 'k', partitions })],
    [() => admin.deleteGroups(['g']), 'group-deleted', { group: 'g' }],
    [() => admin.deleteTopics({ topics: ['k'] }), 'topic-deleted', { topic: 'k' }],
  ] as const) {
    await change();
    expect(takeEvents()).toMatchObject(
      action ? [{ ...byRoot('kafka', action, details), clientId: 'tool' }] : [],
    );
  }
});

it("audits a connection's first commit from outside a group, and those that move an offset back", async () => {
  const connection = await RawKafka.connect(running.port('open'));
  onTestFinished(() => connection.close());
  for (const offset of [5, 6, 2, 3]) {
    const header = new Bytes().string('manual').i32(-1).string('').i64(-1);
    await connection.request(
      OFFSET_COMMIT,
      2,
      header.i32(1).string('jobs').i32(1).i32(0).i64(offset).string('').done(),
    );
  }
  expect(takeEvents()).toMatchObject(
    [5, 2].map((offset) => ({
      user: 'ANONYMOUS',
      action: 'offsets-reset',
      details: { group: 'manual', topic: 'jobs', partitions: [{ partition: 0, offset }] },
    })),
  );
});

it('audits a topic that a publish creates', async () => {
  await publish(await connect(running.port('mqtt'), credentials('root')), 'created/1');
  expect(takeEvents()).toMatchObject([
    byRoot('mqtt', 'topic-created', { topic: 'created', isAutomatic: true }),
  ]);
});

it('audits the keys that a reload applies', async () => {
  await running.reload(`${CONFIG}groups_max = 77`);
  expect(takeEvents()).toEqual([{ action: 'config-applied', details: { keys: ['kafka.groups_max'] } }]);
});

it('names the client ID of a failed login', async () => {
  await connect(running.port('mqtt'), { ...credentials('root', 'wrong'), clientId: 'pump7' });
  await expect(kafkaAs('wrong').admin().connect()).rejects.toThrow('SASL');
  expect(takeEvents('audit-login-failed')).toMatchObject([{ clientId: 'pump7' }, { clientId: 'tool' }]);
});
