// Records of Kafka and MQTT as subscribers see them: topic, QoS, properties, expiry.
import { describe, expect, it } from 'vitest';
import { DeliveryFixture, settle } from '../../delivery/dispatch/delivery-fixture.ts';

type Headers = readonly (readonly [string | Buffer, string | Buffer | undefined])[];

/** Produces a Kafka record to `plant` and returns the packets that MQTT 3.1.1 and 5 subscribers receive. */
async function deliver(record: {
  readonly key?: string | Buffer;
  readonly value?: string | Buffer;
  readonly headers?: Headers;
  readonly timestampMs?: number;
}) {
  const fixture = new DeliveryFixture();
  const [v4, v5] = [fixture.client('v4', { version: 4 }), fixture.client('v5')];
  fixture.subscribe(v4, '#');
  fixture.subscribe(v5, '#');
  await fixture.hub.produce('plant', record);
  await settle();
  return { v4: v4.publishes[0], v5: v5.publishes[0], counters: fixture.counters, hub: fixture.hub };
}

describe('a Kafka record', () => {
  it('has the topic’s name, verbatim, and QoS 1', async () => {
    const { v4, v5 } = await deliver({ key: 'k', value: 'v' });
    for (const packet of [v4, v5]) {
      expect(packet).toMatchObject({ topic: 'plant', qos: 1, retain: false, payload: Buffer.from('v') });
    }
  });

  it.each([
    ['a key below the topic', { key: 'plant/1/temp' }, 'plant/1/temp'],
    ['a header', { key: 'plant/1', headers: [['mqtt.topic', 'other/x']] as Headers }, 'other/x'],
    ['a key of another topic', { key: 'plan/1' }, 'plant'],
    ['a key that is the name alone', { key: 'plant' }, 'plant'],
    ['a key that is the name and a slash', { key: 'plant/' }, 'plant/'],
    ['no key', {}, 'plant'],
  ])('with %s gets the expected MQTT topic', async (_label, record, topic) => {
    expect((await deliver({ value: 'v', ...record })).v5?.topic).toBe(topic);
  });

  it.each([
    ['a wildcard in its key', { key: 'plant/+/x' }],
    ['an ill-formed key', { key: Buffer.from('plant/\xff', 'latin1') }],
    ['U+0000 in its key', { key: 'plant/\0' }],
    ['a key of too many levels', { key: `plant${'/x'.repeat(200)}` }],
    ['a key that is too long', { key: `plant/${'x'.repeat(66_000)}` }],
    ['a wildcard in its header', { headers: [['mqtt.topic', 'a/#']] as Headers }],
    ['a $SYS topic in its header', { headers: [['mqtt.topic', '$SYS/x']] as Headers }],
    ['an internal topic in its header', { headers: [['mqtt.topic', '__x/y']] as Headers }],
    ['an empty header', { headers: [['mqtt.topic', '']] as Headers }],
    ['a header without value', { headers: [['mqtt.topic', undefined]] as Headers }],
  ])('with %s falls back to the topic’s name', async (_label, record) => {
    expect((await deliver({ value: 'v', ...record })).v5?.topic).toBe('plant');
  });

  it('with a null or empty value has an empty payload', async () => {
    expect((await deliver({ key: 'k' })).v4?.payload).toHaveLength(0);
    expect((await deliver({ value: '' })).v5?.payload).toHaveLength(0);
  });

  it('has its headers as user properties, in order, duplicates kept', async () => {
    const headers: Headers = [
      ['b', '1'],
      ['a', '2'],
      ['b', '3'],
      ['none', undefined],
      ['', ''],
    ];
    const { v5 } = await deliver({ value: 'v', headers });
    expect(v5?.properties?.userProperties).toEqual({ b: ['1', '3'], a: '2', none: '', '': '' });
  });

  it('loses only headers that are not valid MQTT strings', async () => {
    const headers: Headers = [
      ['binary', Buffer.from([0xff, 0xfe])],
      [Buffer.from([0xff]), 'x'],
      ['nul', 'a\0b'],
      ['long', 'x'.repeat(65_536)],
      ['kept', 'yes'],
    ];
    const { v5 } = await deliver({ value: 'v', headers });
    expect(v5?.properties?.userProperties).toEqual({ kept: 'yes' });
  });

  it('takes its properties from mqtt.* headers', async () => {
    const headers: Headers = [
      ['mqtt.content-type', 'application/json'],
      ['mqtt.response-topic', 'reply/1'],
      ['mqtt.correlation-data', Buffer.from([0, 255])],
      ['mqtt.payload-format', '1'],
      ['mqtt.expiry', '60'],
      ['mqtt.qos', '2'],
      ['mqtt.client-id', 'me'],
      ['mqtt.anything', 'else'],
    ];
    const { v5 } = await deliver({ value: 'v', headers });
    expect(v5?.qos).toBe(1);
    expect(v5?.properties).toEqual({
      contentType: 'application/json',
      responseTopic: 'reply/1',
      correlationData: Buffer.from([0, 255]),
      payloadFormatIndicator: true,
      messageExpiryInterval: 60,
    });
  });

  it.each([
    ['mqtt.content-type', Buffer.from([0xff])],
    ['mqtt.response-topic', 'a/#'],
    ['mqtt.payload-format', '7'],
    ['mqtt.payload-format', ''],
    ['mqtt.expiry', '99999999999'],
    ['mqtt.expiry', ''],
    ['mqtt.correlation-data', Buffer.alloc(65_536)],
  ])('with an invalid %s header is delivered without it', async (name, value) => {
    const { v5 } = await deliver({ value: 'v', headers: [[name, value]] });
    expect(v5?.payload.toString()).toBe('v');
    expect(v5?.properties ?? {}).toEqual({});
  });
});

