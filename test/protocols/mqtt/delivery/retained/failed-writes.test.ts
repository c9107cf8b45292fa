// Subscriptions and publishes that arrive while a retained tailer waits to retry a failed table write.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { ANONYMOUS } from '../../../../../protocols/access/principals.ts';
import { subscribe } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { serve } from '../../front-end-fixture.ts';

/** Leaves the tailer at the start of a backoff of 800 ms. */
async function serveInBackoff() {
  const { hub, client, frontEnd } = await serve();
  const table = hub.stateLog('__mqtt_retained');
  const partition = hub.topics.getOrCreate('plant').partitions[0]!;
  table.rejection = { refused: 'disk-full', message: 'the disk is full' };
  await hub.produce('plant', { key: 'plant/1', value: 'kept', headers: [['mqtt.retain', '1']] });
  await untilTrue(() => hub.log.events('error').includes('mqtt-retained-not-written'));
  for (const delayMs of [100, 200, 400]) {
    hub.clock.advance(delayMs);
    await nextTurn();
  }
  /** Publishes as the HTTP API does, and then advances the clock by each delay. */
  const publish = async (...delaysMs: number[]) => {
    const message = { topic: 'plant/1', payload: Buffer.from('new'), retain: true, userProperties: [] };
    const result = frontEnd.messaging!.publisher.publish(ANONYMOUS, { ...message, qos: 1 });
    await untilTrue(() => partition.highWatermark === partition.logEndOffset);
    for (const delayMs of delaysMs) {
      await nextTurn();
      hub.clock.advance(delayMs);
    }
    return result;
  };
  return { hub, table, publish, subscriber: await client(5) };
}

it('a subscription gets the unwritten message if the fault has ended', async () => {
  const { hub, table, subscriber } = await serveInBackoff();
  table.rejection = undefined;
  await subscribe(subscriber, 'plant/#');
  hub.clock.advance(100);
  expect(await subscriber.expect('publish')).toMatchObject({ topic: 'plant/1', retain: true });
});

it('a subscription gets live messages if the fault lasts', async () => {
  const { hub, subscriber } = await serveInBackoff();
  await subscribe(subscriber, 'plant/#');
  hub.clock.advance(100);
  await hub.produce('plant', { key: 'plant/2', value: 'live' });
  expect(await subscriber.expect('publish')).toMatchObject({ topic: 'plant/2' });
});

it('a publish is refused while the fault lasts, and succeeds as soon as it has ended', async () => {
  const { hub, table, publish, subscriber } = await serveInBackoff();
  expect(await publish(100)).toEqual({ refused: 'storage', message: 'the disk is full' });
  hub.clock.advance(1000);
  table.rejection = undefined;
  expect(await publish(100)).toEqual({ topic: 'plant', partition: 0, offset: 2 });
  await subscribe(subscriber, 'plant/#');
  expect(await subscriber.expect('publish')).toMatchObject({ payload: Buffer.from('new'), retain: true });
});

it('a retry that hangs delays publishes for one second in total', async () => {
  const { table, publish } = await serveInBackoff();
  table.rejection = undefined;
  table.barrier = new Promise(() => {});
  expect(await publish(100, 900)).toMatchObject({ refused: 'storage' });
  expect(await publish()).toMatchObject({ refused: 'storage' });
  table.barrier = undefined;
});
