import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { openMetaStore } from '../../../../../storage/index.ts';
import { temporaryDirectory } from '../../../../helpers/hub-process.ts';
import { startSecureHub, TEST_ACTOR } from '../../../../helpers/secure-hub.ts';
import { BASE } from '../fixture.ts';

test('reads a stored removal after a restart, until a later deletion supersedes its time', async () => {
  const directory = temporaryDirectory();
  onTestFinished(directory.remove);
  const fixture = readFileSync(new URL('../../../../fixtures/former-device-1.json', import.meta.url), 'utf8');
  const put = Object.entries(JSON.parse(fixture)).map(([key, value]) => ({ key, value }));
  const toml = `server.data_dir = "data"\n${BASE}`;
  const first = await startSecureHub(toml, { directory: directory.path });
  await first.stop();
  const metaStore = await openMetaStore(join(directory.path, 'data', 'meta'));
  await metaStore.transact({ if: [], put }).finally(() => metaStore.close());

  const { hub, stop } = await startSecureHub(toml, { directory: directory.path });
  onTestFinished(stop);
  const logins = hub.users.deviceLogins!;
  const times = () => [
    logins.formerRemovalMs('sold'),
    logins.deletedAtMs('sold'),
    logins.historyStartMs('sold'),
  ];
  expect(times()).toEqual([1790000002000, 1790000001000, 1780000000001]);
  const devices = [{ name: 'sold', password: 'secret' }];
  expect(await logins.add(TEST_ACTOR, devices)).toEqual(['has-leftovers']);
  expect(await logins.add(TEST_ACTOR, devices, 'new')).toEqual(['changed']);
  await hub.users.remove(TEST_ACTOR, 'sold');
  expect(times()).toEqual([1790000002000, hub.users.generationOf('sold'), 1790000002001]);
});
