// Devices, queue sizes and client events on a single node, with real clients.

import { afterAll, beforeAll, expect, it } from 'vitest';
import { kafkajsOn } from '../../../helpers/kafka-clients.ts';
import { connect, publish, subscribe } from '../../../helpers/mqtt-operations.ts';
import { type SecureHub, startSecureHub } from '../../../helpers/secure-hub.ts';
import { eventually } from '../../../helpers/wait.ts';
import { leave, message, PERSISTENT } from '../../../protocols/mqtt/sessions/persistence/sessions-fixture.ts';
import { runCommand } from '../../cli/run-command.ts';

const PASSWORD = 'correct horse battery';
const listener = (name: string) =>
  `[[listener]]\nname = "${name}"\nprotocol = "${name}"\nbind = "127.0.0.1:0"\nauth = ["plain"]\nanonymous = true\n`;
const toml = (eventsTopic: string) => `
${['mqtt', 'kafka', 'http'].map(listener).join('')}
[mqtt]
client_events_topic = "${eventsTopic}"
[topics]
partitions = 1
[[mapping]]
match = "alias/#"
topic = "presence"
[[user]]
name = "root"
password = "${PASSWORD}"
role = "admin"
[[user]]
name = "viewer"
password = "${PASSWORD}"
role = "viewer"
[[access]]
user = "viewer"
deny = ["read"]
mqtt = "plant/secret"
[[access]]
user = "ANONYMOUS"
allow = ["all"]
mqtt = "#"
[[access]]
user = "ANONYMOUS"
allow = ["all"]
topic = "*"
`;

let site: SecureHub;
beforeAll(async () => {
  site = await startSecureHub(toml('presence'));
});
afterAll(() => site.stop());

const device = (clientId: string, fields: object = {}) => connect(site.port('mqtt'), { clientId, ...fields });
const url = () => `http://127.0.0.1:${site.port('http')}`;

async function api(path: string, body?: object, user = 'root') {
  const response = await fetch(`${url()}/api/v1/${path}`, {
    headers: { authorization: `Basic ${btoa(`${user}:${PASSWORD}`)}`, 'content-type': 'application/json' },
    ...(body && { method: 'POST', body: JSON.stringify(body) }),
  });
  return response.json();
}

const idsOf = async (query: string) =>
  (await api(`mqtt/devices?${query}`)).items.map(({ clientId }: { clientId: string }) => clientId);

async function goOffline(clientId: string, ...filters: string[]): Promise<void> {
  const client = await device(clientId, PERSISTENT);
  await subscribe(client, ...filters);
  await leave(client);
}

it("counts a session's queued messages, not its neighbours' records", async () => {
  const publisher = await device('neighbour');
  await publish(publisher, 'plant/neighbour');
  await goOffline('q-idle', 'plant/idle');
  await goOffline('q-busy', 'plant/busy');
  await goOffline('q-twice', 'plant/twice', '+/twice');
  for (const topic of ['neighbour', 'busy', 'neighbour', 'busy', 'twice', 'busy'])
    await publish(publisher, `plant/${topic}`);
  await publish(publisher, 'plant/busy', { qos: 0 });
  await publish(publisher, 'plant/neighbour');

  await eventually(async () =>
    expect((await api('mqtt/devices?search=q-&sort=queued')).items).toMatchObject([
      { clientId: 'q-busy', queued: 3, queuedIsEstimate: false },
      { clientId: 'q-twice', queued: 1, queuedIsEstimate: false },
      { clientId: 'q-idle', queued: 0, queuedIsEstimate: false },
    ]),
  );
  expect(await api('consumers/mqtt/q-idle')).toMatchObject({
    lag: 8,
    queued: 0,
    partitions: [{ queued: 0 }],
  });
  expect((await api('consumers/mqtt/q-idle')).history.at(-1)).toMatchObject({ lag: 8, queued: 0 });
  expect(await api('mqtt/sessions/q-busy')).toMatchObject({ queued: 3, queuedIsEstimate: false });

  // The ranking remembers the sizes that it has read, and must notice growth.
  for (let count = 0; count < 4; count++) await publish(publisher, 'plant/idle');
  await eventually(async () => expect(await idsOf('sort=queued&limit=1')).toEqual(['q-idle']));
});

it('reports why each connection ended, and warns of flapping and shared IDs', async () => {
  for (let count = 0; count < 3; count++) {
    (await device('w-flap')).socket.destroy();
    await eventually(async () => expect((await api('mqtt/devices/w-flap')).connected).toBe(false));
    await device('w-twin');
  }
  await leave(await device('w-clean'));
  const broken = await device('w-broken');
  broken.send(Buffer.from([0, 0]));
  await broken.end();
  await device('w-typo', { username: 'root', password: Buffer.from('wrong') });

  expect((await api('mqtt/devices?search=W-')).items).toMatchObject([
    { clientId: 'w-broken', disconnectReason: 'protocol-error', disconnectDetail: expect.any(String) },
    { clientId: 'w-clean', connected: false, persistent: false, disconnectReason: 'client-disconnect' },
    { clientId: 'w-flap', disconnectReason: 'connection-lost', reconnects: 2, warnings: ['flapping'] },
    { clientId: 'w-twin', connected: true, disconnectReason: null, warnings: ['duplicate-id'] },
    { clientId: 'w-typo', user: null, address: '127.0.0.1', warnings: ['refused'] },
  ]);
  expect(await api('mqtt/devices/w-typo')).toMatchObject({ refusals: [{ reason: 'Invalid credentials' }] });
  expect(await idsOf('state=warning')).toEqual(['w-flap', 'w-twin', 'w-typo']);
  expect(await idsOf('sort=reconnects&limit=2')).toEqual(['w-flap', 'w-twin']);
  const first = await api('mqtt/devices?search=w-&limit=3');
  expect(first.totals).toMatchObject({ flapping: 1, 'duplicate-id': 1, refused: 1 });
  expect(await idsOf(`search=w-&cursor=${first.next}`)).toEqual(['w-twin', 'w-typo']);
});

