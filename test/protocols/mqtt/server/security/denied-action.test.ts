// Denied publishes and wills, and dead-letter copies by a user who may not publish to their original topic.
import kafkajs from 'kafkajs';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { connect, publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { startSecureHub } from '../../../../helpers/secure-hub.ts';
import { passwordOf } from './credentials.ts';
import { credentials, expectIdle, listener, receive, USERS_AND_RULES } from './fixture.ts';

const configWith = (settings = '') => `
${listener('mqtt', 'auth = ["plain"]')}${listener('http', 'auth = ["plain"]', 'http')}${listener('kafka', 'auth = ["plain"]', 'kafka')}
${USERS_AND_RULES}
[[access]]
user = "bob"
allow = ["write"]
topic = "plant-dlt"
[[topic]]
name = "plant-dlt"
[mqtt]
${settings}
`;
const running = await startSecureHub(configWith());
afterAll(() => running.stop());

const logIn = (user: string, options = {}, version: 4 | 5 = 5) =>
  connect(running.port('mqtt'), { ...credentials(user), ...options }, version);

it.each([1, 2] as const)(
  'acknowledges, discards and audits a forbidden MQTT 3 publish at QoS %i',
  async (qos) => {
    const root = await logIn('root');
    await subscribe(root, '#');
    const alice = await logIn('alice', { clientId: `sensor-${qos}`, clean: false }, 4);
    const send = (topic: string) =>
      alice.send({ cmd: 'publish', topic, payload: 'x', qos, messageId: 1, dup: false, retain: false });
    for (const topic of [`debug/${qos}`, 'plant/alice/temp']) {
      send(topic);
      await alice.expect(qos === 1 ? 'puback' : 'pubrec');
      if (qos === 1) continue;
      alice.send({ cmd: 'pubrel', messageId: 1 });
      await alice.expect('pubcomp');
    }
    expect(await receive(root)).toEqual(['plant/alice/temp']);
    expect(running.logged.join('\n')).toMatch(new RegExp(`audit-denied .*"alice".*debug/${qos}`));
  },
);

it('counts the dropped publishes, and lists their client as a problem', async () => {
  const headers = { authorization: `Basic ${btoa(`root:${passwordOf('root')}`)}` };
  const get = async (path: string) =>
    (await fetch(`http://127.0.0.1:${running.port('http')}${path}`, { headers })).text();
  const denials = async () =>
    Number(/^polylog_access_denied_mqtt_total (\d+)/m.exec(await get('/metrics'))![1]);
  const before = await denials();
  const alice = await logIn('alice', { clientId: 'counted' }, 4);
  for (const qos of [0, 1, 2] as const) await publish(alice, 'debug/counted', { qos });
  expect(await denials()).toBe(before + 3);
  expect(JSON.parse(await get('/api/v1/problems')).items).toContainEqual(
    expect.objectContaining({
      kind: 'mqtt-access-denied',
      message: expect.stringMatching(/"counted".*debug\/counted/),
    }),
  );
});

it('leaves a forbidden message with an MQTT 3 bridge under "disconnect", and refuses a forbidden will', async () => {
  await running.reload(configWith('denied_action = "disconnect"'));
  onTestFinished(async () => void (await running.reload(configWith())));
  const bridge = await logIn('alice', {}, 4);
  await expect(publish(bridge, 'debug/kept')).rejects.toThrow();
  expect(bridge.ended).toBe(true);
  const will = { topic: 'tele/LWT', payload: Buffer.from('gone') };
  expect((await logIn('alice', { will })).connack.reasonCode).toBe(0x87);
});

it('still tells an MQTT 5 client that its publish is forbidden', async () => {
  expect(await publish(await logIn('alice'), 'debug/x')).toBe(0x87);
});

it.each([4, 5] as const)('accepts a CONNECT of version %i without its forbidden will', async (version) => {
  const root = await logIn('root');
  await subscribe(root, '#');
  const will = { topic: 'tele/LWT', payload: Buffer.from('gone'), qos: 1, retain: false };
  const first = await logIn('alice', { clientId: 'device', will }, version);
  await expectIdle(first);
  const second = await logIn('alice', { clientId: 'device' });
  await publish(second, 'plant/alice/back');
  expect(await receive(root)).toEqual(['plant/alice/back']);
});

it('stores a dead-letter copy, and does not deliver it on its original topic after a change to "follow"', async () => {
  const headers = { 'mqtt.topic': 'plant/alice/door', 'mqtt.client-id': 'app', 'mqtt.retain': '1' };
  const post = (fields: object) =>
    fetch(`http://127.0.0.1:${running.port('http')}/api/v1/topics/plant-dlt/records`, {
      method: 'POST',
      headers: {
        'content-type': 'application/json',
        authorization: `Basic ${btoa(`bob:${passwordOf('bob')}`)}`,
      },
      body: JSON.stringify({
        value: 'open',
        headers: Object.entries(fields).map(([name, value]) => ({ name, value })),
      }),
    }).then(({ status }) => status);

  const producer = new kafkajs.Kafka({
    brokers: [`127.0.0.1:${running.port('kafka')}`],
    sasl: { mechanism: 'plain', username: 'bob', password: passwordOf('bob') },
    logLevel: kafkajs.logLevel.NOTHING,
  }).producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  await producer.connect();
  const send = (fields: Record<string, string>) =>
    producer.send({ topic: 'plant-dlt', messages: [{ value: 'open', headers: fields }] });

  await send(headers);
  expect(await post(headers)).toBe(200);
  for (const redirect of [
    { 'mqtt.topic': headers['mqtt.topic'] },
    { ...headers, 'mqtt.response-topic': headers['mqtt.topic'] },
  ]) {
    await expect(send(redirect)).rejects.toMatchObject({ type: 'TOPIC_AUTHORIZATION_FAILED' });
    expect(await post(redirect)).toBe(403);
  }

  await running.reload(configWith('copied_headers = "follow"'));
  await expect(send(headers)).rejects.toMatchObject({ type: 'TOPIC_AUTHORIZATION_FAILED' });
  await producer.disconnect();
  const root = await logIn('root');
  await subscribe(root, '$replay/earliest/plant-dlt', '$replay/earliest/plant/alice/door');
  expect(await receive(root, 2)).toEqual(['plant-dlt', 'plant-dlt']);
  await expectIdle(root);
});
