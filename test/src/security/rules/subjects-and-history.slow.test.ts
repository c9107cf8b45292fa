// Rules that name a certificate subject, and the warning about history that a mapping change opens.
import { request } from 'node:https';
import kafkajs from 'kafkajs';
import { connectAsync } from 'mqtt';
import { expect, it, onTestFinished } from 'vitest';
import {
  decodeWillRecord,
  encodeWillRecord,
} from '../../../../protocols/mqtt/sessions/state-records/will-record.ts';
import { subjectKey } from '../../../../src/security/rules/subject-key.ts';
import { createCertificates } from '../../../helpers/certificates.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { startSecureHub } from '../../../helpers/secure-hub.ts';
import { listener } from '../../../protocols/mqtt/server/security/fixture.ts';

function newDirectory(): string {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  return path;
}

it.each([
  ['CN=orders,OU=payments', 'ou=payments, cn=orders', true],
  ['CN=a,1.2.840.113549.1.9.1=#1603614062', 'emailAddress=a@b,CN=a', true],
  ['CN=orders,OU=payments', 'CN=orders\\,OU=payments', false],
  ['CN=orders,OU=payments', 'CN=Orders,OU=payments', false],
  ['CN=orders,OU=payments', 'CN=orders', false],
])('compares the subjects %s and %s', (left, right, isSame) => {
  expect(subjectKey(left) === subjectKey(right)).toBe(isSame);
});

it('applies a rule for a subject to that certificate only, over Kafka and MQTT', async () => {
  const certificates = await createCertificates(newDirectory());
  const running = await startSecureHub(`
${['kafka', 'mqtt'].map((name) => listener(name, `auth = ["mtls"]\n${certificates.toml}`, name)).join('')}
[[topic]]
name = "orders"
[[access]]
user = "CN=orders,OU=payments"
allow = ["write"]
topic = "orders"
`);
  onTestFinished(() => running.stop());
  for (const [unit, isAllowed] of [
    ['payments', true],
    ['marketing', false],
  ] as const) {
    const { cert, key, ca } = await certificates.client('orders', {
      subject: [{ OU: [unit] }, { CN: ['orders'] }],
    });
    const producer = new kafkajs.Kafka({
      brokers: [`127.0.0.1:${running.port('kafka')}`],
      ssl: { cert, key, ca },
      logLevel: kafkajs.logLevel.NOTHING,
    }).producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
    await producer.connect();
    const client = await connectAsync(`mqtts://127.0.0.1:${running.port('mqtt')}`, {
      cert,
      key,
      ca,
      protocolVersion: 5,
    });
    const outcomes = await Promise.allSettled([
      producer.send({ topic: 'orders', messages: [{ value: 'x' }] }),
      client.publishAsync('orders/1', 'x', { qos: 1 }),
    ]);
    await Promise.all([producer.disconnect(), client.endAsync()]);
    expect(outcomes.map(({ status }) => status === 'fulfilled')).toEqual([isAllowed, isAllowed]);
  }
});

it('accepts a large HTTP publish that only an mqtt rule for the subject allows', async () => {
  const certificates = await createCertificates(newDirectory());
  const running = await startSecureHub(`
${listener('http', `auth = ["mtls"]\n${certificates.toml}`, 'http')}
${listener('mqtt', 'anonymous = true')}
[[access]]
user = "CN=orders"
allow = ["write"]
mqtt = "orders/#"
`);
  onTestFinished(() => running.stop());
  const { cert, key, ca } = await certificates.client('orders');
  const url = `https://127.0.0.1:${running.port('http')}/api/v1/mqtt/publish`;
  const options = { cert, key, ca, method: 'POST', headers: { 'content-type': 'application/json' } };
  const status = await new Promise((resolve, reject) => {
    request(url, options, (response) => resolve(response.resume().statusCode))
      .on('error', reject)
      .end(JSON.stringify({ topic: 'orders/1', payload: 'x'.repeat(70_000) }));
  });
  expect(status).toBe(200);
});

it("keeps the subject of a stored will's user", () => {
  const principal = { name: 'orders', listener: 'mqtt', remoteAddress: '::1', subject: 'CN=orders,OU=a' };
  const empty = Buffer.alloc(0);
  const will = {
    topic: 't',
    payload: empty,
    qos: 0,
    retain: false,
    properties: empty,
    delaySeconds: 0,
    principal,
  } as const;
  expect(decodeWillRecord(encodeWillRecord('c', will)).will.principal).toEqual(principal);
});

it('warns when a reload or a restart moves denied messages to another topic', async () => {
  const config = (topic: string) => `${listener('mqtt', 'auth = ["plain"]')}
${['first', 'second', 'other'].map((name) => `[[topic]]\nname = "${name}"`).join('\n')}
[[access]]
user = "ann"
deny = ["read"]
mqtt = "plant/2/#"
[[mapping]]
match = "plant/#"
topic = "${topic}"
`;
  const directory = newDirectory();
  const warnedTopics = (logged: readonly string[]) =>
    logged.flatMap((line) => /denied-history-readable .*"topic":"(\w+)"/.exec(line)?.[1] ?? []);
  const before = await startSecureHub(config('first'), { directory });
  await before.reload(config('second'));
  await before.stop();
  expect(warnedTopics(before.logged)).toEqual(['first']);
  for (const expected of [['second'], []]) {
    const after = await startSecureHub(config('third'), { directory });
    await after.stop();
    expect(warnedTopics(after.logged)).toEqual(expected);
  }
});
