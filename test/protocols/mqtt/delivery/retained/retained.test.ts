import type { IPublishPacket } from 'mqtt-packet';
import { describe, expect, it } from 'vitest';
import type { FakePartition } from '../../../../helpers/fake-mqtt-hub.ts';
import type { Connected } from '../../../../helpers/mqtt-operations.ts';
import { publish, subscribe, subscribeWith } from '../../../../helpers/mqtt-operations.ts';
import { turns } from '../../../../helpers/turns.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import type { Serving } from '../../front-end-fixture.ts';
import { serve } from '../../front-end-fixture.ts';

interface Publish {
  readonly qos?: 0 | 1 | 2;
  readonly retain?: boolean;
  readonly properties?: NonNullable<IPublishPacket['properties']>;
}

/** Publishes with RETAIN and waits until it is acknowledged. @returns the reason code */
async function retain(client: Connected, topic: string, payload: string | Buffer, options: Publish = {}) {
  return (await publish(client, topic, { payload, retain: true, ...options })) ?? 0;
}

/** The next messages, acknowledged as they come. */
async function messages(client: Connected, count: number): Promise<IPublishPacket[]> {
  const received: IPublishPacket[] = [];
  while (received.length < count) {
    const packet = await client.expect('publish');
    received.push(packet);
    if (packet.qos === 1) client.send({ cmd: 'puback', messageId: packet.messageId! });
    else if (packet.qos === 2) {
      client.send({ cmd: 'pubrec', messageId: packet.messageId! });
      await client.expect('pubrel');
      client.send({ cmd: 'pubcomp', messageId: packet.messageId! });
    }
  }
  return received;
}

/** Uses a ping round trip to assert that no other packet is pending. */
async function expectNothingMore(client: Connected): Promise<void> {
  await turns(5);
  client.send({ cmd: 'pingreq' });
  await client.expect('pingresp');
}

async function serveWithPublisher(
  options: Parameters<typeof serve>[0] = {},
): Promise<Serving & { publisher: Connected }> {
  const broker = await serve(options);
  return { ...broker, publisher: await broker.client(5) };
}

const text = ({ payload }: IPublishPacket) => payload.toString();

