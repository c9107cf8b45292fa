import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { Child } from '../../../helpers/child.ts';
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

it('sets only the options that a later version of V8 lists', async () => {
  const script = `
    Object.defineProperty(process.versions, 'v8', { value: '99.0.0' });
    const { setV8Option } = await import('./src/cli/server/v8-options.ts');
    for (const option of ['--no-such-option', '--heap-growing=1', '--heap-growing-percent=35', '--no-maglev'])
      setV8Option(option);`;
  const preload = join(import.meta.dirname, 'record-v8-options.cjs');
  const args = ['--require', preload, '--input-type=module', '--eval', script];
  const { stderr } = await new Child(process.execPath, args).finished;
  expect(`${stderr}`).toBe('option --heap-growing-percent=35\noption --no-maglev\n');
});
