// What a returning session receives, and how much of the log that takes.
import { expect, it, vi } from 'vitest';
import { INDEX_DELAY_MS } from '../../../../../src/topic-index/follower.ts';
import type { FakePartition } from '../../../../helpers/fake-mqtt-hub.ts';
import type { Connected } from '../../../../helpers/mqtt-operations.ts';
import { publishPacket, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { mappingRule } from '../../../mapping/rule-fixture.ts';
import type { Serving } from '../../front-end-fixture.ts';
import { serve } from '../../front-end-fixture.ts';
import { crash, leave, message, PERSISTENT } from '../../sessions/persistence/sessions-fixture.ts';
import { settle } from '../dispatch/delivery-fixture.ts';

const connect = (broker: Serving) => broker.client(5, { clientId: 'device', ...PERSISTENT });
const partitionOf = ({ hub }: Serving) => hub.topics.partition('t', 0) as FakePartition;

async function serveOfflineSession(options: Parameters<typeof serve>[0] = {}): Promise<Serving> {
  const broker = await serve(options);
  const device = await connect(broker);
  await subscribe(device, '+/set');
  await leave(device);
  return broker;
}

/** Queues a message, followed by 300 unrelated ones and 100 at QoS 0, and lets the indexer run. */
async function queueAmongTraffic(broker: Serving, payload: string): Promise<void> {
  const publisher = await broker.client(5);
  const notQueued = publisher.encode(publishPacket('t/set', { payload: 'QoS 0', qos: 0 }));
  publisher.send(
    publishPacket('t/set', { payload, messageId: 7 }),
    ...Array(100).fill(notQueued),
    publishPacket('t/other', { payload: '', messageId: 7 }),
  );
  await publisher.expect('puback');
  await publisher.expect('puback');
  for (let index = 1; index < 300; index++)
    await broker.hub.produce('t', { key: `t/${index}`, value: 'x'.repeat(99) });
  broker.hub.clock.advance(INDEX_DELAY_MS);
  await settle();
}

async function receive(client: Connected, count: number): Promise<string[]> {
  const payloads: string[] = [];
  while (payloads.length < count) payloads.push((await message(client)).payload.toString());
  return payloads;
}

it.each([
  ['while the hub keeps running', connect],
  [
    'after a crash',
    async (broker: Serving) => {
      const reconnect = await crash(broker, { followBytesMax: 1 });
      broker.hub.clock.advance(INDEX_DELAY_MS);
      await settle();
      vi.mocked(partitionOf(broker).read).mockClear();
      return reconnect('device');
    },
  ],
])('reads only the queued messages %s', async (_name, resume) => {
  const broker = await serveOfflineSession({ followBytesMax: 1 });
  for (const payload of ['a', 'b']) await queueAmongTraffic(broker, payload);
  const read = vi.spyOn(partitionOf(broker), 'read');
  expect(await receive(await resume(broker), 2)).toEqual(['a', 'b']);
  await settle();
  expect(read.mock.calls.map(([{ offset }]) => offset)).toEqual([0, 401]);
});

it('finds a record whose MQTT topic changed with the settings', async () => {
  const broker = await serveOfflineSession();
  broker.reconfigure({ mappings: [mappingRule({ match: 'other/{id}', topic: 't', key: '{id}' })] });
  await broker.hub.produce('t', { key: 'valve', value: 'remapped' });
  broker.hub.clock.advance(INDEX_DELAY_MS);
  await settle();
  broker.reconfigure({ mappings: [mappingRule({ match: '{id}/set', topic: 't', key: '{id}' })] });
  expect(await receive(await connect(broker), 1)).toEqual(['remapped']);
});

it('finds a redirected record that only the dispatcher has noticed', async () => {
  const broker = await serve();
  await subscribe(await broker.client(5), 'unrelated');
  const device = await connect(broker);
  await subscribe(device, 'valve/set');
  await leave(device);
  await broker.hub.produce('t', { value: 'open', headers: [['mqtt.topic', 'valve/set']] });
  await settle();
  expect(await receive(await connect(broker), 1)).toEqual(['open']);
});

it('keeps the order of publishes made before and after a restart', async () => {
  const broker = await serveOfflineSession();
  const publishAlternating = async (publisher: Connected, payloads: readonly string[]) => {
    publisher.send(
      ...payloads.map((payload, index) =>
        publishPacket(index % 2 ? 'all/set' : 'valve/set', { payload, messageId: 7 }),
      ),
    );
    for (const _payload of payloads) await publisher.expect('puback');
  };
  await publishAlternating(await broker.client(5), [...'0123']);
  broker.hub.clock.advance(1);
  const reconnect = await crash(broker);
  await publishAlternating(await reconnect('publisher', {}), [...'456']);
  expect(await receive(await reconnect('device'), 7)).toEqual([...'0123456']);
});

it("counts the session's own messages lost to retention, once, across reconnects", async () => {
  const broker = await serveOfflineSession();
  const lost = async () => (await broker.frontEnd.messaging!.sessions.read('device'))?.lostToRetention;
  for (const payload of ['a', 'b', 'c']) await queueAmongTraffic(broker, payload);
  expect(await lost()).toBe(0);
  await partitionOf(broker).deleteRecords(700);
  expect(await lost()).toBe(2);
  for (let connection = 0; connection < 2; connection++) {
    const device = await connect(broker);
    expect(await receive(device, 1)).toEqual(['c']);
    expect(await lost()).toBe(2);
    await leave(device);
    expect(await lost()).toBe(2);
  }
});

it('keeps the order of its queue when the clock is set back across a restart', async () => {
  const broker = await serveOfflineSession();
  const publish = async (publisher: Connected, level: string) => {
    publisher.send(publishPacket(`${level}/set`, { payload: level, messageId: 7 }));
    await publisher.expect('puback');
  };
  await publish(await broker.client(5), 'first');
  vi.spyOn(broker.hub.clock, 'now').mockReturnValue(broker.hub.clock.now() - 60_000);
  const reconnect = await crash(broker);
  await publish(await reconnect('publisher'), 'second');
  expect(await receive(await reconnect('device'), 2)).toEqual(['first', 'second']);
});

it('receives its queue, then the retained message of a repeated SUBSCRIBE, then live messages', async () => {
  const broker = await serveOfflineSession();
  const publisher = await broker.client(5);
  const queued = ['1', '2', '3', '4'];
  publisher.send(
    ...queued.map((payload) => publishPacket('t/set', { payload, retain: true })),
    publishPacket('t/set', { payload: 'retained', qos: 0, retain: true }),
  );
  for (const _payload of queued) await publisher.expect('puback');
  await subscribe(publisher, { topic: 'unrelated', qos: 0 });
  const properties = { ...PERSISTENT.properties, receiveMaximum: 1 };
  const device = await broker.client(5, { clientId: 'device', clean: false, properties });
  const packets = [await message(device)];
  await subscribe(device, '+/set');
  publisher.send(publishPacket('other/set', { payload: 'live', messageId: 7 }));
  await publisher.expect('puback');
  while (packets.length < 6) {
    const { messageId } = packets.at(-1)!;
    if (messageId !== undefined) device.send({ cmd: 'puback', messageId });
    packets.push(await message(device));
  }
  expect(packets.map(({ payload }) => String(payload))).toEqual([...queued, 'retained', 'live']);
});
