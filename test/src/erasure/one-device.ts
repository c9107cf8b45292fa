// The main scenario of an erasure.
import { join } from 'node:path';
import { expect } from 'vitest';
import { inspect } from '../../helpers/inspect.ts';
import { type Fleet, type MODES, startFleet } from '../customers/fixture.ts';
import {
  consumeReadings,
  filesWithSecrets,
  recordsOf,
  seriesCount,
  TOML,
  withoutSecrets,
  writeHistory,
} from './fixture.ts';

export const topicsOf = async (fleet: Fleet, path: string): Promise<string[]> =>
  (await fleet.api(path)).body.items.map(({ topic }) => topic).sort();

export async function eraseOneDevice(mode: (typeof MODES)[number]): Promise<void> {
  const fleet = await startFleet(mode, { toml: TOML });
  await writeHistory(fleet);
  const directory = fleet.cluster?.directory ?? fleet.directory;
  const before = await recordsOf(fleet.nodes[0]);
  for (const node of fleet.nodes) expect(await seriesCount(node, 'a-1')).toBe(300);
  expect(await topicsOf(fleet, 'mqtt/last-values?filter=status/%23')).toEqual(['status/a-1', 'status/a-10']);
  expect(await filesWithSecrets(directory)).not.toEqual([]);

  for (const name of ['+', '#', '@all', 'a-', 'a-1/s1', 'a-1 a-2'])
    expect(await fleet.polylog(`devices erase ${name} --yes`), name).not.toMatchObject({ exitCode: 0 });
  for (const [name, status] of [
    ['+', 400],
    ['@all', 400],
    ['a-2', 404],
  ]) {
    const body = { devices: [{ name: 'a-1' }, { name }], confirm: true };
    expect(await fleet.api('device-logins:erase', body)).toMatchObject({ status });
  }
  const person = await fleet.person('acme');
  const request = { devices: [{ name: 'a-1' }], confirm: true };
  expect(await person.api('device-logins:erase', request)).toMatchObject({ status: 403 });
  expect((await fleet.polylog('devices erase a-1')).out).toMatch(
    /readings\/a-1\/#.*receipts\/a-1.* rejects\n.*Does not reach.*bridged.*Nothing was erased/s,
  );
  expect((await fleet.api('device-erasures')).body.items).toEqual([]);
  expect(await recordsOf(fleet.nodes[0])).toEqual(before);

  expect(await fleet.polylog('devices erase a-1 --yes')).toMatchObject({
    exitCode: 0,
    out: expect.stringContaining('Devices erased: 1.'),
  });
  expect(await filesWithSecrets(directory)).toEqual([]);
  for (const node of fleet.nodes) {
    expect(await recordsOf(node)).toEqual(withoutSecrets(before));
    expect([await seriesCount(node, 'a-1'), await seriesCount(node, 'a-10')]).toEqual([0, 300]);
  }
  expect(await topicsOf(fleet, 'mqtt/retained?filter=%23')).toEqual(['commands/a-10/limit', 'status/a-10']);
  expect(await topicsOf(fleet, 'delayed/messages')).toEqual(['commands/a-10/horn']);
  expect(await topicsOf(fleet, 'mqtt/last-values?filter=%2B/a-1/%23')).toEqual([]);
  expect(await topicsOf(fleet, 'mqtt/last-values?filter=status/%23')).toEqual(['status/a-10']);
  const values = await consumeReadings(fleet);
  expect(values.filter((value) => !value.startsWith('{'))).toEqual(['keyless commit', 'commit', 'commit']);
  expect(values).toHaveLength(303);
  expect((await fleet.polylog('devices erasures')).out).toMatch(/a-1 +done/);

  if (mode !== 'one node') return;
  await fleet.stop();
  expect(await filesWithSecrets(directory)).toEqual([]);
  expect(await inspect(join(directory, 'data'))).toMatchObject({ exitCode: 0, errors: [], warnings: [] });
}
