// Shared subscriptions (section 4.8.2) across membership changes and restarts.
import type { IPublishPacket } from 'mqtt-packet';
import { describe, expect, it, onTestFinished } from 'vitest';
import type { MqttFrontEnd } from '../../../../../protocols/mqtt/front-end.ts';
import { createMqttFrontEnd } from '../../../../../protocols/mqtt/front-end.ts';
import type { MqttOptions } from '../../../../../protocols/mqtt/options.ts';
import { FakeHub } from '../../../../helpers/fake-mqtt-hub.ts';
import { connect, connectPacket, subscribe } from '../../../../helpers/mqtt-operations.ts';
import type { RawMqtt } from '../../../../helpers/raw-mqtt.ts';
import { rawMqtt } from '../../../../helpers/raw-mqtt.ts';
import { turns } from '../../../../helpers/turns.ts';

const GROUP = '$share/workers/jobs/#';

interface Options {
  readonly clientId?: string;
  readonly durable?: boolean;
  readonly receiveMaximum?: number;
  readonly version?: 4 | 5;
}

class TestBroker {
  readonly hub = new FakeHub();
  readonly options: Partial<MqttOptions>;
  frontEnd: MqttFrontEnd | undefined;
  #port = 0;
  #ids = 0;

  constructor(options: Partial<MqttOptions>) {
    this.options = options;
  }

  static async started(options: Partial<MqttOptions> = {}): Promise<TestBroker> {
    const broker = new TestBroker(options);
    broker.hub.topics.getOrCreate('jobs');
    await broker.start();
    return broker;
  }

  async start(): Promise<void> {
    const frontEnd = createMqttFrontEnd(this.hub, this.options);
    onTestFinished(() => frontEnd.close());
    const listener = { name: 'mqtt', host: '127.0.0.1', port: 0, connectionsMax: 100 };
    this.#port = (await frontEnd.listen(listener)).port;
    this.frontEnd = frontEnd;
  }