describe('message expiry', () => {
  it('is forwarded as the remaining time, rounded up', async () => {
    const now = new DeliveryFixture().hub.clock.now();
    const { v5 } = await deliver({ value: 'v', headers: [['mqtt.expiry', '60']], timestampMs: now - 10_500 });
    expect(v5?.properties?.messageExpiryInterval).toBe(50);
  });

  it('drops an expired message, and counts it for each subscriber', async () => {
    const now = new DeliveryFixture().hub.clock.now();
    const record = { value: 'v', headers: [['mqtt.expiry', '60']] as Headers, timestampMs: now - 60_000 };
    const { v4, v5, counters } = await deliver(record);
    expect([v4, v5]).toEqual([undefined, undefined]);
    expect(counters.droppedExpired).toBe(2);
  });

  it('does not affect messages in flight', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.client('c');
    client.acknowledges = false;
    fixture.subscribe(client, '#');
    await fixture.hub.produce('t', { value: 'v', headers: [['mqtt.expiry', '1']] });
    await settle();
    fixture.hub.clock.advance(5000);
    client.acknowledge();
    await settle();
    expect(client.session.inflightCount).toBe(0);
    expect(client.payloads).toEqual(['v']);
  });
});

describe('a large payload', () => {
  it.each([32_768, 32_769, 300_000])('of %i bytes arrives byte for byte at every QoS', async (length) => {
    const fixture = new DeliveryFixture();
    const [a, b] = [fixture.client('a'), fixture.client('b', { version: 4 })];
    fixture.subscribe(a, '#', { qos: 2, identifier: 7 });
    fixture.subscribe(b, '#', { qos: 0 });
    const payload = Buffer.from(Array.from({ length }, (_, index) => index & 0xff));
    for (const qos of [0, 1, 2] as const) {
      fixture.publish('t', 't', payload, { qos });
      await settle();
    }
    for (const client of [a, b]) {
      expect(client.publishes).toHaveLength(3);
      for (const packet of client.publishes) expect(payload.equals(packet.payload as Buffer)).toBe(true);
    }
  });
});

describe('QoS 0 fan-out', () => {
  it('delivers the same messages to subscribers of both versions', async () => {
    const fixture = new DeliveryFixture();
    const clients = [4, 4, 5, 5].map((version, index) =>
      fixture.client(`c${index}`, { version: version as 4 | 5 }),
    );
    for (const client of clients) fixture.subscribe(client, '#', { qos: 0 });
    await fixture.hub.produce('t', { value: 'v', headers: [['k', 'w']] });
    await fixture.hub.produce('t', { value: 'x' });
    await settle();
    for (const client of clients) expect(client.payloads).toEqual(['v', 'x']);
    expect(clients[2]?.publishes[0]?.properties?.userProperties).toEqual({ k: 'w' });
    expect(clients[2]?.publishes[1]?.properties).toBeUndefined();
  });
});
