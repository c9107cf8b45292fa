// Subscriptions that arrive while a retained tailer waits to retry a failed table write.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { subscribe } from '../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../helpers/wait.ts';
import { serve } from '../front-end-fixture.ts';

/** Leaves the tailer at the start of a backoff of 800 ms. */
async function serveInBackoff() {
  const { hub, client } = await serve();
  const table = hub.stateLog('__mqtt_retained');
  table.rejection = { refused: 'disk-full', message: 'the disk is full' };
  await hub.produce('plant', { key: 'plant/1', value: 'kept', headers: [['mqtt.retain', '1']] });
  await untilTrue(() => hub.log.events('error').includes('mqtt-retained-not-written'));
  for (const delayMs of [100, 200, 400]) {
    hub.clock.advance(delayMs);
    await nextTurn();
  }
  return { hub, table, subscriber: await client(5) };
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
