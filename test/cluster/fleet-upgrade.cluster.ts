// Follows "Upgrading from 0.7.0" in docs/reference/older-releases.md, with connected devices and waiting commands.
import { beforeAll, expect, test } from 'vitest';
import { OWN_PROGRAM } from '../helpers/hub-process.ts';
import { LEVEL_7_RELEASE, releasedProgram } from '../release/released-program.ts';
import {
  CONNECTED,
  expectLockedOut,
  restartEachNode,
  startWithBacklogs,
  tomlUnder,
  visit,
} from './harness/fleet-upgrade.ts';
import { editConfig, type Fleet } from './harness/released-fleet.ts';

const SECURITY = '[security]\nmark_devices = true\ndevice_password_hash = "sha-512"\n';
const QUOTA = tomlUnder('Devices', 'operations/quotas.md');
const RULES = tomlUnder('Converting a fleet of 0.7.0', 'reference/older-releases.md');

let released: string;
beforeAll(async () => {
  released = await releasedProgram(LEVEL_7_RELEASE);
}, 600_000);

async function convert(fleet: Fleet, ...deleted: string[]): Promise<void> {
  await restartEachNode(fleet, OWN_PROGRAM, (text) => text + SECURITY);
  for (const name of deleted) await fleet.polylog(`devices remove --force ${name}`);
  await fleet.polylog('devices mark --from devices.csv');
  for (const hub of fleet.site.hubs)
    editConfig(
      hub,
      (text) => text.replaceAll('user = "*"', 'user = "@devices"').replace(RULES, '') + QUOTA + RULES,
    );
  for (const hub of fleet.site.hubs) await fleet.polylog('reload', OWN_PROGRAM, hub);
}

async function downgrade(fleet: Fleet): Promise<void> {
  expect(await fleet.polylog('devices logins --state changing -o json')).toBe('');
  await restartEachNode(fleet, released, (text) =>
    text.replace(SECURITY, '').replace(QUOTA, '').replaceAll('"@devices"', '"*"'),
  );
}

/** `unused` has never connected, and `meanwhile` was added without a mark. */
async function expectNothingLost(fleet: Fleet): Promise<void> {
  await fleet.sendCommands();
  await visit(fleet, 'unused', { hasSession: false });
  for (const name of ['sleeper', 'visitor', 'meanwhile']) await visit(fleet, name);
  for (const name of CONNECTED) await fleet.expectCommands(name);
  await expectLockedOut(fleet, 'stolen', 'sold');
  await fleet.expectReceipts();
}

test('one node is converted, goes back and is converted again', { timeout: 600_000 }, async () => {
  const fleet = await startWithBacklogs(released, 1);
  await restartEachNode(fleet, OWN_PROGRAM);
  await convert(fleet);
  await fleet.add(['unused', 'newcomer']);
  await fleet.remove('devices remove', 'stolen');

  await downgrade(fleet);
  // This device never subscribes, because 0.7.0 reports its prepared session as present.
  expect((await fleet.connect('newcomer')).sessionPresent).toBe(true);
  await fleet.expectCommands('newcomer');
  await expectLockedOut(fleet, 'stolen');
  await fleet.add(['meanwhile'], released);
  await visit(fleet, 'meanwhile', { hasSession: false });
  await fleet.remove('users delete', 'sold', released);

  await restartEachNode(fleet, OWN_PROGRAM);
  await convert(fleet, 'sold');
  await expectNothingLost(fleet);
});

test('three nodes roll forward, back and forward, and are converted', { timeout: 600_000 }, async () => {
  const fleet = await startWithBacklogs(released, 3);
  await restartEachNode(fleet, OWN_PROGRAM);
  await fleet.add(['meanwhile']);
  await visit(fleet, 'meanwhile', { hasSession: false });
  await fleet.remove('users delete', 'sold');

  await downgrade(fleet);
  await visit(fleet, 'meanwhile');
  await expectLockedOut(fleet, 'sold');

  await restartEachNode(fleet, OWN_PROGRAM);
  await fleet.polylog('cluster upgrade');
  await convert(fleet, 'sold');
  await fleet.add(['unused']);
  await fleet.remove('devices remove', 'stolen');
  await expectNothingLost(fleet);
});
