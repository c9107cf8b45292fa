// Follows "Upgrading from 0.9.0" in docs/operations/upgrading.md and its way back, with devices that start clean, held
// commands and retained ones.
import { beforeAll, expect, test } from 'vitest';
import { OWN_PROGRAM } from '../helpers/hub-process.ts';
import { until } from '../helpers/wait.ts';
import { LAST_RELEASE, releasedProgram } from '../release/released-program.ts';
import { CONNECTED, restartEachNode, startWithBacklogs, visit } from './harness/fleet-upgrade.ts';
import { editConfig, type Fleet } from './harness/released-fleet.ts';

const LIFETIME = 'command_lifetime = "1h"\n';
const CLEAN = { clean: true, hasSession: false };

let released: string;
beforeAll(async () => {
  released = await releasedProgram(LAST_RELEASE);
}, 600_000);

/** A clean device leaves its commands unacknowledged, so the hub holds them behind the session's cursors. */
async function holdCommands(fleet: Fleet, name: string): Promise<void> {
  await fleet.sendCommands();
  const { client } = await fleet.connect(name, { clean: true, acknowledges: false });
  await until('a command arrives', () => expect(fleet.unacknowledged(name)).toBeGreaterThan(0));
  await client.endAsync(true);
}

/** The messages of one clean wake-up of `thermostat`. A live command marks their end. */
async function wakeThermostat(fleet: Fleet): Promise<string[]> {
  const received: string[] = [];
  const { client } = await fleet.connect('thermostat', {
    clean: true,
    onMessage: (payload) => received.push(payload),
  });
  await fleet.send('thermostat', 'end');
  await until('the live command arrives', () => expect(received).toContain('end'));
  await client.publishAsync('readings/thermostat', '21.5', { qos: 1 });
  await client.endAsync();
  return received.slice(0, -1);
}

test.each([1, 3])('%d nodes upgrade, go back and upgrade again', { timeout: 900_000 }, async (nodes) => {
  const fleet = await startWithBacklogs(released, nodes);
  const setPoint = (value: string) => fleet.send('thermostat', value, { 'mqtt.retain': '1' });
  await fleet.add(['clean', 'holder', 'unused', 'thermostat'], released);
  fleet.stopCommanding('thermostat');
  await visit(fleet, 'clean', CLEAN);
  await wakeThermostat(fleet);
  await holdCommands(fleet, 'holder');
  await setPoint('18');
  await setPoint('19');

  await restartEachNode(fleet, OWN_PROGRAM);
  for (const hub of fleet.site.hubs)
    editConfig(hub, (text) => text.replace('[mqtt]\n', `[mqtt]\n${LIFETIME}`));
  for (const hub of fleet.site.hubs) await fleet.polylog('reload', OWN_PROGRAM, hub);
  for (const name of ['clean', 'holder']) await visit(fleet, name, CLEAN);
  expect(await wakeThermostat(fleet)).toEqual(['19']);
  await holdCommands(fleet, 'holder');
  await setPoint('20');

  await restartEachNode(fleet, released, (text) => text.replace(LIFETIME, ''));
  for (const name of ['clean', 'holder']) await visit(fleet, name, CLEAN);
  // That release can send a retained command twice.
  expect(new Set(await wakeThermostat(fleet))).toEqual(new Set(['20']));
  await holdCommands(fleet, 'holder');
  await setPoint('21');

  await restartEachNode(fleet, OWN_PROGRAM);
  if (nodes > 1) await fleet.polylog('cluster upgrade');
  for (const name of ['clean', 'holder', 'unused']) await visit(fleet, name, CLEAN);
  expect(await wakeThermostat(fleet)).toEqual(['21']);
  for (const name of ['sleeper', 'visitor', 'stolen', 'sold']) await visit(fleet, name);
  for (const name of CONNECTED) await fleet.expectCommands(name);
  await fleet.expectReceipts();
});
