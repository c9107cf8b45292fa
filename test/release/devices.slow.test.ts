// Opens the device logins and prepared sessions that version 0.8.0 wrote; see fixtures/make-devices.ts.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { startSecureHub } from '../helpers/secure-hub.ts';
import { unpackFixture } from './data-archive.ts';
import { connectAs, DEVICES_CONFIG, PASSWORDS_FILE, type Passwords } from './device-data.ts';

const BAD_LOGIN = 'Bad username or password';

/** @param ageMs the age of the fixture on the hub's clock */
async function openFixture(ageMs = 0) {
  const directory = temporaryDirectory();
  onTestFinished(directory.remove);
  const { writtenAtMs } = unpackFixture('devices', 'clean-stop', directory.path);
  const passwords: Passwords = JSON.parse(readFileSync(join(directory.path, PASSWORDS_FILE), 'utf8'));
  const now = Date.now;
  const shiftMs = writtenAtMs + ageMs - now();
  const clock = vi.spyOn(Date, 'now').mockImplementation(() => now() + shiftMs);
  onTestFinished(() => clock.mockRestore());
  const { hub, logged, port, stop } = await startSecureHub(DEVICES_CONFIG, { directory: directory.path });
  onTestFinished(async () => {
    await stop();
    expect(logged.filter((line) => line.startsWith('error'))).toEqual([]);
  });

  async function connect(name: string, password: 'old' | 'new' = 'new') {
    const client = await connectAs(port('mqtt'), name, passwords[name]!.at(password === 'old' ? 0 : -1)!);
    onTestFinished(() => void client.end(true));
    return client;
  }
  return { logins: hub.users.deviceLogins!, connect };
}

it('keeps the state and the kind of password hash of each device', async () => {
  const { logins } = await openFixture();
  const time = expect.any(Number);
  expect(logins.list().sort((a, b) => a.name.localeCompare(b.name))).toMatchObject([
    { name: 'changing', state: 'changing', passwordHash: 'sha-512', oldPasswordUntilMs: null },
    { name: 'expiring', state: 'changing', passwordHash: 'sha-512', oldPasswordUntilMs: time },
    { name: 'marked', state: 'active', passwordHash: 'scram' },
    { name: 'removed', state: 'removed', passwordHash: null, removedAtMs: time },
    { name: 'unused', state: 'active', passwordHash: 'sha-512', addedAtMs: time },
    { name: 'visited', state: 'active', passwordHash: 'sha-512', addedAtMs: time },
  ]);
});

it('applies the device rules only to marked users, and locks out a removed device', async () => {
  const { connect } = await openFixture();
  const subscribe = async (name: string) => (await connect(name)).subscribeAsync(`commands/${name}`);
  await subscribe('marked');
  await expect(subscribe('unmarked')).rejects.toThrow('Subscribe error');
  await expect(connect('removed')).rejects.toThrow(BAD_LOGIN);
});

it.each(['changing', 'expiring'])(
  'accepts the old password of %s until the new one is used',
  async (name) => {
    const { connect } = await openFixture();
    await connect(name, 'old');
    await connect(name, 'new');
    await expect(connect(name, 'old')).rejects.toThrow(BAD_LOGIN);
  },
);

it('ends an old password at its deadline', async () => {
  const { connect } = await openFixture(2 * 3_600_000);
  await expect(connect('expiring', 'old')).rejects.toThrow(BAD_LOGIN);
  await connect('expiring', 'new');
  await connect('changing', 'old');
});

it.each([
  { name: 'unused', sessionPresent: false },
  { name: 'visited', sessionPresent: true },
])('delivers the waiting commands when $name subscribes', async ({ name, sessionPresent }) => {
  const { connect } = await openFixture();
  const client = await connect(name);
  expect(client.sessionPresent).toBe(sessionPresent);
  // An ordinary stored subscription would deliver at its own QoS of 1.
  await client.subscribeAsync([`commands/${name}/#`, 'commands/@all/#'], { qos: 0 });
  for (const text of ['broadcast', 'own'])
    expect(await client.messages.next()).toMatchObject({ payload: Buffer.from(text), qos: 0 });
});
