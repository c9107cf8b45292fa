// Reloads each `[mqtt]` limit, the mapping rules and the listeners. New clients see the change, and existing clients
// stay connected.
import { expect, it, vi } from 'vitest';
import { WebSocket } from 'ws';
import { type Connected, publish, publishPacket, subscribe } from '../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../helpers/wait.ts';
import { validConfig } from '../../src/config/fixtures.ts';
import { type Serving, type ServingOptions, serve } from './front-end-fixture.ts';

const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 3600 } };

const connack = async (broker: Serving) => (await broker.client(5)).connack.properties;

const userProperties = (value: string[]) => ({ properties: { userProperties: { a: value } } });

/** Returns a resumed subscriber of `t` that missed four messages. */
async function resumeWithBacklog(broker: Serving): Promise<Connected> {
  await broker.hub.produce('t', { value: 'before' });
  const client = await broker.client(5, { clientId: 'kept', ...PERSISTENT });
  await subscribe(client, 't');
  client.send({ cmd: 'disconnect' });
  await client.end();
  for (const value of ['1', '2', '3', '4']) {
    await broker.hub.produce('t', { value });
    broker.hub.clock.advance(4000);
  }
  return broker.client(5, { clientId: 'kept', ...PERSISTENT });
}

/** The topic is an ordinary one, and is refused again with the default options. */
async function expectOrdinary(broker: Serving, topic: string): Promise<void> {
  const client = await broker.client(5);
  expect(await publish(client, topic)).toBe(0);
  broker.reconfigure({});
  expect(await publish(client, topic)).toBe(0x90);
}

type Key = Exclude<keyof ServingOptions, 'mappings'>;

/** For each option, a new value and a check that would fail with the default. */
const EFFECTS: Readonly<
  Partial<Record<Key, readonly [number | string | boolean, (broker: Serving) => Promise<void>]>>
