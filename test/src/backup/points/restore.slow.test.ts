// Choosing, verifying and restoring points, also from damaged targets and with wrong keys.
import { createHash } from 'node:crypto';
import fs from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { Progress } from '../../../../src/cli/terminal/progress.ts';
import { readBackupKey } from '../../../../src/config/backup.ts';
import { polylog } from '../../../helpers/volume-pool.ts';
import { configErrors, LISTENER } from '../../config/fixtures.ts';
import {
  BackedUpHub,
  backupToml,
  HOUR_MS,
  listPoints,
  MemoryTarget,
  newDirectory,
  restoredValues,
  run,
  spyOn,
  succeed,
  URL,
  writeKey,
} from './fixture.ts';

/** An empty point, and then one point per value, two hours apart. The last is an hour old. */
async function threePoints(settings = '') {
  const target = new MemoryTarget();
  const node = new BackedUpHub(backupToml(settings));
  node.clock.skewMs = -7 * HOUR_MS;
  await node.start();
  const ids: string[] = [];
  for (const value of ['first', 'second', 'third']) {
    node.clock.skip(2 * HOUR_MS);
    await node.append('plant', [value]);
    ids.push(await node.point());
  }
  await node.stopQuietly();
  return { target, ids };
}

const flipped = (bytes: Buffer, at: number) => Buffer.from(bytes).fill(bytes[at]! ^ 1, at, at + 1);

it('restores the newest point, or the one that a time or an ID selects', async () => {
  const { ids } = await threePoints();
  expect(await restoredValues('plant')).toEqual(['first', 'second', 'third']);
  expect(await restoredValues('plant', '--at -2h')).toEqual(['first', 'second']);
  expect(await restoredValues('plant', `--from ${ids[0]}`)).toEqual(['first']);
  const { createdAt } = (await listPoints()).at(-2);
  expect(await succeed(`restore ${URL} --verify-only --at ${createdAt}`)).toContain(`point ${ids[1]}`);
  for (const [flags, exitCode, message] of [
    ['--at -9h', 1, 'the oldest is from'],
    ['--at 2h', 2, 'a time such as -2h'],
    ['--at 2026-09-01T10:00', 2, 'ambiguous without a time zone'],
    ['--key-file none', 1, 'the key file /none does not exist'],
    ['--from nothing', 1, 'no restore point in "nothing"'],
  ]) {
    const result = await run(`restore ${URL} --verify-only ${flags}`);
    expect(result).toMatchObject({ exitCode, err: expect.stringContaining(message) });
  }
  const directory = newDirectory();
  expect((await run('restore . data', directory)).err).toContain(`write file://${directory}`);
});

it('lists, verifies and restores points in their order, although the clock has stepped back', async () => {
  new MemoryTarget();
  const node = await new BackedUpHub().start();
  node.clock.skewMs = -5 * HOUR_MS;
  await polylog(node.hub, 'clock accept');
  await node.api('POST /topics', { topic: 'plant' });
  const id = await node.point();
  await node.stopQuietly();
  const [first, last] = await listPoints();
  expect([last.id, last.createdAt < first.createdAt]).toEqual([id, true]);
  expect(await succeed(`backups verify ${URL}`)).toContain(`newest complete point is ${id},`);
  expect(await succeed(`restore ${URL} --verify-only`)).toContain(`(point ${id})`);
});

it('shows the progress of listing, verifying and restoring', async () => {
  await threePoints();
  const lines: string[] = [];
  spyOn(Progress.prototype, 'update').mockImplementation((render) => lines.push(render()));
  for (const command of [`backups list ${URL}`, `backups verify ${URL}`, `restore ${URL} data`])
    await succeed(command, newDirectory());
  for (const pattern of [/^read 4 of 4 points/, /^verified 3 of 4 points/, /^restored (.+) of \1$/])
    expect(lines).toContainEqual(expect.stringMatching(pattern));
});

it.for(['plain', 'encrypted'])('refuses any missing, truncated or altered %s object', async (kind) => {
  const key = kind === 'encrypted' ? writeKey() : undefined;
  const { target, ids } = await threePoints(key && `key_file = "${key}"`);
  const flag = key ? ` --key-file ${key}` : '';
  const directory = newDirectory();
  const damages = {
    missing: () => undefined,
    empty: () => Buffer.alloc(0),
    truncated: (bytes) => bytes.subarray(0, -1),
    'altered at its start': (bytes) => flipped(bytes, 3),
    'altered at its end': (bytes) => flipped(bytes, bytes.length - 1),
  };
  for (const name of [
    ...target.keys('packs/').filter((name) => !name.includes('/0000000001-')),
    target.keys('points/').at(-1)!,
  ]) {
    const intact = target.objects.get(name)!;
    const sequence = Number(name.split('/')[2]!.slice(0, 10));
    for (const [damage, change] of Object.entries(damages)) {
      const bytes = change(intact.bytes);
      // Without its manifest, a point does not exist.
      if (bytes === undefined && name.startsWith('points/')) continue;
      if (bytes === undefined) target.objects.delete(name);
      else target.objects.set(name, { ...intact, bytes });
      const newestComplete = ids[0]!.replace(/\d+$/, `${sequence - 1}`);
      const restore = await run(`restore ${URL} data${flag}`, directory);
      expect(restore.exitCode, `${name} is ${damage}`).toBe(1);
      expect(restore.err).toContain(`object ${name} is`);
      expect(restore.err).toContain(`restore it with --from ${newestComplete}\n`);
      expect(fs.readdirSync(directory, { recursive: true }).filter((path) => path !== 'data')).toEqual([]);
      const verify = await run(`backups verify ${URL}${flag}`);
      expect([verify.exitCode, verify.out]).toEqual([
        1,
        expect.stringContaining(`point is ${newestComplete},`),
      ]);
    }
    target.objects.set(name, intact);
  }
  await succeed(`restore ${URL} data${flag}`, directory);
});

