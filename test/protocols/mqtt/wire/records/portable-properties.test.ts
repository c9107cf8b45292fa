// Kafka headers over which an MQTT client may close its connection.
import { expect, it } from 'vitest';
import { hasNoncharacter } from '../../../../../protocols/mapping/utf8.ts';
import { publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { serve } from '../../front-end-fixture.ts';
import { leave, PERSISTENT } from '../../sessions/persistence/sessions-fixture.ts';

it.each([
  ['trace', 'Error\n\tat main'],
  ['flag', '\x01'],
  ['flag', '\0'],
  ['na\x7fme', 'x'],
  ['text', '\u0085'],
  ['text', '\u{1fffe}'],
  ['text', '\ufeffx'],
  ['mqtt.content-type', 'text/plain\r\n'],
  ['mqtt.response-topic', 'a/\ufdd0'],
  ['mqtt.response-topic', ''],
  ['mqtt.payload-format', '1'],
])('omits and counts %j = %j when live, resent and retained', async (name, value) => {
  const { hub, client, frontEnd } = await serve();
  const session = { clientId: 'device', ...PERSISTENT };
  const device = await client(5, session);
  await subscribe(device, 't');
  await hub.produce('t', {
    value: Buffer.of(0xff),
    headers: [
      ['a', 'grün'],
      [name, value],
      ['b', '🙂'],
      ['mqtt.retain', '1'],
    ],
  });
  const live = await device.expect('publish');
  await leave(device);
  const resent = await (await client(5, session)).expect('publish');
  const newcomer = await client(5);
  await subscribe(newcomer, 't');
  for (const { properties } of [live, resent, await newcomer.expect('publish')])
    expect(properties).toEqual({ userProperties: { a: 'grün', b: '🙂' } });
  // A retained message is stored without the headers that are not MQTT strings at all.
  expect(frontEnd.counters.propertiesOmitted).toBe(value === '\0' ? 2 : 3);
});

it('forwards the properties of an MQTT publish unaltered', async () => {
  const { client } = await serve();
  const subscriber = await client(5);
  await subscribe(subscriber, 't');
  const properties = { userProperties: { trace: 'a\nb' } };
  await publish(await client(5), 't', { properties });
  expect(await subscriber.expect('publish')).toMatchObject({ properties });
});

it('recognizes the noncharacters of every plane', () => {
  for (let plane = 0; plane <= 0x10; plane++)
    for (const low of [0x0ffe, 0xfdcf, 0xfdd0, 0xfdef, 0xfdf0, 0xfffd, 0xfffe, 0xffff]) {
      const text = String.fromCodePoint(plane * 0x1_0000 + low);
      expect(hasNoncharacter(Buffer.from(text), 0, Buffer.byteLength(text))).toBe(
        /\p{Noncharacter_Code_Point}/u.test(text),
      );
    }
});
