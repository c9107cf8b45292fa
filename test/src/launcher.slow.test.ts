// The executable's check of Node's version, and its compile cache.
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, inject, it } from 'vitest';
import { Child } from '../helpers/child.ts';
import { hubConfigText, OWN_PROGRAM, startArguments, temporaryDirectory } from '../helpers/hub-process.ts';
import { freePort } from '../helpers/ports.ts';
import { openHub, runCommand } from './cli/run-command.ts';

const repository = join(import.meta.dirname, '..', '..');
const manifest = JSON.parse(readFileSync(join(repository, 'package.json'), 'utf8'));
let directory: ReturnType<typeof temporaryDirectory>;
let home: string;

beforeEach(() => {
  expect(inject('buildError')).toBe('');
  directory = temporaryDirectory();
  home = join(directory.path, 'home');
  mkdirSync(home, { mode: 0o700 });
});
afterEach(() => directory.remove());

function posingAs(version: string): string {
  const preload = join(directory.path, 'version.cjs');
  writeFileSync(preload, `Object.defineProperty(process.versions, 'node', { value: '${version}' });`);
  return preload;
}

it.each(['20.19.0', '24.24.0', '26.14.9'])(
  'refuses Node %s in one sentence, before it creates any data',
  async (version) => {
    const config = join(directory.path, 'polylog.toml');
    writeFileSync(config, hubConfigText(join(directory.path, 'data')));
    const args = ['--require', posingAs(version), ...startArguments(OWN_PROGRAM, config)];
    const { code, stdout, stderr } = await new Child(process.execPath, args).finished;
    expect([code, `${stdout}`, existsSync(join(directory.path, 'data'))]).toEqual([1, '', false]);
    expect(`${stderr}`).toMatch(
      new RegExp(`^Polylog needs Node 26.15 or later, but this is Node ${version};.*\n$`),
    );
  },
);

it.each([manifest.engines.node.replace('>=', ''), '27.0.0'])('runs on Node %s', async (version) => {
  const args = ['--require', posingAs(version), OWN_PROGRAM, '--version'];
  expect((await new Child(process.execPath, args).finished).code).toBe(0);
});

it.each(['start', 'test'])('checks the version before `npm %s`', async (script) => {
  const environment = { NODE_OPTIONS: `--require ${posingAs('24.24.0')}` };
  const child = new Child('npm', ['--silent', script], { workingDirectory: repository, environment });
  expect((await child.finished).code).toBe(1);
  expect(child.output).toMatch(/^Polylog needs Node 26.15 or later.*\n$/);
});

async function cachedFiles(homeDirectory = home): Promise<string[]> {
  const environment = { HOME: homeDirectory, XDG_CACHE_HOME: '' };
  const { code, stderr } = await new Child(process.execPath, [OWN_PROGRAM, '--version'], { environment })
    .finished;
  expect([code, `${stderr}`]).toEqual([0, '']);
  return readdirSync(home, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ name }) => name);
}

it('caches compiled code for its user alone', async () => {
  expect(await cachedFiles()).not.toEqual([]);
  expect(statSync(join(home, '.cache/polylog')).mode & 0o777).toBe(0o700);
});

it.each(['.cache', '.cache/polylog'])('uses no cache if others can write to %s', async (path) => {
  mkdirSync(join(home, path), { recursive: true });
  chmodSync(join(home, path), 0o777);
  expect(await cachedFiles()).toEqual([]);
});

it.runIf(process.getuid?.() === 0)("leaves another user's home alone (needs root)", async () => {
  chownSync(home, 65_534, 65_534);
  await cachedFiles();
  expect(readdirSync(home)).toEqual([]);
});

it('does not create a missing home directory', async () => {
  await cachedFiles(join(home, 'missing'));
  expect(readdirSync(home)).toEqual([]);
});

it.each([
  ['as the first command', '', false],
  ['with the caches in a directory of it', 'caches', false],
  ['after another command', '', true],
])('restores into an empty home directory %s', async (_title, caches, hasRun) => {
  const archive = join(directory.path, 'hub.tar');
  const hub = await openHub();
  expect(await runCommand(hub, `backup ${archive}`).finally(() => hub.close())).toMatchObject({
    exitCode: 0,
  });
  if (hasRun) await cachedFiles();
  const environment = { HOME: home, XDG_CACHE_HOME: caches && join(home, caches) };
  const restore = () =>
    new Child(process.execPath, [OWN_PROGRAM, 'restore', archive, home], { environment }).finished;
  expect((await restore()).code).toBe(0);
  expect(`${(await restore()).stderr}`).toContain('not empty');
});

it('accepts an empty home directory for an import, but not one with the caches of other programs', async () => {
  const environment = { HOME: home, XDG_CACHE_HOME: '' };
  const source = `127.0.0.1:${await freePort()}`;
  const importInto = async () =>
    `${(await new Child(process.execPath, [OWN_PROGRAM, 'import', 'kafka', source, home], { environment }).finished).stderr}`;
  await cachedFiles();
  expect(await importInto()).toContain(source);
  mkdirSync(join(home, '.cache/other'));
  expect(await importInto()).toContain('not empty');
});
