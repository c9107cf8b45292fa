// Every way to start a hub gives the same MQTT behaviour, and a stored "follow" gives way to the default.
import { describe, expect, it, onTestFinished } from 'vitest';
import { startPolylog } from '../../src/polylog.ts';
import { startTestPolylog } from '../../src/testing.ts';
import { startCluster } from '../helpers/cluster.ts';
import { startHub } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { type Connected, connect, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { produceTo } from '../protocols/mapping/hub-fixture.ts';

interface Ports {
  readonly kafkaPort: number;
  readonly mqttPort: number;
}

const FOLLOW = ['mqtt.copied_headers=follow'];
const DEAD_LETTER = { topic: 'dead', headers: { 'mqtt.topic': 'lamp/1/set', 'mqtt.client-id': 'app' } };
const LAMP = { clientId: 'lamp', clean: false };

function newDirectory(): string {
  const directory = temporaryDirectory();
  onTestFinished(() => directory.remove());
  return directory.path;
}

async function fromFile(toml: string, directory = newDirectory(), settings: string[] = []) {
  const hub = await startHub(directory, toml, {}, settings);
  onTestFinished(() => hub.stop());
  return hub;
}

function portsOf(polylog): Ports {
  onTestFinished(() => polylog.close());
  const port = (name: string) => Number(polylog.address(name).split(':').at(-1));
  return { kafkaPort: port('kafka'), mqttPort: port('mqtt') };
}

async function next(client: Connected): Promise<string> {
  const { topic, payload, messageId } = await client.expect('publish');
  client.send({ cmd: 'puback', messageId: messageId! });
  return `${topic} ${payload}`;
}

/** Sends `on` and `off` to the lamp, and then copies `on` to a dead-letter topic. */
async function switchLamp({ kafkaPort, mqttPort }: Ports): Promise<void> {
  const app = await connect(mqttPort);
  for (const payload of ['on', 'off']) await publish(app, 'lamp/1/set', { payload });
  await expect.poll(() => produceTo(kafkaPort, DEAD_LETTER, 'on')).toBe(0);
}

/** The payloads that the lamp receives on its command topic, ahead of a new message. */
async function commandsOf(lamp: Connected, { mqttPort }: Ports): Promise<string[]> {
  await publish(await connect(mqttPort), 'lamp/1/set', { payload: 'end' });
  const payloads: string[] = [];
  while (payloads.at(-1) !== 'end') {
    const [topic, payload] = (await next(lamp)).split(' ');
    if (topic === 'lamp/1/set') payloads.push(payload!);
  }
  return payloads.slice(0, -1);
}

const listener = (['kafka', 'mqtt'] as const).map((name) => ({ name, protocol: name, bind: '127.0.0.1:0' }));

it.each<[string, () => Promise<Ports>]>([
  ['the shipped file', () => fromFile(withShippedSettings())],
  ['a short file', () => fromFile('')],
  [
    'startPolylog',
    async () => portsOf(await startPolylog({ workingDirectory: newDirectory(), config: { listener } })),
  ],
  ['startTestPolylog', async () => portsOf(await startTestPolylog())],
])('%s ignores copied headers, and serves $last/, $queue/ and $delayed/', async (_name, start) => {
  const hub = await start();
  const lamp = await connect(hub.mqttPort);
  await subscribe(lamp, 'lamp/1/set');
  await switchLamp(hub);
  expect(await commandsOf(lamp, hub)).toEqual(['on', 'off']);

  const client = await connect(hub.mqttPort);
  await subscribe(client, '$last/lamp/#');
  expect(await next(client)).toBe('lamp/1/set end');
  await subscribe(client, '$queue/workers/jobs/#');
  await publish(lamp, '$delayed/0/jobs/1', { payload: 'due' });
  expect(await next(client)).toBe('jobs/1 due');
});

it('lists the publishes that a hook denies without the client knowing, and stores the later ones', async () => {
  const authorizePublish = (_client, { topic }) => (topic === 'debug' ? 0x87 : undefined);
  const polylog = await startTestPolylog({ mqttHooks: { authorizePublish } });
  const { mqttPort } = portsOf(polylog);
  const readings = await polylog.subscribe('#');
  expect(await publish(await connect(mqttPort, { clientId: 'told' }), 'debug')).toBe(0x87);
  const sensor = await connect(mqttPort, { clientId: 'sensor' }, 4);
  for (const qos of [0, 1, 2] as const) await publish(sensor, 'debug', { qos });
  await publish(sensor, 'plant/7');
  expect((await readings.next()).value).toMatchObject({ topic: 'plant/7' });
  expect((await (await fetch(`${polylog.adminUrl}/api/v1/problems`)).json()).items).toMatchObject([
    { kind: 'publishes-lost', message: expect.stringMatching(/"sensor" has lost 3 messages.*hook denied/) },
  ]);
});

describe('a hub that followed copied headers', () => {
  async function queueCommands(hub: Ports): Promise<void> {
    const lamp = await connect(hub.mqttPort, LAMP, 4);
    await subscribe(lamp, 'lamp/1/set');
    lamp.send({ cmd: 'disconnect' });
    await lamp.end();
    await switchLamp(hub);
  }

  it.each([
    ['drops a queued copy after a restart with the default', [], ['on', 'off']],
    ['delivers a queued copy if it keeps "follow"', FOLLOW, ['on', 'off', 'on']],
  ])('%s', async (_title, settings, commands) => {
    const directory = newDirectory();
    const before = await fromFile('', directory, FOLLOW);
    await queueCommands(before);
    await before.stop();
    const after = await fromFile('', directory, settings);
    expect(await commandsOf(await connect(after.mqttPort, LAMP, 4), after)).toEqual(commands);
  });

  it('does not resend an unacknowledged copy as a command after a restart with the default', async () => {
    const directory = newDirectory();
    const before = await fromFile('', directory, FOLLOW);
    await queueCommands(before);
    const lamp = await connect(before.mqttPort, LAMP, 4);
    expect([await next(lamp), await next(lamp)]).toEqual(['lamp/1/set on', 'lamp/1/set off']);
    await lamp.expect('publish');
    lamp.send({ cmd: 'disconnect' });
    await lamp.end();
    await before.stop();
    const after = await fromFile('', directory);
    expect(await commandsOf(await connect(after.mqttPort, LAMP, 4), after)).toEqual([]);
  });

  it('keeps one setting on all nodes through a rolling restart, until a reload stores the default', async () => {
    const toml = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n';
    const cluster = await startCluster({ toml, settings: FOLLOW });
    onTestFinished(() => cluster.stop());
    const withDefault = (nodeId: number) => cluster.configOf(nodeId, { settings: [] });
    const settings = () =>
      cluster.nodes.map(({ broker }) => broker.hub.mapping.mappings.settings.copiedHeaders);
    const app = await connect(cluster.node(1).mqttPort);
    await publish(app, 'dead');
    await queueCommands(cluster.leaderOf('dead'));
    for (const nodeId of [1, 2]) {
      await cluster.node(nodeId).stop();
      await cluster.start(nodeId, withDefault(nodeId));
      await cluster.settled();
      expect(settings()).toEqual(['follow', 'follow', 'follow']);
    }
    await cluster.node(1).broker.reconfigure(withDefault(1));
    await expect.poll(settings).toEqual(['ignore', 'ignore', 'ignore']);
    const last = cluster.node(3);
    expect(await commandsOf(await connect(last.mqttPort, LAMP, 4), last)).toEqual(['on', 'off']);
  });
});
