// Opens the data directory and the backup of a secured node that a release wrote.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, inject, onTestFinished, test } from 'vitest';
import { run } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { unpackFixture } from './data-archive.ts';
import { checkSecuredData } from './secured-data.ts';
import { CURRENT_PROGRAM, startSecuredNode } from './secured-deployments.ts';

test.each([
  ['a killed node with records in its journal', 'secured'],
  ['a backup', 'backup'],
])('release a0536218: %s keeps its users, rules, quotas, records and sessions', async (_title, fixture) => {
  expect(inject('buildError')).toBe('');
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  unpackFixture('a0536218', fixture, path);
  if (fixture === 'backup')
    await run(process.execPath, [CURRENT_PROGRAM, 'restore', join(path, 'hub.tar'), join(path, 'data')]);
  const node = await startSecuredNode(CURRENT_PROGRAM, path);
  await checkSecuredData(node.addresses, readFileSync(join(path, 'token'), 'utf8')).finally(node.kill);
});