describe('a client that subscribes', () => {
  it.each([3, 4, 5] as const)(
    'is sent the last retained message of its topic, version %i',
    async (version) => {
      const { client, publisher } = await serveWithPublisher();
      await retain(publisher, 'plant/1/temp', 'old');
      await retain(publisher, 'plant/1/temp', 'new');
      const subscriber = await client(version);
      await subscribe(subscriber, 'plant/1/temp');
      const [message] = await messages(subscriber, 1);
      expect(message).toMatchObject({ topic: 'plant/1/temp', retain: true, qos: 1, dup: false });
      expect(text(message!)).toBe('new');
      await expectNothingMore(subscriber);
    },
  );

  it.each([
    ['plant/+/temp', ['plant/1/temp', 'plant/2/temp']],
    ['plant/#', ['plant', 'plant/1/temp', 'plant/2/temp', 'plant/2/temp/raw']],
    ['#', ['other', 'plant', 'plant/1/temp', 'plant/2/temp', 'plant/2/temp/raw']],
    ['+', ['other', 'plant']],
    ['+/+/temp', ['plant/1/temp', 'plant/2/temp']],
    ['plant/1/temp/#', ['plant/1/temp']],
  ])('receives the retained messages matching %s', async (filter, topics) => {
    const { client, publisher } = await serveWithPublisher();
    for (const topic of ['plant', 'plant/1/temp', 'plant/2/temp', 'plant/2/temp/raw', 'other']) {
      await retain(publisher, topic, topic);
    }
    const subscriber = await client(5);
    await subscribe(subscriber, filter);
    const received = await messages(subscriber, topics.length);
    expect(received.map(({ topic }) => topic).sort()).toEqual(topics);
    await expectNothingMore(subscriber);
  });

  it('receives the lower of the message and subscription QoS [MQTT-3.8.4-8]', async () => {
    const { client, publisher } = await serveWithPublisher();
    await retain(publisher, 'a', 'at 1');
    const subscriber = await client(5);
    await subscribe(subscriber, { topic: 'a', qos: 0 });
    expect((await messages(subscriber, 1))[0]!.qos).toBe(0);
    await subscribe(subscriber, { topic: 'a', qos: 2 });
    expect((await messages(subscriber, 1))[0]!.qos).toBe(1);
  });

  it('gets its subscription identifier, and properties with the remaining expiry interval', async () => {
    const { hub, client, publisher } = await serveWithPublisher();
    const properties = {
      payloadFormatIndicator: true,
      messageExpiryInterval: 100,
      contentType: 'text/plain',
      responseTopic: 'answers',
      correlationData: Buffer.from([1, 2, 3]),
      userProperties: { a: ['1', '2'], b: '3' },
    };
    await retain(publisher, 'a', 'x', { properties });
    hub.clock.advance(40_000);
    const subscriber = await client(5);
    await subscribeWith(subscriber, [{ topic: 'a', qos: 1 }], { subscriptionIdentifier: 7 });
    const [message] = await messages(subscriber, 1);
    expect(message!.properties).toEqual({
      ...properties,
      messageExpiryInterval: 60,
      subscriptionIdentifier: 7,
    });
  });

  it('does not receive expired messages, which are later deleted', async () => {
    const { hub, frontEnd, client, publisher } = await serveWithPublisher();
    await retain(publisher, 'a', 'x', { properties: { messageExpiryInterval: 10 } });
    hub.clock.advance(10_000);
    const subscriber = await client(5);
    await subscribe(subscriber, 'a');
    await expectNothingMore(subscriber);
    expect(frontEnd.retained).toMatchObject({ count: 1 });
    hub.clock.advance(30_000);
    await untilTrue(() => frontEnd.retained.count === 0);
    expect([...hub.stateLog('__mqtt_retained').live.keys()]).not.toContain('a');
  });

  it('is not sent its own retained messages with No Local [MQTT-3.8.3-3]', async () => {
    const { publisher } = await serveWithPublisher();
    await retain(publisher, 'a', 'x');
    await subscribe(publisher, { topic: 'a', qos: 1, nl: true });
    await expectNothingMore(publisher);
    await subscribe(publisher, 'a');
    await messages(publisher, 1);
  });

  it('controls delivery with Retain Handling: 0 always, 1 if the subscription is new, 2 never (section 3.8.3.1)', async () => {
    const { client, publisher } = await serveWithPublisher();
    await retain(publisher, 'a', 'x');
    const subscriber = await client(5);
    await subscribe(subscriber, { topic: 'a', qos: 1, rh: 2 });
    await expectNothingMore(subscriber);
    await subscribe(subscriber, { topic: 'a', qos: 1, rh: 1 });
    await expectNothingMore(subscriber);
    await subscribe(subscriber, { topic: 'a', qos: 1, rh: 0 });
    await messages(subscriber, 1);
    await subscribe(subscriber, { topic: '+', qos: 1, rh: 1 });
    await messages(subscriber, 1);
    await expectNothingMore(subscriber);
  });

  it('sees RETAIN on live messages only with Retain As Published [MQTT-3.3.1-12]', async () => {
    const { client, publisher } = await serveWithPublisher();
    const [plain, asPublished] = [await client(5), await client(5)];
    await subscribe(plain, 'a');
    await subscribe(asPublished, { topic: 'a', qos: 1, rap: true });
    await retain(publisher, 'a', 'x');
    expect((await messages(plain, 1))[0]!.retain).toBe(false);
    expect((await messages(asPublished, 1))[0]!.retain).toBe(true);
    await expectNothingMore(plain);
  });

  it('with a Receive Maximum of 1 receives every retained message', async () => {
    const { client, publisher } = await serveWithPublisher();
    for (let number = 0; number < 150; number++) await retain(publisher, `a/${number}`, `${number}`);
    const subscriber = await client(5, { properties: { receiveMaximum: 1 } });
    await subscribe(subscriber, 'a/#');
    const received = await messages(subscriber, 150);
    expect(new Set(received.map(text)).size).toBe(150);
    await expectNothingMore(subscriber);
  });
});

