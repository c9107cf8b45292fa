// Follows "Upgrading from 0.8.0" in docs/reference/older-releases.md, with backlogs, devices that have never connected, and
// pending passwords.
import { beforeAll, expect, test } from 'vitest';
import { OWN_PROGRAM } from '../helpers/hub-process.ts';
import { LEVEL_8_RELEASE, releasedProgram } from '../release/released-program.ts';
import {
  CONNECTED,
  expectLockedOut,
  restartEachNode,
  startWithBacklogs,
  tomlUnder,
  visit,
} from './harness/fleet-upgrade.ts';
import { editConfig, type Fleet } from './harness/released-fleet.ts';

const KEYS = tomlUnder('Converting a fleet of 0.8.0', 'reference/older-releases.md');
const CLEAN = { clean: true, hasSession: false };

let released: string;
beforeAll(async () => {
  released = await releasedProgram(LEVEL_8_RELEASE);
}, 600_000);

async function convert(fleet: Fleet): Promise<void> {
  for (const hub of fleet.site.hubs) editConfig(hub, (text) => text.replace('[mqtt]\n', `[mqtt]\n${KEYS}`));
  for (const hub of fleet.site.hubs) await fleet.polylog('reload', OWN_PROGRAM, hub);
}

/** The old password works until the device uses the new one, and the device keeps its queue. */
async function finishPasswordChange(fleet: Fleet, name: string): Promise<void> {
  await visit(fleet, name);
  const password = fleet.installPassword(name);
  await fleet.sendCommands();
  await visit(fleet, name);
  await expect(fleet.connect(name, { password })).rejects.toThrow('Bad username or password');
}

async function expectCleanDeviceServed(fleet: Fleet, name: string): Promise<void> {
  await fleet.add([name]);
  for (let wakeUps = 0; wakeUps < 2; wakeUps++) {
    await fleet.sendCommands();
    await visit(fleet, name, CLEAN);
  }
}

test.each([1, 3])(
  '%d nodes are converted, go back and are converted again',
  { timeout: 900_000 },
  async (nodes) => {
    const fleet = await startWithBacklogs(released, nodes);
    await fleet.add(['unused-1', 'unused-2', 'unused-3', 'rekeyed-1', 'rekeyed-2', 'rekeyed-3'], released);
    for (const name of ['rekeyed-1', 'rekeyed-2', 'rekeyed-3'])
      await visit(fleet, name, { hasSession: false });
    await fleet.polylog('devices passwd rekeyed-1 rekeyed-2 --old-until 30d', released);
    await fleet.remove('devices remove', 'stolen', released);

    await restartEachNode(fleet, OWN_PROGRAM);
    await convert(fleet);
    await visit(fleet, 'unused-1', { hasSession: false });
    await finishPasswordChange(fleet, 'rekeyed-1');
    await fleet.polylog('devices passwd rekeyed-3');
    await fleet.add(['newcomer']);
    await fleet.remove('devices remove', 'sold');
    await expectLockedOut(fleet, 'stolen', 'sold');
    await expectCleanDeviceServed(fleet, 'clean-1');

    fleet.stopCommanding('clean-1');
    await restartEachNode(fleet, released, (text) => text.replace('keep_commands = true\n', ''));
    for (const name of ['unused-2', 'newcomer']) await visit(fleet, name, { hasSession: false });
    for (const name of ['rekeyed-2', 'rekeyed-3']) await finishPasswordChange(fleet, name);
    await expectLockedOut(fleet, 'stolen', 'sold');

    await restartEachNode(fleet, OWN_PROGRAM, (text) => text.replace('connect_timeout = "60s"\n', ''));
    if (nodes > 1) await fleet.polylog('cluster upgrade');
    await convert(fleet);
    await expectCleanDeviceServed(fleet, 'clean-2');
    await visit(fleet, 'unused-3', { hasSession: false });
    for (const name of [
      'sleeper',
      'visitor',
      'unused-1',
      'unused-2',
      'newcomer',
      'rekeyed-1',
      'rekeyed-2',
      'rekeyed-3',
    ])
      await visit(fleet, name);
    for (const name of CONNECTED) await fleet.expectCommands(name);
    await expectLockedOut(fleet, 'stolen', 'sold');
    await fleet.expectReceipts();
  },
);
