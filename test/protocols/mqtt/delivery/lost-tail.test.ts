// A log with a relaxed flush can reopen without records that were readable. New records then reuse their offsets.
import { expect, it } from 'vitest';
import type { FakePartition } from '../../../helpers/fake-mqtt-hub.ts';
import { publish, subscribe } from '../../../helpers/mqtt-operations.ts';
import { serve } from '../front-end-fixture.ts';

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
