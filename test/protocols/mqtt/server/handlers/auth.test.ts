// AUTH on a connection that negotiated no authentication method (section 4.12).
import { expect, it } from 'vitest';
import { serve } from '../../front-end-fixture.ts';

it.each([
  ['for re-authentication is a protocol error', 'f0 06 19 04 15 0001 61', 0x82],
  ['with an empty body is a protocol error [MQTT-4.12.0-6]', 'f0 00', 0x82],
  ['continuing an exchange that never started is a protocol error', 'f0 02 18 00', 0x82],
  ['with an unknown reason code is a protocol error', 'f0 02 17 00', 0x82],
  ['with trailing bytes is malformed', 'f0 03 19 00 00', 0x81],
  ['that is truncated is malformed', 'f0 02 19 04', 0x81],
] as const)('AUTH %s', async (_label, hex, reasonCode) => {
  const { client, expectAlive } = await serve();
  const connected = await client(5);
  connected.send(hex);
  expect(await connected.expect('disconnect')).toMatchObject({ reasonCode });
  await expectAlive();
});
