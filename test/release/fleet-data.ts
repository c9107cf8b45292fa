// The part of the secured fixtures that needs release 20cf921e or later: a merged segment, last values, device states,
// and sessions with a backlog, messages in flight and wills. Existing values must not change.
import { deepEqual, equal, ok } from 'node:assert/strict';
import { connect } from 'node:net';
import type { IConnectPacket } from 'mqtt-packet';
import { connectPacket, publishPacket } from '../helpers/mqtt-operations.ts';
import { RawMqtt } from '../helpers/raw-mqtt.ts';
import { until } from '../helpers/wait.ts';
import { append, json, readValues } from './feature-data.ts';
import { ADMIN_LOGIN, type Addresses, request } from './secured-data.ts';

export const FLEET_CONFIG = '[mqtt]\nlast_values = true\ndevice_retention = "3650d"\n';

const [username, password] = ADMIN_LOGIN.split(':') as [string, string];
const NEVER_SECONDS = 0xffff_ffff;
const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: NEVER_SECONDS } };
const DIARY = Array.from({ length: 12 }, (_, day) => `day ${day}`);
const DAYS_BEFORE_RESTART = 3;
const BACKLOG = Array.from({ length: 12 }, (_, index) => `order ${index}`);
const UNRELEASED = publishPacket('receipts/1', { payload: 'once', qos: 2, messageId: 7 });

async function open(hub: Addresses, clientId: string, fields: Partial<IConnectPacket> = {}) {
  const [host, port] = hub.mqtt.split(':');
  const client = new RawMqtt(connect(Number(port), host).setNoDelay(), 5);
  client.version = 5;
  client.send(connectPacket(5, { clientId, username, password: Buffer.from(password), ...fields }));
  const { reasonCode, sessionPresent } = await client.expect('connack');
  equal(reasonCode, 0);
  return Object.assign(client, {
    sessionPresent,
    async subscribe(topic: string, qos: 1 | 2): Promise<void> {
      client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos }] });
      deepEqual((await client.expect('suback')).granted, [qos]);
    },
    async publish(topic: string, payload: string, qos: 1 | 2 = 1): Promise<void> {
      client.send(publishPacket(topic, { payload, qos }));
      equal((await client.expect(qos === 1 ? 'puback' : 'pubrec')).reasonCode, 0);
      if (qos === 1) return;
      client.send({ cmd: 'pubrel', messageId: 1 });
      await client.expect('pubcomp');
    },
    /** Receives and acknowledges a QoS 1 message. */
    async take(): Promise<string> {
      const { payload, messageId } = await client.expect('publish');
      client.send({ cmd: 'puback', messageId });
      return `${payload}`;
    },
    async leave(): Promise<void> {
      client.send({ cmd: 'disconnect' });
      await client.end();
    },
  });
}

async function resume(hub: Addresses, clientId: string) {
  const client = await open(hub, clientId, PERSISTENT);
  ok(client.sessionPresent, `${clientId} has lost its session`);
  return client;
}

async function lastValues(hub: Addresses, filter: string): Promise<string[]> {
  const { items, isPartial } = await json(hub, `mqtt/last-values?filter=${encodeURIComponent(filter)}`);
  equal(isPartial, false);
  return items.map(({ topic, value }) => `${topic} ${value}`);
}

async function checkLostDevice(hub: Addresses): Promise<void> {
  const { items } = await json(hub, 'mqtt/devices?search=lost-sensor');
  deepEqual(
    items.map(({ disconnectReason }) => disconnectReason),
    ['connection-lost'],
  );
}

/** A cluster shows a disconnection before its record is replicated, and a change of leader would lose the reason. */
export async function untilLostDeviceIsReplicated(hub: Addresses): Promise<void> {
  await until('the disconnection is replicated', async () => {
    const values = await readValues(hub, '__mqtt_sessions');
    return values.some((value) => Buffer.from(value ?? '', 'base64').includes('connection-lost'));
  });
}

const willOf = (name: string) => ({ topic: `presence/${name}`, payload: Buffer.from(name), qos: 1 as const });

/**
 * Leaves clients connected to the restarted node, which the caller must stop or kill before {@link checkFleetData}.
 * @param restart restarts every node cleanly, which adds a leader epoch and writes the checkpoint of the last values
 */