describe('encryption', () => {
  it('hides records and names, and refuses a wrong or missing key', async () => {
    const key = writeKey();
    const { target } = await threePoints(`key_file = "${key}"`);
    const stored = Buffer.concat([...target.objects.values()].map(({ bytes }) => bytes));
    const zstdMagic = Buffer.from('28b52ffd', 'hex');
    for (const content of ['second', 'plant', zstdMagic]) expect(stored.includes(content)).toBe(false);
    for (const command of [`restore ${URL} data`, `backups verify ${URL}`, `backups list ${URL}`]) {
      for (const [flag, message] of [
        ['', 'is encrypted; give its key with --key-file'],
        [` --key-file ${writeKey('77'.repeat(32))}`, 'is encrypted with a different key'],
        [` --key-file ${writeKey('short')}`, 'must hold a 256-bit key'],
      ]) {
        const { exitCode, out, err } = await run(command + flag, newDirectory());
        expect([exitCode, out + err]).toEqual([1, expect.stringContaining(message)]);
        expect(out).not.toContain('complete');
      }
    }
    expect(await restoredValues('plant', `--key-file ${key}`)).toHaveLength(3);
  });

  it('refuses a manifest that was renamed with a correct hash, and an unencrypted one', async () => {
    const key = writeKey();
    const { target } = await threePoints(`key_file = "${key}"`);
    const [oldest, newest] = [target.keys('points/')[0]!, target.keys('points/').at(-1)!];
    const body = target.objects.get(oldest)!.bytes.subarray(0, -32);
    const replaceNewest = (bytes: Buffer) => {
      const hash = createHash('sha256').update(newest).update(bytes).digest();
      target.objects.set(newest, { bytes: Buffer.concat([bytes, hash]), modifiedMs: 0 });
      return run(`restore ${URL} --verify-only --key-file ${key}`);
    };
    expect((await replaceNewest(body)).err).toContain('fails authentication');
    expect((await replaceNewest(Buffer.from(body).fill(0, 4, 12))).err).toContain('is not encrypted');
    expect((await replaceNewest(Buffer.from(body).fill(9, 3, 4))).err).toContain(
      'upgrade to a newer release',
    );
  });

  const KEY = Buffer.from('fbff'.repeat(16), 'hex');
  const HEX = KEY.toString('hex');
  it.for([
    ['hex with a line feed', `${HEX}\n`],
    ['upper case and CRLF', `${HEX.toUpperCase()}\r\n`],
    ['a byte order mark', `\ufeff${HEX}`],
    ["PowerShell's UTF-16", Buffer.from(`\ufeff${HEX}\r\n`, 'utf16le')],
    ['the lines of xxd -p', `${HEX.slice(0, 60)}\n${HEX.slice(60)}\n`],
    ['Base64', `${KEY.toString('base64')}\n`],
    ['URL-safe Base64', KEY.toString('base64url')],
  ])('reads a key file with %s', ([, content]) => {
    expect(readBackupKey(writeKey(content))).toEqual(KEY);
  });

  it.for([
    ['nothing', ''],
    ['a password', 'this sentence has as many letters as a key in Base64x'],
    ['a 128-bit key', HEX.slice(32)],
    ['43 hex digits', HEX.slice(0, 43)],
    ['two keys', `${HEX}\n${HEX}\n`],
  ])('refuses a key file with %s', ([, content]) => {
    expect(() => readBackupKey(writeKey(content))).toThrow('openssl rand -hex 32');
  });

  it('says to save a key file in unmarked UTF-16 as UTF-8', () => {
    expect(() => readBackupKey(writeKey(Buffer.from(HEX, 'utf16le')))).toThrow('save the file as UTF-8');
  });
});

it.for([
  ['url = "/mnt/nas"', 'must be file:///DIRECTORY'],
  ['url = "file://mnt/nas"', 'must be file:///DIRECTORY'],
  ['url = "file:///nas"\nkeep = "1m"\ninterval = "1h"', 'shorter than backup.interval'],
  ['url = "file:///nas"\nregion = "x"', 'applies only to an s3:// URL'],
  ['url = "s3://bucket"\nregion = "x"', 'needs explicit keys'],
])('refuses the section %j', ([section, message]) => {
  expect(configErrors(`${LISTENER}[backup]\n${section}\n`).join()).toContain(message);
});

it('restores the stored fixture of format 1', async () => {
  const fixture = join(import.meta.dirname, '../../../fixtures/restore-points-1');
  for (const [name, flag] of [
    ['plain', ''],
    ['encrypted', ` --key-file ${fixture}/key`],
  ]) {
    const directory = newDirectory();
    await succeed(`restore file://${fixture}/${name} data${flag}`, directory);
    const restored = await new BackedUpHub('', directory).start();
    expect(await restored.values('readings')).toEqual(['one', 'two', 'three']);
    await restored.stop();
  }
});
