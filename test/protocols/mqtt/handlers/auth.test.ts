// AUTH on a connection that negotiated no authentication method (section 4.12).
import { once } from 'node:events';
import { expect, it } from 'vitest';
import { serve } from '../front-end-fixture.ts';

it.each([
  ['for re-authentication gets Bad Authentication Method', 'f0 06 19 04 15 0001 61', 0x8c],
  ['with an empty body is a protocol error [MQTT-4.12.0-6]', 'f0 00', 0x82],
  ['continuing an exchange that never started is a protocol error', 'f0 02 18 00', 0x82],
  ['with an unknown reason code is a protocol error', 'f0 02 17 00', 0x82],
  ['with trailing bytes is malformed', 'f0 03 19 00 00', 0x81],
  ['that is truncated is malformed', 'f0 02 19 04', 0x81],
] as const)('AUTH %s', async (_label, hex, reasonCode) => {
  const { client, expectAlive } = await serve();
  const connected = await client(5);
  // mqtt-packet cannot parse DISCONNECT 0x8C, which is listed in section 2.4 but not in 3.14.2.1.
  const received = once(connected.socket, 'data');
  connected.send(hex);
  const [bytes] = await received;
  expect([...bytes.subarray(0, 1), bytes[2]]).toEqual([0xe0, reasonCode]);
  await expectAlive();
});
