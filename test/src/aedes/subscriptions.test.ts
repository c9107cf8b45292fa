// Storage of aedes subscriptions.
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { LogPersistence } from '../../../src/aedes/aedes-persistence.ts';
import { portOf } from '../../../src/embedded/port.ts';
import { type AedesFixture, openAedesFixture, openPersistence } from './aedes-fixture.ts';

let fixture: AedesFixture;
beforeAll(async () => {
  fixture = await openAedesFixture();
});
afterAll(() => fixture.close());

const client = { id: 'c' };
const subscription = (topic: string, qos: 0 | 1 | 2 = 1) => ({ topic, qos, rh: 0, rap: false, nl: false });
const topicsOf = async (persistence: LogPersistence) =>
  (await persistence.subscriptionsByClient(client)).map(({ topic }) => topic).sort();

it('writes only the subscription that changed', async () => {
  const persistence = await openPersistence(fixture, '__aedes_many');
  const partition = portOf(fixture).hub.topics.partition('__aedes_many', 0)!;
  const costs: number[] = [];
  for (let index = 100; index < 200; index++) {
    const before = partition.byteSize;
    await persistence.addSubscriptions(client, [subscription(`a/${index}`)]);
    costs.push(partition.byteSize - before);
  }
  expect(costs.at(-1)).toBe(costs[0]);
  const before = partition.byteSize;
  await persistence.addSubscriptions(client, [subscription('a/150')]);
  expect(partition.byteSize).toBe(before);
  await persistence.addSubscriptions(client, [subscription('a/150', 2)]);
  expect(partition.byteSize).toBeGreaterThan(before);
});

it('applies concurrent changes in order and keeps them across a restart', async () => {
  const persistence = await openPersistence(fixture, '__aedes_at_once');
  await Promise.all([
    persistence.addSubscriptions(client, [subscription('a'), subscription('b'), subscription('c', 0)]),
    persistence.removeSubscriptions(client, ['b', 'unknown']),
    persistence.addSubscriptions(client, [subscription('d')]),
  ]);
  expect(await topicsOf(persistence)).toEqual(['a', 'c', 'd']);
  expect(await persistence.countOffline()).toEqual({ subsCount: 2, clientsCount: 1 });
  fixture = await fixture.restart();
  const reopened = await openPersistence(fixture, '__aedes_at_once');
  expect(await topicsOf(reopened)).toEqual(['a', 'c', 'd']);
  await Promise.all([
    reopened.removeSubscriptions(client, ['a']),
    reopened.addSubscriptions(client, [subscription('a', 2)]),
  ]);
  expect((await reopened.subscriptionsByTopic('a')).map(({ qos }) => qos)).toEqual([2]);
  await Promise.all([
    reopened.addSubscriptions(client, [subscription('e')]),
    reopened.cleanSubscriptions(client),
  ]);
  expect(await topicsOf(reopened)).toEqual([]);
  expect(await reopened.countOffline()).toEqual({ subsCount: 0, clientsCount: 0 });
});

it('migrates legacy subscriptions without resurrecting removed ones', async () => {
  const topic = '__aedes_earlier';
  const table = await portOf(fixture).hub.stateTable({ topic, apply: () => undefined });
  // Key layout: kind, client ID length, client ID and an optional filter.
  const listKey = Buffer.from('73000163', 'hex');
  const singleKey = Buffer.from('73000163622f23', 'hex');
  await table.write(0, [
    {
      key: listKey,
      value: Buffer.from(
        '[{"topic":"a","qos":1,"rh":0,"rap":false,"nl":false},{"topic":"d","qos":0,"rh":0,"rap":false,"nl":false}]',
      ),
    },
    { key: singleKey, value: Buffer.from('{"topic":"b/#","qos":2,"rh":0,"rap":false,"nl":false}') },
    { key: Buffer.from('7a', 'hex'), value: Buffer.from('of a later version') },
  ]);
  fixture = await fixture.restart();
  const persistence = await openPersistence(fixture, topic);
  expect(await topicsOf(persistence)).toEqual(['a', 'b/#', 'd']);
  expect((await persistence.subscriptionsByTopic('b/c')).map(({ qos }) => qos)).toEqual([2]);
  expect(await persistence.countOffline()).toEqual({ subsCount: 2, clientsCount: 1 });
  await persistence.removeSubscriptions(client, ['a']);
  fixture = await fixture.restart();
  const kept = new Map<string, boolean>();
  const stored = await portOf(fixture).hub.stateTable({
    topic,
    apply: (_partition, key, value) => void kept.set(key.toString('hex'), value !== null),
  });
  expect(stored.partitions).toBe(1);
  expect([kept.get(listKey.toString('hex')), kept.get(singleKey.toString('hex'))]).toEqual([false, false]);
  fixture = await fixture.restart();
  expect(await topicsOf(await openPersistence(fixture, topic))).toEqual(['b/#', 'd']);
});