it('describes a device, and shows only the messages that the caller may read', async () => {
  const will = { topic: 'plant/gone', payload: Buffer.from('bye'), qos: 1, retain: false };
  const client = await device('boiler/7', {
    username: 'root',
    password: Buffer.from(PASSWORD),
    will,
    keepalive: 60,
  });
  await subscribe(client, 'commands/7');
  for (const topic of ['plant/open', 'plant/secret']) await publish(client, topic);
  expect(await api('mqtt/devices/boiler%2F7')).toMatchObject({
    user: 'root',
    protocol: '5',
    keepaliveSeconds: 60,
    counters: { connects: 1, published: 2 },
    subscriptions: [{ filter: 'commands/7', qos: 1 }],
    will: { topic: 'plant/gone', bytes: 3 },
  });
  expect(await idsOf('user=root&address=127.0.')).toEqual(['boiler/7']);
  const topicsFor = async (user: string) =>
    (await api('mqtt/devices/boiler%2F7/messages', undefined, user)).items.map(
      ({ mqttTopic }: { mqttTopic: string }) => mqttTopic,
    );
  expect(await topicsFor('root')).toEqual(['plant/secret', 'plant/open']);
  expect(await topicsFor('viewer')).toEqual(['plant/open']);

  const environment = { POLYLOG_ADMIN: url(), POLYLOG_USER: 'root', POLYLOG_PASSWORD: PASSWORD };
  const run = async (command: string) =>
    (await runCommand({ broker: site.broker, url: url() }, command, '', { environment })).out;
  expect(await run('devices --by-user root --sort queued')).toMatch(/^CLIENT .*\nboiler\/7 +connected .*\n$/);
  expect(await run('devices --by-user root --sort dropped')).toMatch(/ DROPPED\nboiler\/7 .* 0\n$/);
  expect(await run('devices show boiler/7')).toMatch(/commands\/7[\s\S]*plant\/gone/);
});

it('publishes client events in order, and refuses every other writer', async () => {
  const watcher = await device('watcher');
  await subscribe(watcher, { topic: 'presence/e%2F1', qos: 0 });
  const next = async () => JSON.parse(String((await message(watcher)).payload));
  await device('e/1');
  await leave(await device('e/1'));
  expect([await next(), await next(), await next(), await next()]).toMatchObject([
    { event: 'connected', clientId: 'e/1', address: '127.0.0.1', time: expect.any(String) },
    { event: 'disconnected', reason: 'taken-over' },
    { event: 'connected' },
    { event: 'disconnected', reason: 'client-disconnect' },
  ]);

  const forger = await device('forger');
  for (const topic of ['presence', 'presence/e%2F1', 'alias/x']) {
    expect(await publish(forger, topic)).toBe(0x90);
    expect(await api('mqtt/publish', { topic, payload: 'x' })).toHaveProperty('error');
  }
  const will = { topic: 'presence/e%2F1', payload: Buffer.from('x'), qos: 1, retain: false };
  expect((await device('forger', { will })).connack.reasonCode).toBe(0x90);
  expect(await api('topics/presence/records', { value: 'x' })).toMatchObject({
    error: { code: 'internal_topic' },
  });
  const producer = kafkajsOn(site.port('kafka')).producer();
  await producer.connect();
  try {
    await expect(producer.send({ topic: 'presence', messages: [{ value: 'x' }] })).rejects.toMatchObject({
      code: 17,
    });
    await producer.send({
      topic: 'plant',
      messages: [{ value: '{}', headers: { 'mqtt.topic': 'presence/e%2F1' } }],
    });
  } finally {
    await producer.disconnect();
  }
  await device('e/1');
  expect(await next()).toMatchObject({ event: 'connected' });
});

it('announces the connected devices when a reload names another topic', async () => {
  const [before, after] = [await device('before'), await device('after')];
  await subscribe(before, { topic: 'presence/pump', qos: 0 });
  await subscribe(after, { topic: 'fleet/pump', qos: 0 });
  const pump = await device('pump');
  await message(before);
  await site.reload(toml('fleet'));
  expect(JSON.parse(String((await message(after)).payload))).toMatchObject({ event: 'connected' });
  expect([await publish(pump, 'fleet/x'), await publish(pump, 'alias/x')]).toEqual([0x90, 0]);
});