> = {
  deniedAction: [
    'disconnect',
    async (broker) => {
      Object.defineProperty(broker.hub.access, 'enforced', { value: true });
      Object.assign(broker.hub.access, { allowsMqtt: () => false });
      const client = await broker.client(4);
      await expect(publish(client, 't')).rejects.toThrow();
      expect(client.ended).toBe(true);
    },
  ],
  copiedHeaders: [
    'follow',
    async (broker) => {
      const client = await broker.client(5);
      client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '#', qos: 0 }] });
      await client.expect('suback');
      await broker.hub.produce('dead', {
        value: 'x',
        headers: [
          ['mqtt.topic', 'door/1'],
          ['mqtt.client-id', 'app'],
        ],
      });
      expect((await client.expect('publish')).topic).toBe('door/1');
    },
  ],
  portableMessages: [
    false,
    async (broker) => {
      const client = await broker.client(5);
      await subscribe(client, '#');
      await broker.hub.produce('t', { key: 't/\uffff', value: 'x', headers: [['trace', 'a\nb']] });
      expect(await client.expect('publish')).toMatchObject({
        topic: 't/\uffff',
        properties: { userProperties: { trace: 'a\nb' } },
      });
    },
  ],
  deviceRetentionMs: [
    3_600_000,
    async (broker) => {
      const client = await broker.client(5, { clientId: 'gone' });
      client.send({ cmd: 'disconnect' });
      await client.end();
      const read = () => broker.frontEnd.messaging!.devices.read('gone');
      await expect.poll(read).toMatchObject({ connected: false });
      broker.hub.clock.advance(3_600_001);
      await broker.client(5, { clientId: 'new' });
      expect(await read()).toBeUndefined();
    },
  ],
  queues: [false, (broker) => expectOrdinary(broker, '$queue/g/t')],
  delayedPublish: [false, (broker) => expectOrdinary(broker, '$delayed/soon/t')],
  lastValues: [
    false,
    async (broker) => {
      await broker.hub.produce('t', { value: 'before' });
      const client = await broker.client(5);
      await subscribe(client, '$last/t', 'end');
      await broker.hub.produce('end', { value: 'after' });
      expect(String((await client.expect('publish')).payload)).toBe('after');
    },
  ],
  packetBytesMax: [
    9_999,
    async (broker) => expect(await connack(broker)).toMatchObject({ maximumPacketSize: 9_999 }),
  ],
  receiveMaximum: [7, async (broker) => expect(await connack(broker)).toMatchObject({ receiveMaximum: 7 })],
  topicAliasMaximum: [
    3,
    async (broker) => expect(await connack(broker)).toMatchObject({ topicAliasMaximum: 3 }),
  ],
  keepaliveMaxSeconds: [
    60,
    async (broker) => expect(await connack(broker)).toMatchObject({ serverKeepAlive: 60 }),
  ],
  sessionExpiryMaxSeconds: [
    60,
    async (broker) => {
      const client = await broker.client(5, PERSISTENT);
      expect(client.connack.properties).toMatchObject({ sessionExpiryInterval: 60 });
    },
  ],
  sessionsMax: [
    1,
    async (broker) => {
      await broker.client(5, { clientId: 'one', ...PERSISTENT });
      expect((await broker.client(5, { clientId: 'two', ...PERSISTENT })).connack.reasonCode).toBe(0x97);
    },
  ],
  connectTimeoutMs: [
    5,
    async (broker) => {
      const silent = await broker.raw(5);
      await untilTrue(() => broker.frontEnd.listeners()[0]?.connections === 2);
      broker.hub.clock.advance(6);
      await silent.end();
    },
  ],
  connectBytesMax: [
    64,
    async (broker) => {
      const client = await broker.raw(5);
      const clientId = 'c'.repeat(100);
      client.send({ cmd: 'connect', clientId, clean: true, protocolId: 'MQTT', protocolVersion: 5 });
      await client.end();
    },
  ],
  connectionsPerAddressMax: [
    1,
    async (broker) => expect((await broker.client(5)).connack.reasonCode).toBe(0x97),
  ],
  inflightMax: [
    1,
    async (broker) => {
      const client = await broker.client(5);
      client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '#', qos: 1 }] });
      await client.expect('suback');
      for (const value of ['1', '2']) await broker.hub.produce('t', { value });
      const first = await client.expect('publish');
      client.send({ cmd: 'pingreq' });
      await client.expect('pingresp');
      client.send({ ...first, cmd: 'puback' });
      expect((await client.expect('publish')).payload.toString()).toBe('2');
    },
  ],
  subscriptionsMax: [
    1,
    async (broker) => expect(await subscribe(await broker.client(5), 'a', 'b')).toEqual([1, 0x97]),
  ],
  sharedGroupsMax: [
    1,
    async (broker) =>
      expect(await subscribe(await broker.client(5), '$share/g/a', '$share/g/b')).toEqual([1, 0x97]),
  ],
  topicLevelsMax: [
    2,
    async (broker) => expect(await subscribe(await broker.client(5), 'a/b/c')).toEqual([0x8f]),
  ],
  topicBytesMax: [
    4,
    async (broker) => expect(await subscribe(await broker.client(5), 'a/bcd')).toEqual([0x8f]),
  ],
  wildcardsMax: [1, async (broker) => expect(await subscribe(await broker.client(5), '+/#')).toEqual([0x8f])],
  userPropertiesMax: [
    1,
    async (broker) =>
      expect(await publish(await broker.client(5), 't', userProperties(['1', '2']))).toBe(0x97),
  ],
  userPropertyBytesMax: [
    3,
    async (broker) => expect(await publish(await broker.client(5), 't', userProperties(['123']))).toBe(0x97),
  ],
  retainedCountMax: [
    1,
    async (broker) => {
      expect(await publish(await broker.client(5), 'a', { retain: true })).toBe(0);
      expect(await publish(await broker.client(5), 'b', { retain: true })).toBe(0x97);
    },
  ],
  retainedSizeMax: [
    1,
    async (broker) =>
      expect(await publish(await broker.client(5), 'a', { retain: true, payload: 'xyz' })).toBe(0x97),
  ],
  publishRateMax: [
    1,
    async (broker) => {
      const client = await broker.client(5);
      for (const messageId of [1, 2]) client.send(publishPacket('t', { messageId }));
      await untilTrue(() => broker.frontEnd.counters.publishRateWaits === 1);
    },
  ],
  queueCountMax: [
    2,
    async (broker) => {
      expect((await (await resumeWithBacklog(broker)).expect('publish')).payload.toString()).toBe('3');
    },
  ],
  queueAgeMaxMs: [
    10_000,
    async (broker) => {
      expect((await (await resumeWithBacklog(broker)).expect('publish')).payload.toString()).toBe('3');
    },
  ],
  qos0LagMaxMs: [
    1,
    async (broker) => {
      const client = await broker.client(5, { properties: { receiveMaximum: 1 } });
      client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 't', qos: 1 }] });
      await client.expect('suback');
      const publisher = await broker.client(5);
      const late = publishPacket('t', { qos: 0, payload: Buffer.alloc(20_000) });
      publisher.send(publishPacket('t', { messageId: 1 }), publishPacket('t', { messageId: 2 }), late, late);
      await untilTrue(() => broker.hub.topics.partition('t', 0)?.highWatermark === 4);
      broker.hub.clock.advance(2);
      for (let count = 0; count < 2; count++)
        client.send({ cmd: 'puback', messageId: (await client.expect('publish')).messageId! });
      await untilTrue(() => broker.frontEnd.counters.droppedSlow === 1);
    },
  ],
  sysIntervalMs: [
    1_000,
    async (broker) => {
      const client = await broker.client(5);
      client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '$SYS/#', qos: 0 }] });
      await client.expect('suback');
      const initial = await client.expect('publish');
      expect(initial.topic).toMatch(/^\$SYS\//);
      await untilTrue(() => {
        broker.hub.clock.advance(1_000);
        return (
          client.received.filter((packet) => packet.cmd === 'publish' && packet.topic.endsWith('uptime'))
            .length > 2
        );
      });
    },
  ],
};

