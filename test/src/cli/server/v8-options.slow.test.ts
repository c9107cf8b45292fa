import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { hubConfigText, startConfiguredHub, temporaryDirectory } from '../../../helpers/hub-process.ts';
import { until } from '../../../helpers/wait.ts';

const optionsIn = (log: string) => [...log.matchAll(/^option (\S+)$/gm)].map(([, option]) => option);

it('sets only documented V8 options, and changes none that it need not', async () => {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  const config = join(path, 'polylog.toml');
  writeFileSync(config, hubConfigText(join(path, 'data')));
  const preload = ['--require', join(import.meta.dirname, 'record-v8-options.cjs')];
  const hub = await startConfiguredHub(path, config, preload);
  onTestFinished(hub.kill);
  process.kill(hub.pid, 'SIGUSR2');
  await until('the collections have run', () => /^collected$/m.test(hub.log()));

  const rows = readFileSync('docs/internals/node-internals.md', 'utf8').match(/^\| `--.*/gm)!;
  const nameOf = (option: string) => /--(?:no-)?([\w-]+)/.exec(option)![1];
  const rowOf = (option: string) => rows.find((row) => nameOf(row) === nameOf(option));
  const all = optionsIn(hub.log());
  const later = optionsIn(hub.log().split(/^collecting$/m)[1]);
  expect(all.filter((option) => rowOf(option) === undefined)).toEqual([]);
  expect(later.filter((option) => rowOf(option)!.endsWith('| No |'))).toEqual([]);
  expect(later.filter((option) => option === '--heap-growing-percent=35')).toHaveLength(1);
  expect(hub.log()).not.toMatch(/unrecognized flag|illegal value/);
}, 60_000);
