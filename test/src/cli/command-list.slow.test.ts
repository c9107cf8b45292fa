// `devices send --from` and `devices receipts --from`, as the fleet's backend, which has no role.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { startHub } from '../../helpers/hub.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import {
  addDevices,
  allow,
  call,
  connectDevice,
  FLEET_SETTINGS,
  FLEET_TOML,
  PASSWORD,
  send,
  storedIds,
  take,
} from '../admin/commands/fleet-fixture.ts';
import { captureCommand } from './run-command.ts';

const directory = temporaryDirectory();
const LIMITED = `[[user]]\nname = "limited"\npassword = "${PASSWORD}"\n[[quota]]\nuser = "limited"\nproducer_message_rate = 20\n`;
const node = await startHub(directory.path, FLEET_TOML + LIMITED, {}, FLEET_SETTINGS);
afterAll(async () => {
  await node.stop();
  directory.remove();
});

function polylog(command: string, { user = 'backend', input = '' } = {}) {
  const environment = { POLYLOG_ADMIN: node.adminUrl, POLYLOG_USER: user, POLYLOG_PASSWORD: PASSWORD };
  return captureCommand(`devices ${command}`, input, { environment, workingDirectory: directory.path });
}

function list(file: string, ...names: string[]): void {
  writeFileSync(join(directory.path, file), names.join('\n'));
}

const rows = ({ out }) => out.split('\n').map((line) => line.replace(/ +/g, ' '));

it('sends one command to each listed device, counts the outcomes, and sends nothing twice', async () => {
  await addDevices(node, 'a-1', 'a-2', 'a-3');
  list('a.txt', 'a-1', 'a-2');
  const first = await connectDevice(node, 'a-1');
  const sent = await polylog('send --from a.txt update --id fw-1 --subtopic ota --wait 0');
  expect(sent).toMatchObject({ exitCode: 5, err: '' });
  expect(sent.out).toContain('polylog devices receipts fw-1 --from a.txt --missing');
  expect(await take(first)).toMatchObject({ topic: 'commands/a-1/ota', payload: Buffer.from('update') });
  await call(node, 'backend', 'commands/fw-1?to=a-1&waitMs=20000');

  const waiting = await polylog('receipts fw-1 --from a.txt --missing');
  expect(waiting.exitCode).toBe(5);
  expect(rows(waiting)).toEqual([
    'Acknowledged: 1. Dropped: 0. Waiting: 1.',
    'DEVICE OUTCOME REASON',
    'a-2 waiting -',
    '',
  ]);

  const repeat = polylog('send --from a.txt update --id fw-1 --subtopic ota --wait 30s --output json');
  await take(await connectDevice(node, 'a-2'));
  expect((await repeat).exitCode).toBe(0);
  expect(JSON.parse((await repeat).out)).toEqual({
    id: 'fw-1',
    state: 'delivered',
    counts: { acknowledged: 2, sent: 0, refused: 0, dropped: 0, waiting: 0, notSent: 0 },
    missing: [],
    partial: false,
    duplicates: 2,
  });
  const stored = await Promise.all(
    ['a-1', 'a-2', 'a-3'].map((name) => storedIds(node, `commands/${name}/ota`)),
  );
  expect(stored).toEqual([['fw-1'], ['fw-1'], []]);
});

it('counts a device that was not sent the command, and one that dropped it, with exit code 4', async () => {
  await addDevices(node, 'b-1', 'b-2', 'b-3');
  const input = 'site;serial\r\nnorth;b-1\r\nsouth;b-2\r\n';
  expect(await polylog('send --from - update --id fw-2 --wait 0', { input })).toMatchObject({ exitCode: 5 });
  list('b.txt', 'b-3', 'b-2', 'b-1');
  await call(node, 'admin', 'mqtt/devices/b-1/messages:cancel', {});
  await call(node, 'backend', 'commands/fw-2?to=b-1&waitMs=20000');
  const result = await polylog('receipts fw-2 --from b.txt --missing');
  expect(result).toMatchObject({ exitCode: 4, err: '' });
  expect(rows(result)).toEqual([
    'Acknowledged: 0. Dropped: 1. Waiting: 1. Not sent: 1.',
    'DEVICE OUTCOME REASON',
    'b-1 dropped cancelled',
    'b-2 waiting -',
    'b-3 not sent -',
    '',
  ]);
  expect((await polylog('receipts fw-2')).err).toContain('Other devices may have the same ID');
  expect((await polylog('receipts fw-2 --to b-2')).err).toBe('');
});

it("warns that a group's command with the same ID is not counted", async () => {
  await addDevices(node, 'g-1');
  await send(node, '@all', { id: 'fw-all' });
  const { err } = await polylog('receipts fw-all --from -', { input: 'g-1' });
  expect(err).toContain('a command to @all has this ID too');
});

it.each([
  ['an unknown name', 'backend', 'pupm-1', 'no device is named "pupm-1" (did you mean "pump-1"?)'],
  ['a removed device', 'backend', 'pump-3', 'device "pump-3" was removed'],
  ['a device that the sender may not command', 'app', 'pump-2', 'commands/pump-2'],
])('refuses the whole list for %s', async (_, user, name, message) => {
  await addDevices(node, 'pump-1', 'pump-2', 'pump-3');
  await call(node, 'admin', 'device-logins:remove', { devices: [{ name: 'pump-3' }] });
  await allow(node, 'app', 'write', 'commands/pump-1/#');
  const { exitCode, err } = await polylog('send --from - update', { user, input: `pump-1\n${name}` });
  expect(exitCode).toBe(1);
  expect(err).toContain(message);
  expect(err).toContain('Nothing was sent.');
  expect(await storedIds(node, 'commands/pump-1')).toEqual([]);
});

it('sends to the other devices if the hub refuses the command for one', async () => {
  await addDevices(node, 'c-1', 'c-2');
  await send(node, 'c-1', { id: 'fw-3', payload: 'other' });
  const { exitCode, out, err } = await polylog('send --from - update --id fw-3 --wait 0', {
    input: 'c-1\nc-2',
  });
  expect(exitCode).toBe(1);
  expect(out).toContain('Waiting: 1. Not sent: 1.');
  expect(err).toMatch(/for 1 of 2 devices.*another payload/);
  expect(await storedIds(node, 'commands/c-2')).toEqual(['fw-3']);
});

it("slows down to the sender's quota", async () => {
  const names = Array.from({ length: 70 }, (_, index) => `d-${index}`);
  await addDevices(node, ...names);
  await allow(node, 'limited', 'write', 'commands/#');
  const result = await polylog('send --from - update --wait 0', { user: 'limited', input: names.join('\n') });
  expect(result).toMatchObject({ exitCode: 5, err: '', out: expect.stringContaining('Waiting: 70.\n') });
  expect(await storedIds(node, 'commands/d-69')).toHaveLength(1);
});

it.each([
  'send',
  'send e-1 update --from e.txt',
  'send e-1 --from e.txt',
  'send @all --from e.txt',
  'send --from -',
  'send e-1 update --column serial',
  'receipts fw-4 --to e-1 --from e.txt',
])('refuses "%s" as a usage error', async (command) => {
  await addDevices(node, 'e-1');
  list('e.txt', 'e-1');
  expect(await polylog(command, { input: 'e-1' })).toMatchObject({ exitCode: 2 });
  expect(await storedIds(node, 'commands/e-1')).toEqual([]);
});
