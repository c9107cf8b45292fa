import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { createHistory } from './history.ts';

test('marks, password changes and removals survive kill -9, and are in a backup', async () => {
  const { site, hub, start, expectLogins, listing } = await createHistory();
  await hub.kill();
  const restarted = await start();
  await expectLogins();
  await site.succeed('backup fleet.tar');
  await restarted.kill();
  rmSync(join(site.directory.path, 'data'), { recursive: true });
  await site.succeed('restore fleet.tar data');
  await start();
  await expectLogins();
  expect(await site.succeed('devices logins')).toBe(listing);
  expect(await site.accepts('waiting')).toBe(true);
}, 120_000);
