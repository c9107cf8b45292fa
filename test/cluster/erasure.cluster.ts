// Release 0.10.0 would serve the records of an unfinished erasure, and never finish it.

import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { hubConfigText, startArguments, temporaryDirectory } from '../helpers/hub-process.ts';
import { unpackFixture } from '../release/data-archive.ts';
import { releasedProgram } from '../release/released-program.ts';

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
