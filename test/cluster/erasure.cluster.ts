// Release 0.10.0 would serve the records of an unfinished erasure, and never finish it. It would also ignore customers.

import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { hubConfigText, startArguments, temporaryDirectory } from '../helpers/hub-process.ts';
import { unpackFixture } from '../release/data-archive.ts';
import { releasedProgram } from '../release/released-program.ts';
import { MODES, openFleet } from '../src/customers/fixture.ts';

const VERSION_0_10_0 = '9824508f';

test('release 0.10.0 refuses a data directory with an erasure', { timeout: 600_000 }, async () => {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  unpackFixture('erasure', 'pending', join(path, 'data'));
  const config = join(path, 'polylog.toml');
  writeFileSync(config, hubConfigText(join(path, 'data')));
  const command = startArguments(await releasedProgram(VERSION_0_10_0), config);
  const { status, stdout, stderr } = spawnSync(process.execPath, command, {
    encoding: 'utf8',
    timeout: 60_000,
  });
  expect(status).toBeGreaterThan(0);
  expect(stdout + stderr).toMatch(/needs the feature \\?"erasure\\?", which this release does not support/);
});

const CHANGES = ['devices assign a-1 --customer acme', 'devices erase a-1 --yes'];

test.for(MODES.flatMap((mode) => CHANGES.map((change) => [change, mode] as const)))(
  'release 0.10.0 restores backups until "%s", and then refuses them (%s)',
  { timeout: 600_000 },
  async ([change, mode]) => {
    const released = await releasedProgram(VERSION_0_10_0);
    const { path, remove } = temporaryDirectory();
    onTestFinished(remove);
    mkdirSync(join(path, 'nas'));
    const target = `file://${path}/nas`;
    const fleet = await openFleet(mode, { toml: `[backup]\nurl = "${target}"\ninterval = "1h"\n` });
    await fleet.add(['a-1']);
    const succeed = async (command: string) => {
      const { exitCode, err } = await fleet.polylog(command);
      expect(exitCode, err).toBe(0);
    };
    async function backUpAndRestore(name: string) {
      const archive = join(path, `${name}.tar`);
      await succeed(`backup ${archive}`);
      await succeed('backups now');
      return [archive, target].map((source, index) => {
        const directory = join(path, `${name}-${index}`);
        const { status, stderr } = spawnSync(process.execPath, [released, 'restore', source, directory], {
          encoding: 'utf8',
        });
        return { status, stderr, isRestored: existsSync(join(directory, 'node.json')) };
      });
    }

    const restored = { status: 0, isRestored: true };
    expect(await backUpAndRestore('before')).toMatchObject([restored, restored]);
    await succeed(change);
    const refused = {
      status: 1,
      stderr: expect.stringMatching(/has format version \d.*upgrade to a newer release/),
      isRestored: false,
    };
    expect(await backUpAndRestore('after')).toEqual([refused, refused]);
  },
);