it.each(Object.entries(EFFECTS))('reloads %s', async (key, [value, expectEffect]) => {
  const broker = await serve(key === 'sysIntervalMs' ? { sysIntervalMs: 0 } : {});
  const existing = await broker.client(5);
  broker.reconfigure({ [key]: value });
  await expectEffect(broker);
  existing.send({ cmd: 'pingreq' });
  await existing.expect('pingresp');
});

it('every MQTT configuration key has a reload test', () => {
  // The keys for commands need added devices, so the tests in end-to-end/ reload them.
  const {
    mappings: _,
    keepCommands: _kept,
    keptLifetimeMs: _keptLifetime,
    commandLifetimeMs: _lifetime,
    ...configured
  } = validConfig('[[listener]]\nname = "m"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"').broker.mqtt;
  expect(Object.keys(EFFECTS).sort()).toEqual(Object.keys(configured).sort());
});

it('reloads mapping rules for topics already in use', async () => {
  const broker = await serve();
  const device = await broker.client(5);
  expect(await publish(device, 'plant/a')).toBe(0);
  const rule = {
    match: 'plant/{site}',
    topic: 'of-{site}',
    key: '{mqttTopic}',
    qos: 1,
    retain: 'store',
  } as const;
  const defaults = { direction: 'both', isolation: 'read_committed', replay: true } as const;
  broker.reconfigure({ mappings: [{ ...rule, ...defaults }] });
  expect(await publish(device, 'plant/a')).toBe(0);
  expect(
    broker.hub.topics
      .list()
      .filter(({ internal }) => !internal)
      .map(({ name }) => name),
  ).toEqual(['of-a', 'plant']);
  broker.reconfigure({ mappings: [{ ...rule, ...defaults, direction: 'out' }] });
  expect(await publish(await broker.client(5), 'plant/a')).toBe(0x90);
  expect(await publish(device, 'plant/a')).toBe(0x90);
});

it('reloads the isolation level without duplicating records', async () => {
  const broker = await serve();
  const client = await broker.client(5);
  client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 't', qos: 0 }] });
  await client.expect('suback');
  const expectNext = async (value: string) => {
    await broker.hub.produce('t', { value });
    expect((await client.expect('publish')).payload.toString()).toBe(value);
  };
  await expectNext('0');
  const follow = vi.spyOn(broker.hub, 'follow');
  const rule = { match: 't', key: '{mqttTopic}', qos: 1, retain: 'store', direction: 'both' } as const;
  broker.reconfigure({
    mappings: [{ ...rule, isolation: 'read_uncommitted', replay: true }],
  });
  await expectNext('1');
  broker.reconfigure({ mappings: [] });
  await expectNext('2');
  const followed = follow.mock.calls.map(([{ topic }, { fromOffset, visibility }]) => [
    topic,
    fromOffset,
    visibility,
  ]);
  expect(followed).toContainEqual(['t', 1, 'highWatermark']);
  expect(followed).toContainEqual(['t', 2, 'lastStable']);
});

