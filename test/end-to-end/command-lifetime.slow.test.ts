// `mqtt.command_lifetime`: a command that has waited too long is dropped when its added device connects.
import { expect, test } from 'vitest';
import { startFleet, tomlOf } from './added-fleet.ts';

test('a reload sets the lifetime of an existing fleet', async () => {
  const fleet = await startFleet();
  const result = await fleet.reload(tomlOf('command_lifetime = "1m"'));
  expect(result).toMatchObject({ applied: ['mqtt.command_lifetime'] });
});