describe('a retained message', () => {
  it('is cleared by an empty payload, which subscribers also receive [MQTT-3.3.1-6]', async () => {
    const { client, publisher, frontEnd } = await serveWithPublisher();
    await retain(publisher, 'a', 'x');
    const subscriber = await client(5);
    await subscribe(subscriber, 'a');
    await messages(subscriber, 1);
    await retain(publisher, 'a', '');
    expect(text((await messages(subscriber, 1))[0]!)).toBe('');
    expect(frontEnd.retained.count).toBe(0);
    const late = await client(5);
    await subscribe(late, 'a');
    await expectNothingMore(late);
  });

  it('is not replaced by a publish without RETAIN [MQTT-3.3.1-8]', async () => {
    const { client, publisher } = await serveWithPublisher();
    await retain(publisher, 'a', 'kept');
    await retain(publisher, 'a', 'passing', { retain: false });
    const subscriber = await client(5);
    await subscribe(subscriber, 'a');
    expect(text((await messages(subscriber, 1))[0]!)).toBe('kept');
  });

  it('can be set at QoS 0, and is deduplicated at QoS 2', async () => {
    const { client, publisher, frontEnd } = await serveWithPublisher();
    await retain(publisher, 'a', 'x', { qos: 0 });
    await untilTrue(() => frontEnd.retained.count === 1);
    publisher.send({
      cmd: 'publish',
      topic: 'b',
      payload: 'y',
      qos: 2,
      messageId: 9,
      dup: false,
      retain: true,
    });
    await publisher.expect('pubrec');
    publisher.send({
      cmd: 'publish',
      topic: 'b',
      payload: 'y',
      qos: 2,
      messageId: 9,
      dup: true,
      retain: true,
    });
    await publisher.expect('pubrec');
    publisher.send({ cmd: 'pubrel', messageId: 9 });
    await publisher.expect('pubcomp');
    const subscriber = await client(5);
    await subscribe(subscriber, { topic: '#', qos: 2 });
    expect((await messages(subscriber, 2)).map(({ topic, qos }) => [topic, qos]).sort()).toEqual([
      ['a', 0],
      ['b', 2],
    ]);
  });

  it('can be set by a will', async () => {
    const { client } = await serve();
    const device = await client(5, {
      will: { topic: 'wills/1', payload: Buffer.from('gone'), qos: 1, retain: true },
    });
    device.socket.destroy();
    const subscriber = await client(5);
    await subscribe(subscriber, { topic: 'wills/#', qos: 1, rap: true });
    expect((await messages(subscriber, 1))[0]).toMatchObject({ topic: 'wills/1', retain: true });
  });

  it('can be set and cleared by a Kafka record with the header mqtt.retain: 1', async () => {
    const { hub, frontEnd, client } = await serve();
    const headers = [
      ['mqtt.topic', 'orders/7/state'],
      ['mqtt.retain', '1'],
      ['mqtt.content-type', 'text/plain'],
      ['trace', 'abc'],
    ] as const;
    await hub.produce('orders', { key: 'k', value: 'paid', headers });
    await untilTrue(() => frontEnd.retained.count === 1);
    const subscriber = await client(5);
    await subscribe(subscriber, 'orders/#');
    const [message] = await messages(subscriber, 1);
    expect(message).toMatchObject({ topic: 'orders/7/state', retain: true, qos: 1 });
    expect(message!.properties).toMatchObject({
      contentType: 'text/plain',
      userProperties: { trace: 'abc' },
    });
    await hub.produce('orders', { key: 'k', headers });
    await untilTrue(() => frontEnd.retained.count === 0);
  });

  it.each(['0', '2', '', '01', 'yes', undefined])(
    'is not set by a Kafka record whose mqtt.retain is %j',
    async (value) => {
      const { hub, frontEnd, client } = await serve();
      await hub.produce('orders', { value: 'x', headers: [['mqtt.retain', value]] });
      await hub.produce('orders', { value: 'y', headers: [['mqtt.retain', '1']] });
      await untilTrue(() => frontEnd.retained.count === 1);
      const subscriber = await client(5);
      await subscribe(subscriber, '#');
      expect(text((await messages(subscriber, 1))[0]!)).toBe('y');
      await expectNothingMore(subscriber);
    },
  );
});

