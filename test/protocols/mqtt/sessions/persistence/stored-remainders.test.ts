// The queued messages of an ended subscription outlast the connection and the process.
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { RECORD_KIND } from '../../../../../protocols/mqtt/sessions/state-records/session-records.ts';
import {
  decodeEnded,
  decodeSubscriptions,
  ENDED_CHUNK,
  subscriptionsKey,
} from '../../../../../protocols/mqtt/sessions/state-records/subscription-record.ts';
import { type Connected, publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { serve } from '../../front-end-fixture.ts';
import { crash, leave, message, ping, stateLogOf } from './sessions-fixture.ts';

const SLOW = { clean: false, properties: { sessionExpiryInterval: 3600, receiveMaximum: 1 } };

async function expectMessages(client: Connected, ...payloads: string[]): Promise<void> {
  for (const expected of payloads) {
    const { payload, messageId } = await message(client);
    expect(String(payload)).toBe(expected);
    client.send({ cmd: 'puback', messageId: messageId! });
  }
}

// With many partitions, a session's cursors refer to a checkpoint.
describe.each([0, 70])('with %i other topics', (topicCount) => {
  it.each([
    ['a wider filter', 'commands/#', ['late']],
    ['an unrelated filter', 'weather', []],
    ['no filter', undefined, []],
  ])('a session with %s gets its queue once after a crash and a reconnect', async (_name, filter, later) => {
    const broker = await serve();
    for (let index = 0; index < topicCount; index++) await broker.hub.produce(`t${index}`, { value: 'x' });
    const sender = await broker.client(5);
    let device = await broker.client(5, { clientId: 'pump', ...SLOW });
    await subscribe(device, 'commands/pump', 'settings');
    for (const payload of 'abcde') {
      await publish(sender, payload === 'c' ? 'settings' : 'commands/pump', { payload });
      await publish(sender, 'commands/other', { payload: 'unrelated' });
    }
    await message(device);
    if (filter !== undefined) await subscribe(device, filter);
    device.send({ cmd: 'unsubscribe', messageId: 9, unsubscriptions: ['commands/pump', 'settings'] });
    await device.expect('unsuback');
    await publish(sender, 'commands/pump', { payload: 'late' });

    const connect = await crash(broker);
    device = await connect('pump', SLOW);
    await expectMessages(device, 'a', 'b');
    await message(device);
    await leave(device);
    device = await connect('pump', SLOW);
    await expectMessages(device, 'c', 'd', 'e', ...later);
    await ping(device);
    await leave(device);

    device = await connect('pump', SLOW);
    await subscribe(device, 'commands/pump');
    await publish(await connect('', {}), 'commands/pump', { payload: 'end' });
    await expectMessages(device, 'end');
    const endedKey = subscriptionsKey(RECORD_KIND.SUBSCRIPTIONS, ENDED_CHUNK, 'pump');
    expect(
      stateLogOf(broker)
        .partitions.flat()
        .findLast((record) => record?.key.equals(endedKey))?.value,
    ).toBeNull();
  });
});

it('reads a record of ended subscriptions', () => {
  const hex = readFileSync(
    new URL('../../../../fixtures/ended-subscriptions-1.txt', import.meta.url),
    'utf8',
  );
  const value = Buffer.from(hex.trim(), 'hex');
  expect(decodeSubscriptions(value)).toEqual([]);
  expect(decodeEnded(value)).toMatchObject([
    {
      filter: 'commands/pump',
      qos: 1,
      identifier: 7,
      starts: [{ partition: 3, offset: 20 }],
      ends: [{ partition: 3, offset: 200 }],
    },
  ]);
});
