// A log with a relaxed flush can reopen without records that were readable. New records then reuse their offsets.
import { expect, it } from 'vitest';
import type { FakePartition } from '../../../../helpers/fake-mqtt-hub.ts';
import { publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { serve } from '../../front-end-fixture.ts';
import { DeliveryFixture, settle } from './delivery-fixture.ts';

it('delivers and retains the records that reuse lost offsets, and other partitions do not wait', async () => {
  const { hub, client } = await serve();
  const partition = hub.topics.getOrCreate('t').partitions[0] as FakePartition;
  Object.assign(partition, { isFlushRelaxed: true });
  const [publisher, subscriber, later] = [await client(5), await client(5), await client(5)];
  await subscribe(subscriber, '#');
  const roundTrip = async (topic: string, payload: string, retain = false) => {
    await publish(publisher, topic, { payload, retain });
    expect(`${(await subscriber.expect('publish')).payload}`).toBe(payload);
  };
  for (const payload of ['kept', 'lost', 'lost too']) await roundTrip('t/1', payload, true);
  partition.loseFrom(1);
  await roundTrip('other', 'not delayed');
  await roundTrip('t/1', 'new', true);
  await subscribe(later, 't/1');
  expect(`${(await later.expect('publish')).payload}`).toBe('new');
});

it('abandons a range that waits for another partition', async () => {
  const fixture = new DeliveryFixture();
  fixture.hub.flushMode = 'manual';
  const client = fixture.client('live');
  fixture.subscribe(client, '#');
  fixture.publish('a', 'a', 'first');
  for (const payload of ['kept', 'lost', 'lost too']) fixture.publish('b', 'b', payload);
  fixture.partition('b').flush();
  await settle();
  fixture.partition('b').loseFrom(1);
  fixture.publish('b', 'b', 'new');
  for (const topic of ['b', 'a']) fixture.partition(topic).flush();
  await settle();
  expect(client.payloads).toEqual(['first', 'kept', 'new']);
});

it('retains a record that reuses the offset of one that is still being copied to the table', async () => {
  const { hub, client } = await serve();
  const partition = hub.topics.getOrCreate('t').partitions[0] as FakePartition;
  Object.assign(partition, { isFlushRelaxed: true });
  let finishWrite = (): void => undefined;
  hub.stateLog('__mqtt_retained').barrier = new Promise<void>((resolve) => {
    finishWrite = resolve;
  });
  await hub.produce('t', { key: 't/1', value: 'lost', headers: [['mqtt.retain', '1']] });
  await settle();
  partition.loseFrom(0);
  finishWrite();
  await settle();
  const [publisher, subscriber] = [await client(5), await client(5)];
  await publish(publisher, 't/1', { payload: 'new', retain: true });
  await subscribe(subscriber, 't/1');
  expect(`${(await subscriber.expect('publish')).payload}`).toBe('new');
});
