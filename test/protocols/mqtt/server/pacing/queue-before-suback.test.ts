// A device that wakes up, subscribes, handles whatever precedes the SUBACK, and sleeps.
import { expect, it } from 'vitest';
import { QUEUE_WAIT_MS_MAX } from '../../../../../protocols/mqtt/server/pacing/queue-before-suback.ts';
import { nextTurn } from '../../../../../storage/base/event-loop.ts';
import { type Connected, publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { serve } from '../../front-end-fixture.ts';
import { leave, PERSISTENT, ping } from '../../sessions/persistence/sessions-fixture.ts';

const FILTER = 'commands/pump/#';

/** Leaves commands for a sleeping device. The next read of their partition waits, as it does with a cold cache. */
async function setUp(commands: readonly string[], state: 'queued' | 'in flight' | 'undispatched') {
  const broker = await serve();
  const wake = (properties = {}) =>
    broker.client(5, {
      clientId: 'pump',
      clean: false,
      properties: { ...PERSISTENT.properties, ...properties },
    });
  const partition = broker.hub.topics.getOrCreate('commands').partitions[0];
  const publisher = await broker.client(4);
  // Keeps the dispatchers running.
  await subscribe(publisher, state === 'undispatched' ? 'commands/other' : 'other');
  const device = await wake();
  await subscribe(device, FILTER);
  if (state !== 'in flight') await leave(device);
  let finishRead = () => {};
  const stall = () => {
    partition.nextReadWaitsFor = new Promise((resolve) => {
      finishRead = resolve;
    });
  };
  if (state === 'undispatched') stall();
  for (const payload of commands) await publish(publisher, 'commands/pump/run', { payload });
  if (state === 'in flight') {
    for (const _ of commands) await device.expect('publish');
    await leave(device);
  }
  if (state !== 'undispatched') stall();

  async function wakeAndSubscribe(properties = {}): Promise<Connected> {
    const client = await wake(properties);
    const { bytesReceived } = broker.frontEnd.counters;
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: FILTER, qos: 1 }] });
    await untilTrue(() => broker.frontEnd.counters.bytesReceived > bytesReceived);
    // A SUBACK that does not wait is sent within this round trip.
    await ping(publisher);
    await nextTurn();
    return client;
  }
  return { clock: broker.hub.clock, wakeAndSubscribe, finishRead: () => finishRead() };
}

async function payloadsBeforeSuback(client: Connected): Promise<string[]> {
  const payloads: string[] = [];
  for (let packet = await client.next(); packet.cmd !== 'suback'; packet = await client.next())
    payloads.push(String(packet.payload));
  return payloads;
}

it.each(['queued', 'in flight', 'undispatched'] as const)(
  'commands that are %s precede the SUBACK, although their read is slow',
  async (state) => {
    const { wakeAndSubscribe, finishRead } = await setUp(['open', 'close'], state);
    const device = await wakeAndSubscribe();
    finishRead();
    expect(await payloadsBeforeSuback(device)).toEqual(['open', 'close']);
  },
);

it.each(['queued', 'in flight', 'undispatched'] as const)(
  'a stalled partition with %s commands delays only the first SUBACK, and only briefly',
  async (state) => {
    const { clock, wakeAndSubscribe, finishRead } = await setUp(['open'], state);
    const device = await wakeAndSubscribe();
    clock.advance(QUEUE_WAIT_MS_MAX);
    expect(await payloadsBeforeSuback(device)).toEqual([]);
    expect(await subscribe(device, 'settings/pump')).toEqual([1]);
    finishRead();
    expect(String((await device.expect('publish')).payload)).toBe('open');
  },
);

it.each(['queued', 'in flight'] as const)(
  'the SUBACK does not wait for %s commands beyond the Receive Maximum',
  async (state) => {
    const { wakeAndSubscribe, finishRead } = await setUp(['1', '2', '3'], state);
    const device = await wakeAndSubscribe({ receiveMaximum: 2 });
    finishRead();
    expect(await payloadsBeforeSuback(device)).toEqual(['1', '2']);
  },
);
