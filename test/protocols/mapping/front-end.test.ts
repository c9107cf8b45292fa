// Mapping rules applied by a running front end, in both directions.
import { describe, expect, it } from 'vitest';
import type { RecordCursor } from '../../../protocols/port/index.ts';
import { isPrivateAttribute } from '../../../protocols/records/private-attributes.ts';
import type { FakeHub, FakePartition } from '../../helpers/fake-mqtt-hub.ts';
import { publishPacket } from '../../helpers/mqtt-operations.ts';
import { serve } from '../mqtt/front-end-fixture.ts';
import { mappingRule } from './rule-fixture.ts';

const TELEMETRY = mappingRule({ match: 'plant/{site}/+/telemetry/#', topic: 'telemetry-{site}' });
const STATE = mappingRule({ match: 'device/{id}/state', topic: 'states', key: '{id}' });
const BY_CLIENT = mappingRule({ match: 'log/#', topic: 'logs', key: '{clientId}' });

function keysOf(hub: FakeHub, topic: string): string[] {
  const partition = hub.topics.partition(topic, 0) as FakePartition;
  const cursor: RecordCursor = hub.cursor();
  cursor.reset(partition.rangeFrom(0, 1 << 30));
  const keys: string[] = [];
  while (cursor.nextBatch()) {
    while (cursor.nextRecord()) keys.push(cursor.bytes.toString('utf8', cursor.keyStart, cursor.keyEnd));
  }
  return keys;
}

/** Appends a record as a Kafka producer would. */
async function produce(hub: FakeHub, topic: string, key: string, value: string): Promise<void> {
  await hub.topics.ensure(topic);
  const bytes = Buffer.from(key + value);
  const partition = hub.topics.partition(topic, 0) as FakePartition;
  await hub.publish(partition, (writer) => {
    writer.startRecord(1000, bytes, 0, key.length, 0);
    writer.endRecord(bytes, key.length, bytes.length, null);
  });
}

describe('a publish', () => {
  it('is stored in the mapped Kafka topic and delivered under its original MQTT topic', async () => {
    const { client, hub } = await serve({ mappings: [TELEMETRY, STATE] });
    const subscriber = await client(5);
    subscriber.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'device/+/state', qos: 1 }] });
    await subscriber.expect('suback');
    const publisher = await client(5);
    for (const topic of ['plant/berlin/7/telemetry/temp', 'device/42/state']) {
      publisher.send(publishPacket(topic));
      expect(await publisher.expect('puback')).toMatchObject({ reasonCode: 0 });
    }
    expect(keysOf(hub, 'telemetry-berlin')).toEqual(['plant/berlin/7/telemetry/temp']);
    expect(keysOf(hub, 'states')).toEqual(['42']);
    expect(await subscriber.expect('publish')).toMatchObject({ topic: 'device/42/state' });
  });

  it('is keyed by client ID with a {clientId} template', async () => {
    const { client, hub } = await serve({ mappings: [BY_CLIENT] });
    const [first, second] = [await client(4, { clientId: 'one' }), await client(4, { clientId: 'other' })];
    for (const publisher of [first, second, first]) {
      publisher.send(publishPacket('log/a'));
      await publisher.expect('puback');
    }
    expect(keysOf(hub, 'logs')).toEqual(['one', 'other', 'one']);
  });

  it.each(['log/a', 'plain/a'])(
    'to %s has its own client ID, QoS and retain flag in a burst',
    async (topic) => {
      const { client, hub } = await serve({ mappings: [BY_CLIENT] });
      const clients = {
        one: await client(4, { clientId: 'one' }),
        other: await client(4, { clientId: 'other' }),
      };
      const flags = [{ qos: 1 }, { qos: 1 }, { qos: 0 }, { qos: 1, retain: true }, { qos: 1 }] as const;
      const expected: string[] = [];
      for (const clientId of ['one', 'other', 'one'] as const) {
        for (const [index, each] of flags.entries()) {
          clients[clientId].send(publishPacket(topic, { ...each, messageId: index + 1 }));
          expected.push(`${topic} ${clientId} ${each.qos}${'retain' in each ? ' 1' : ''}`);
        }
        for (const { qos } of flags) if (qos > 0) await clients[clientId].expect('puback');
      }
      const cursor: RecordCursor = hub.cursor();
      const partition = hub.topics.partition(topic === 'log/a' ? 'logs' : 'plain', 0) as FakePartition;
      cursor.reset(partition.rangeFrom(0, 1 << 30));
      const stored: string[] = [];
      while (cursor.nextBatch()) {
        while (cursor.nextRecord()) {
          const values: string[] = [];
          while (cursor.nextAttribute())
            if (!isPrivateAttribute(cursor))
              values.push(cursor.bytes.toString('utf8', cursor.itemStart, cursor.itemEnd));
          stored.push(values.join(' '));
        }
      }
      expect(stored).toEqual(expected);
    },
  );

  it('matching a direction = "out" rule is rejected, even at QoS 0', async () => {
    const { client, hub, frontEnd } = await serve({ mappings: [{ ...STATE, direction: 'out' }] });
    const publisher = await client(5);
    publisher.send(publishPacket('device/1/state', { qos: 0 }));
    publisher.send(publishPacket('device/1/state'));
    expect(await publisher.expect('puback')).toMatchObject({ reasonCode: 0x90 });
    expect(frontEnd.counters.publishesRefused).toBe(2);
    expect(hub.topics.get('states')).toBeUndefined();
  });

  it('that maps to an invalid Kafka topic name overflows', async () => {
    const { client, hub } = await serve({ mappings: [mappingRule({ match: 'x/{a}', topic: '{a}' })] });
    const publisher = await client(5);
    publisher.send(publishPacket('x/..'));
    await publisher.expect('puback');
    expect(hub.topics.partition('__mqtt_overflow', 0)?.highWatermark).toBe(1);
  });
});