export async function writeFleetData(first: Addresses, restart: () => Promise<Addresses>): Promise<void> {
  for (const [topic, partitions] of Object.entries({ diary: 1, fleet: 3, presence: 1, receipts: 1 })) {
    const config = topic === 'diary' ? { 'segment.ms': 1 } : {};
    await request(first, 'topics', 'POST', { topic, partitions, config });
    await until(`${topic} has leaders`, () => request(first, `topics/${topic}/offsets`));
  }
  for (const value of DIARY.slice(0, DAYS_BEFORE_RESTART)) await append(first, 'diary', value);
  const sensor = await open(first, 'lost-sensor');
  await sensor.publish('fleet/1/level', 'checkpointed');
  await sensor.publish('fleet/2/level', 'replaced');
  const truck = await open(first, 'truck', PERSISTENT);
  await truck.subscribe('fleet/+/orders', 1);
  await sensor.publish('fleet/0/orders', 'delivered');
  equal(await truck.take(), 'delivered');
  await truck.leave();
  sensor.socket.destroy();
  await until('the sensor is offline', () => checkLostDevice(first));
  await until('the values are indexed', () => lastValues(first, '#'));

  const hub = await restart();
  for (const value of DIARY.slice(DAYS_BEFORE_RESTART)) await append(hub, 'diary', value);
  await until('segments of two leader epochs are merged', async () =>
    ok(
      (await json(hub, 'topics/diary/partitions/0/segments')).items[0].endOffset > DAYS_BEFORE_RESTART,
      'not merged',
    ),
  );

  const will = { ...willOf('delayed'), properties: { willDelayInterval: NEVER_SECONDS - 1 } };
  (await open(hub, 'delayed-will', { ...PERSISTENT, will })).socket.destroy();
  await open(hub, 'connected-will', { will: willOf('connected') });

  const office = await open(hub, 'office');
  await office.publish('fleet/2/level', 'newer');
  for (const [index, order] of BACKLOG.entries()) {
    await office.publish(`fleet/${index}/orders`, order);
    await office.publish(`fleet/${index}/unrelated`, 'x');
  }
  for (const [clientId, qos] of [
    ['no-puback', 1],
    ['no-pubrec', 2],
    ['no-pubcomp', 2],
  ] as const) {
    const client = await open(hub, clientId, PERSISTENT);
    await client.subscribe(`fleet/${clientId}`, qos);
    await office.publish(`fleet/${clientId}`, clientId, qos);
    equal((await client.expect('publish')).messageId, 1);
    if (clientId !== 'no-pubcomp') continue;
    client.send({ cmd: 'pubrec', messageId: 1 });
    await client.expect('pubrel');
  }
  await office.leave();
  const sender = await open(hub, 'no-pubrel', PERSISTENT);
  sender.send(UNRELEASED);
  await sender.expect('pubrec');
}

/** The checks that change nothing, so that they can be repeated on each node. */
export async function checkStoredFleet(hub: Addresses): Promise<void> {
  await until('the node serves the stored data', async () => {
    deepEqual(await readValues(hub, 'diary'), DIARY);
    deepEqual(await lastValues(hub, 'fleet/+/level'), ['fleet/1/level checkpointed', 'fleet/2/level newer']);
    await checkLostDevice(hub);
  });
}

/** Also resumes the sessions, so it can run only once. */
export async function checkFleetData(hub: Addresses, { isCluster = false } = {}): Promise<void> {
  await checkStoredFleet(hub);

  const truck = await resume(hub, 'truck');
  const backlog: string[] = [];
  for (const _ of BACKLOG) backlog.push(await truck.take());
  // Only a single node keeps the order across partitions.
  if (isCluster) deepEqual(backlog.sort(), BACKLOG.toSorted());
  else deepEqual(backlog, BACKLOG);
  await truck.leave();

  const noPuback = await resume(hub, 'no-puback');
  equal(await noPuback.take(), 'no-puback');
  await noPuback.leave();
  const noPubrec = await resume(hub, 'no-pubrec');
  const { payload, qos, messageId, dup } = await noPubrec.expect('publish');
  deepEqual([`${payload}`, qos, messageId, dup], ['no-pubrec', 2, 1, true]);
  await noPubrec.leave();
  const noPubcomp = await resume(hub, 'no-pubcomp');
  equal((await noPubcomp.expect('pubrel')).messageId, 1);
  await noPubcomp.leave();
  const sender = await resume(hub, 'no-pubrel');
  sender.send({ ...UNRELEASED, dup: true });
  await sender.expect('pubrec');
  await sender.leave();
  deepEqual(await readValues(hub, 'receipts'), ['once']);

  // A will is published at least once.
  const awaitWills = (...names: string[]) =>
    until('the wills are published', async () =>
      deepEqual([...new Set(await readValues(hub, 'presence'))], names),
    );
  await awaitWills('connected');
  // Clean Start ends the session, and with it the will's delay.
  await (await open(hub, 'delayed-will')).leave();
  await awaitWills('connected', 'delayed');
}
