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
  const { adminUrl } = await start();
  await expectLogins();
  expect(await site.succeed('devices logins')).toBe(listing);
  const gauges = async () => {
    const headers = { authorization: `Basic ${btoa('admin:admin')}` };
    const text = await (await fetch(`${adminUrl}/metrics`, { headers })).text();
    return text.match(/^polylog_(?:device_passwords_changing|devices_removed) .*/gm);
  };
  expect(await gauges()).toEqual(['polylog_device_passwords_changing 1', 'polylog_devices_removed 2']);
  expect(await site.accepts('waiting')).toBe(true);
  await site.succeed('devices unblock stolen');
  await expect.poll(gauges).toEqual(['polylog_device_passwords_changing 0', 'polylog_devices_removed 1']);
}, 120_000);