describe('limits', () => {
  it('retained_count_max rejects new topics with 0x97 but allows replacements', async () => {
    const { publisher, frontEnd } = await serveWithPublisher({ retainedCountMax: 2 });
    expect(await retain(publisher, 'a', 'x')).toBe(0);
    expect(await retain(publisher, 'b', 'x')).toBe(0);
    expect(await retain(publisher, 'c', 'x')).toBe(0x97);
    expect(await retain(publisher, 'a', 'y')).toBe(0);
    expect(await retain(publisher, 'b', '')).toBe(0);
    expect(await retain(publisher, 'c', 'x')).toBe(0);
    expect(frontEnd.retained.count).toBe(2);
  });

  it('retained_count_max includes unflushed messages', async () => {
    const { hub, publisher } = await serveWithPublisher({ retainedCountMax: 1 });
    hub.topics.getOrCreate('a');
    hub.topics.getOrCreate('b');
    hub.flushMode = 'manual';
    for (const [index, topic] of ['a', 'b'].entries()) {
      const messageId = index + 1;
      publisher.send({ cmd: 'publish', topic, payload: 'x', qos: 1, messageId, dup: false, retain: true });
    }
    publisher.send({ cmd: 'pingreq' });
    await publisher.expect('pingresp');
    hub.flushMode = 'immediate';
    for (const topic of hub.topics.list())
      for (const partition of topic.partitions) (partition as FakePartition).flush();
    expect((await publisher.expect('puback')).reasonCode ?? 0).toBe(0);
    expect((await publisher.expect('puback')).reasonCode).toBe(0x97);
  });

  it('retained_count_max counts the unflushed messages of one topic once', async () => {
    const { hub, publisher } = await serveWithPublisher({ retainedCountMax: 1 });
    const [partition] = hub.topics.getOrCreate('a').partitions;
    hub.flushMode = 'manual';
    for (const messageId of [1, 2, 3])
      publisher.send({
        cmd: 'publish',
        topic: 'a',
        payload: 'x',
        qos: 1,
        messageId,
        dup: false,
        retain: true,
      });
    publisher.send({ cmd: 'pingreq' });
    await publisher.expect('pingresp');
    hub.flushMode = 'immediate';
    partition.flush();
    for (let count = 0; count < 3; count++)
      expect((await publisher.expect('puback')).reasonCode ?? 0).toBe(0);
    // The finished publishes no longer reserve the topic.
    expect(await retain(publisher, 'a', '')).toBe(0);
    expect(await retain(publisher, 'b', 'x')).toBe(0);
    expect(await retain(publisher, 'a', 'x')).toBe(0x97);
  });

  it('retained_size_max rejects with 0x97 and keeps the previous message', async () => {
    const { client, publisher } = await serveWithPublisher({ retainedSizeMax: 10 });
    await retain(publisher, 'a', 'short');
    expect(await retain(publisher, 'a', 'much too long')).toBe(0x97);
    const subscriber = await client(5);
    await subscribe(subscriber, 'a');
    expect(text((await messages(subscriber, 1))[0]!)).toBe('short');
  });

  it('a Kafka record above the limit is counted and not retained', async () => {
    const { hub, frontEnd, publisher } = await serveWithPublisher({ retainedCountMax: 1 });
    await retain(publisher, 'a', 'x');
    await hub.produce('orders', { value: 'x', headers: [['mqtt.retain', '1']] });
    await untilTrue(() => frontEnd.counters.retainedRefused === 1);
    expect(frontEnd.retained.count).toBe(1);
  });
});