it("reloads a listener's connection limit, connect rate and trusted proxies", async () => {
  const broker = await serve();
  const existing = await broker.client(5);
  const { name, host, port } = broker.frontEnd.listeners()[0]!;
  broker.frontEnd.changeListener({ name, host, port, connectionsMax: 1 });
  await (await broker.raw(5)).end();
  broker.frontEnd.changeListener({ name, host, port, connectionsMax: 9, connectRateMax: 1 });
  await broker.client(5);
  let isConnected = false;
  const later = broker.client(5).finally(() => {
    isConnected = true;
  });
  await untilTrue(() => broker.frontEnd.listeners()[0]?.connections === 3);
  existing.send({ cmd: 'pingreq' });
  await existing.expect('pingresp');
  expect(isConnected).toBe(false);
  broker.hub.clock.advance(1_000);
  await later;
  broker.frontEnd.changeListener({ name, host, port, connectionsMax: 9, proxyTrusted: ['10.0.0.0/8'] });
  await (await broker.raw(5)).end();
  expect(broker.hub.log.events('warn')).toContain('mqtt-proxy-not-trusted');
  existing.send({ cmd: 'pingreq' });
  await existing.expect('pingresp');
});

it('reloads the allowed WebSocket origins', async () => {
  const broker = await serve({}, 1000, { protocol: 'mqtt-ws' });
  const connect = (origin: string) =>
    new Promise<number | undefined>((resolve) => {
      const socket = new WebSocket(`ws://127.0.0.1:${broker.port}/mqtt`, 'mqtt', { origin });
      socket.on('open', () => {
        socket.terminate();
        resolve(101);
      });
      socket.on('unexpected-response', (_request, response) => resolve(response.statusCode));
      socket.on('error', () => undefined); // only the HTTP status matters
    });
  expect(await connect('https://a.example')).toBe(403);
  const { name, host, port } = broker.frontEnd.listeners()[0]!;
  const changed = {
    name,
    host,
    port,
    protocol: 'mqtt-ws',
    connectionsMax: 9,
    origins: ['https://a.example'],
  };
  broker.frontEnd.changeListener(changed);
  expect(await connect('https://a.example')).toBe(101);
  expect(await connect('https://b.example')).toBe(403);
});

it('adds and removes a listener, disconnecting only its own clients', async () => {
  const broker = await serve();
  const existing = await broker.client(5);
  await broker.frontEnd.listen({ name: 'b', host: '127.0.0.1', port: 0, connectionsMax: 10 });
  const { port } = broker.frontEnd.listeners()[1]!;
  const client = await broker.client(5, {}, port);
  await broker.frontEnd.closeListener('b');
  expect(await client.expect('disconnect')).toMatchObject({ reasonCode: 0x8b });
  await client.end();
  expect(broker.frontEnd.listeners().map(({ name }) => name)).toEqual(['mqtt']);
  existing.send({ cmd: 'pingreq' });
  await existing.expect('pingresp');
  await broker.frontEnd.closeListener('never');
});

it.each([
  ['topicLevelsMax', 2],
  ['topicBytesMax', 4],
])('applies a reloaded %s to a topic that is already in use', async (key, value) => {
  const broker = await serve();
  expect(await publish(await broker.client(5), 'a/b/c')).toBe(0);
  broker.reconfigure({ [key]: value });
  expect(await publish(await broker.client(5), 'a/b/c')).toBe(0x90);
  broker.reconfigure({});
  expect(await publish(await broker.client(5), 'a/b/c')).toBe(0);
});

it('routes a header by the reloaded topicLevelsMax, as the record guard does', async () => {
  const broker = await serve();
  const client = await broker.client(5);
  client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '#', qos: 0 }] });
  await client.expect('suback');
  for (const [topicLevelsMax, expected] of [
    [3, 'a/b/c'],
    [2, 'jobs'],
    [3, 'a/b/c'],
  ] as const) {
    broker.reconfigure({ topicLevelsMax });
    await broker.hub.produce('jobs', { value: 'x', headers: [['mqtt.topic', 'a/b/c']] });
    expect((await client.expect('publish')).topic).toBe(expected);
  }
});