  client({ clientId, durable = false, receiveMaximum, version = 5 }: Options = {}): Promise<RawMqtt> {
    const properties = {
      sessionExpiryInterval: durable ? 1000 : 0,
      ...(receiveMaximum === undefined ? {} : { receiveMaximum }),
    };
    const fields = {
      clientId: clientId ?? `member-${++this.#ids}`,
      clean: !durable,
      ...(version === 5 ? { properties } : {}),
    };
    return connect(this.#port, fields, version);
  }

  async member(
    options: Options & { readonly qos?: 0 | 1 | 2; readonly filter?: string } = {},
  ): Promise<RawMqtt> {
    const client = await this.client(options);
    await subscribe(client, { topic: options.filter ?? GROUP, qos: options.qos ?? 1 });
    return client;
  }

  async publish(...values: readonly (string | number)[]): Promise<void> {
    for (const value of values) await this.hub.produce('jobs', { key: 'jobs/1', value: String(value) });
    await this.settle();
  }

  async settle(): Promise<void> {
    await turns(30);
  }
}

/** Returns the payloads of pending messages, optionally acknowledging them. */
async function receivePending(client: RawMqtt, acknowledge = true): Promise<string[]> {
  client.send({ cmd: 'pingreq' });
  const values: string[] = [];
  for (;;) {
    const packet = await client.next();
    if (packet.cmd === 'pingresp') return values;
    if (packet.cmd !== 'publish') continue;
    const publish = packet as IPublishPacket;
    values.push(publish.payload.toString());
    if (acknowledge && publish.qos === 1) client.send({ cmd: 'puback', messageId: publish.messageId! });
  }
}

const sorted = (...lists: string[][]) => lists.flat().sort((left, right) => Number(left) - Number(right));

describe('a group', () => {
  it('distributes messages round-robin', async () => {
    const broker = await TestBroker.started();
    const members = [await broker.member(), await broker.member(), await broker.member({ version: 4 })];
    await broker.publish(1, 2, 3, 4, 5, 6);
    const received = await Promise.all(members.map((member) => receivePending(member)));
    expect(received.map(({ length }) => length)).toEqual([2, 2, 2]);
    expect(sorted(...received)).toEqual(['1', '2', '3', '4', '5', '6']);
  });

  it('is independent of other groups and non-shared subscribers', async () => {
    const broker = await TestBroker.started();
    const member = await broker.member();
    const other = await broker.member({ filter: '$share/others/jobs/#' });
    const nonShared = await broker.member({ filter: 'jobs/+' });
    await broker.publish(1, 2);
    for (const client of [member, other, nonShared]) expect(await receivePending(client)).toEqual(['1', '2']);
  });

  it('delivers at the lower of the message and member QoS', async () => {
    const broker = await TestBroker.started();
    const member = await broker.member({ qos: 0 });
    await broker.publish(1);
    expect(await receivePending(member)).toEqual(['1']);
    const packet = member.received.find(({ cmd }) => cmd === 'publish') as IPublishPacket;
    expect(packet.qos).toBe(0);
  });

  it('skips members with a full window, and waits if all are full', async () => {
    const broker = await TestBroker.started();
    const slow = await broker.member({ receiveMaximum: 1 });
    const quick = await broker.member({ receiveMaximum: 2 });
    await broker.publish(1, 2, 3, 4, 5);
    const [fromSlow, fromQuick] = [await receivePending(slow, false), await receivePending(quick, false)];
    expect([fromSlow.length, fromQuick.length]).toEqual([1, 2]);
    for (const packet of quick.received) {
      if (packet.cmd === 'publish') quick.send({ cmd: 'puback', messageId: packet.messageId! });
    }
    await broker.settle();
    expect(sorted(fromSlow, fromQuick, await receivePending(quick))).toEqual(['1', '2', '3', '4', '5']);
  });

  it('redelivers unacknowledged messages when a member disconnects', async () => {
    const broker = await TestBroker.started();
    const leaving = await broker.member();
    const staying = await broker.member();
    await broker.publish(1, 2, 3, 4);
    const lost = await receivePending(leaving, false);
    expect(lost).toHaveLength(2);
    const kept = await receivePending(staying);
    leaving.socket.destroy();
    await broker.settle();
    expect(sorted(kept, await receivePending(staying))).toEqual(['1', '2', '3', '4']);
  });

  it('does not redeliver acknowledged messages when a member leaves', async () => {
    const broker = await TestBroker.started();
    const leaving = await broker.member();
    const staying = await broker.member();
    await broker.publish(1, 2, 3, 4);
    await receivePending(leaving);
    await receivePending(staying);
    await broker.settle();
    leaving.send({ cmd: 'unsubscribe', messageId: 8, unsubscriptions: [GROUP] });
    await leaving.expect('unsuback');
    await broker.publish(5);
    expect(await receivePending(staying)).toEqual(['5']);
    expect(await receivePending(leaving)).toEqual([]);
  });

  it('gets no retained messages', async () => {
    const broker = await TestBroker.started();
    const publisher = await broker.client();
    publisher.send({
      cmd: 'publish',
      topic: 'jobs/1',
      payload: 'kept',
      qos: 1,
      messageId: 1,
      dup: false,
      retain: true,
    });
    await publisher.expect('puback');
    const member = await broker.member();
    await broker.settle();
    expect(await receivePending(member)).toEqual([]);
  });

  it('without persistent members is deleted when the last one disconnects', async () => {
    const broker = await TestBroker.started();
    const first = await broker.member();
    await broker.publish(1);
    await receivePending(first);
    first.socket.destroy();
    await broker.settle();
    await broker.publish(2);
    const second = await broker.member();
    await broker.publish(3);
    expect(await receivePending(second)).toEqual(['3']);
    expect(broker.hub.stateLog('__mqtt_sessions').live.has(`g${GROUP}`)).toBe(false);
  });
});

describe('a group with persistent members', () => {
  it('keeps its queue while all are offline, and loses nothing', async () => {
    const broker = await TestBroker.started();
    const first = await broker.member({ clientId: 'a', durable: true });
    await broker.publish(1, 2);
    expect(await receivePending(first, false)).toEqual(['1', '2']);
    first.socket.destroy();
    await broker.settle();
    await broker.publish(3, 4);
    const resumed = await broker.client({ clientId: 'a', durable: true });
    await broker.settle();
    expect(sorted(await receivePending(resumed))).toEqual(['1', '2', '3', '4']);
  });

  it.each([['a stop'], ['a crash']])('resumes after %s of the hub', async (shutdown) => {
    const broker = await TestBroker.started();
    const first = await broker.member({ clientId: 'a', durable: true });
    await broker.publish(1, 2, 3);
    await receivePending(first);
    await broker.settle();
    broker.hub.clock.advance(1000);
    await broker.settle();
    if (shutdown === 'a stop') await broker.frontEnd!.close();
    await broker.publish(4);
    await broker.start();
    await broker.publish(5);
    const resumed = await broker.client({ clientId: 'a', durable: true });
    await broker.settle();
    expect(await receivePending(resumed)).toEqual(['4', '5']);
  });

  it('is on disk before SUBACK', async () => {
    const broker = await TestBroker.started();
    await broker.member({ clientId: 'a', durable: true });
    expect(broker.hub.stateLog('__mqtt_sessions').live.has(`g${GROUP}`)).toBe(true);
  });

  it.each([
    [
      'unsubscribes',
      (client: RawMqtt) => client.send({ cmd: 'unsubscribe', messageId: 9, unsubscriptions: [GROUP] }),
    ],
    [
      'ends its session',
      (client: RawMqtt) => client.send({ cmd: 'disconnect', properties: { sessionExpiryInterval: 0 } }),
    ],
  ])('is deleted when its last member %s', async (_label, end) => {
    const broker = await TestBroker.started();
    const member = await broker.member({ clientId: 'a', durable: true });
    end(member);
    await broker.settle();
    expect(broker.hub.stateLog('__mqtt_sessions').live.has(`g${GROUP}`)).toBe(false);
  });

  it('never reassigns a QoS 2 message to another member [MQTT-4.8.2-5]', async () => {
    const broker = await TestBroker.started();
    const leaving = await broker.member({ clientId: 'a', durable: true, qos: 2 });
    const publisher = await broker.client();
    publisher.send({
      cmd: 'publish',
      topic: 'jobs/1',
      payload: 'x',
      qos: 2,
      messageId: 1,
      dup: false,
      retain: false,
    });
    await publisher.expect('pubrec');
    expect((await leaving.expect('publish')).qos).toBe(2);
    const other = await broker.member({ clientId: 'b', durable: true, qos: 2 });
    leaving.socket.destroy();
    await broker.settle();
    expect(await receivePending(other)).toEqual([]);
    const resumed = await broker.client({ clientId: 'a', durable: true });
    expect(await resumed.expect('publish')).toMatchObject({ qos: 2, dup: true });
  });
});

describe('a group backlog', () => {
  it.each([
    ['by count', { queueCountMax: 2 }],
    ['by age', { queueAgeMaxMs: 10_000 }],
  ])('while all are offline is limited %s: the oldest are skipped', async (_label, options) => {
    const broker = await TestBroker.started(options);
    const first = await broker.member({ clientId: 'a', durable: true });
    first.socket.destroy();
    await broker.settle();
    for (const value of [1, 2, 3, 4]) {
      await broker.publish(value);
      broker.hub.clock.advance(4000);
    }
    const resumed = await broker.client({ clientId: 'a', durable: true });
    await broker.settle();
    expect(await receivePending(resumed)).toEqual(['3', '4']);
    expect(broker.frontEnd!.counters.droppedQueueLimit).toBe(2);
  });

  it('is also limited while connected members have full windows', async () => {
    const broker = await TestBroker.started({ queueCountMax: 2 });
    const member = await broker.member({ receiveMaximum: 1 });
    await broker.publish(1);
    expect(await receivePending(member, false)).toEqual(['1']);
    await broker.publish(2, 3, 4, 5);
    broker.hub.clock.advance(4000);
    member.send({ cmd: 'puback', messageId: 1 });
    await broker.settle();
    expect(await receivePending(member)).toEqual(['4']);
    await broker.settle();
    expect(await receivePending(member)).toEqual(['5']);
  });
});

it('a group with many partitions writes only changed cursors and resumes after a crash', async () => {
  const broker = await TestBroker.started();
  for (let index = 0; index < 200; index++) await broker.hub.produce(`t${index}`, { value: 'old' });
  await broker.publish('old');
  const filter = '$share/workers/#';
  const member = await broker.member({ clientId: 'a', durable: true, filter });
  const log = broker.hub.stateLog('__mqtt_sessions');
  const values = () => log.partitions.flat().filter(({ key }) => key[0] === 0x67);
  broker.hub.clock.advance(1000);
  await broker.settle();
  for (let round = 0; round < 3; round++) {
    await broker.publish(round);
    await receivePending(member);
    broker.hub.clock.advance(1000);
    await broker.settle();
  }
  expect(values().at(-1)!.value!.length).toBeLessThan(200);
  await broker.start();
  await broker.publish('after');
  await broker.hub.produce('t7', { value: 'after too' });
  const resumed = await broker.client({ clientId: 'a', durable: true });
  await broker.settle();
  expect((await receivePending(resumed)).sort()).toEqual(['after', 'after too']);
});

it('a group rewrites all cursors after a rejected write', async () => {
  const broker = await TestBroker.started();
  for (let index = 0; index < 200; index++) await broker.hub.produce(`t${index}`, { value: 'old' });
  const filter = '$share/workers/#';
  const stored = await broker.member({ clientId: 'a', durable: true, filter });
  const other = await broker.member({ clientId: 'b', filter });
  const log = broker.hub.stateLog('__mqtt_sessions');
  const send = async (payload: string, member: RawMqtt): Promise<void> => {
    await broker.publish(payload);
    expect(await receivePending(member)).toEqual([payload]);
    // The round trip ensures that the acknowledgement has been processed.
    await receivePending(member);
    broker.hub.clock.advance(1000);
    await broker.settle();
  };
  await send('first', stored);
  log.rejection = { refused: 'disk-full', message: 'the disk is full' };
  await send('second', other);
  log.rejection = undefined;
  const before = log.partitions.flat().length;
  await send('third', stored);
  const written = log.partitions.flat().slice(before);
  expect(written.map(({ key }) => String.fromCharCode(key[0]!))).toContain('h');
});

it('a group above the group limit is rejected with 0x97', async () => {
  const hub = new FakeHub();
  const frontEnd = createMqttFrontEnd(hub, { sharedGroupsMax: 1 });
  onTestFinished(() => frontEnd.close());
  const { port } = await frontEnd.listen({ name: 'mqtt', host: '127.0.0.1', port: 0, connectionsMax: 10 });
  const client = await rawMqtt(port, 5);
  client.send(connectPacket(5));
  await client.expect('connack');
  expect(await subscribe(client, '$share/a/x')).toEqual([1]);
  expect(await subscribe(client, '$share/b/x')).toEqual([0x97]);
  expect(await subscribe(client, { topic: '$share/a/x', qos: 2 })).toEqual([2]);
});