describe('a Kafka record', () => {
  it('is delivered under the MQTT topic derived from its topic and key', async () => {
    const { client, hub } = await serve({
      mappings: [TELEMETRY, STATE, mappingRule({ match: '#', preset: 'dotted' })],
    });
    const subscriber = await client(5);
    subscriber.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '#', qos: 2 }] });
    await subscriber.expect('suback');
    for (const [topic, key, mqttTopic] of [
      ['states', '42', 'device/42/state'],
      ['telemetry-berlin', 'plant/berlin/7/telemetry/temp', 'plant/berlin/7/telemetry/temp'],
      ['a.b.c', 'anything', 'a/b/c'],
    ] as const) {
      await produce(hub, topic, key, 'v');
      expect(await subscriber.expect('publish')).toMatchObject({ topic: mqttTopic, qos: 1 });
    }
  });

  it.each([0, 1, 2] as const)("is delivered at the rule's QoS %i", async (qos) => {
    const { client, hub } = await serve({ mappings: [{ ...STATE, qos }] });
    const subscriber = await client(4);
    subscriber.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '#', qos: 2 }] });
    await subscriber.expect('suback');
    await produce(hub, 'states', '1', 'v');
    expect(await subscriber.expect('publish')).toMatchObject({ topic: 'device/1/state', qos });
  });

  it('stored by a direction = "in" rule is not delivered', async () => {
    const { client, hub } = await serve({ mappings: [{ ...STATE, direction: 'in' }] });
    const subscriber = await client(4);
    subscriber.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'device/#', qos: 1 }] });
    await subscriber.expect('suback');
    const publisher = await client(4);
    publisher.send(publishPacket('device/1/state'));
    await publisher.expect('puback');
    publisher.send(publishPacket('device/1/other', { qos: 1, messageId: 2 }));
    await publisher.expect('puback');
    expect(await subscriber.expect('publish')).toMatchObject({ topic: 'device/1/other' });
    expect(keysOf(hub, 'states')).toEqual(['1']);
  });
});

describe('reloaded rules', () => {
  it('apply to the next publish, including one that uses a topic alias', async () => {
    const { client, hub, frontEnd, reconfigure } = await serve({ mappings: [STATE] });
    const publisher = await client(5);
    const aliased = (topic: string) => publishPacket(topic, { properties: { topicAlias: 1 } });
    publisher.send(aliased('device/42/state'));
    await publisher.expect('puback');
    reconfigure({ mappings: [{ ...STATE, topic: 'elsewhere', key: '{clientId}' }] });
    for (const topic of ['', 'device/42/state']) {
      publisher.send(topic === '' ? aliased(topic) : publishPacket(topic));
      await publisher.expect('puback');
    }
    expect(keysOf(hub, 'states')).toEqual(['42']);
    const { clientId } = frontEnd.messaging!.clients.get(
      frontEnd.messaging!.clients.ids({ limit: 1 }).names[0]!,
    )!;
    expect(keysOf(hub, 'elsewhere')).toEqual([clientId, clientId]);
  });

  it('apply to the next Kafka record', async () => {
    const { client, hub, reconfigure } = await serve();
    const subscriber = await client(5);
    subscriber.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '#', qos: 1 }] });
    await subscriber.expect('suback');
    await produce(hub, 'states', '42', 'before');
    expect(await subscriber.expect('publish')).toMatchObject({ topic: 'states', qos: 1 });
    reconfigure({ mappings: [{ ...STATE, qos: 0 }] });
    await produce(hub, 'states', '42', 'after');
    expect(await subscriber.expect('publish')).toMatchObject({ topic: 'device/42/state', qos: 0 });
    reconfigure({ mappings: [{ ...STATE, match: 'device/{id}/#', direction: 'in' }] });
    await produce(hub, 'states', '43', 'again');
    expect(await subscriber.expect('publish')).toMatchObject({ topic: 'states' });
  });
});
