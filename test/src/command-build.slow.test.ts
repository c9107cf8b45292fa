// Runs esbuild.config.mjs on a tiny program and an empty dashboard.
import {
  copyFileSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { SourceMap } from 'node:module';
import path from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { run } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';

const repository = path.join(import.meta.dirname, '..', '..');
const directory = temporaryDirectory();
const root = directory.path;
const command = path.join(root, 'dist', 'command', 'command.cjs');
const executable = path.join(root, 'dist', 'command', 'main.cjs');

async function build(output: string): Promise<void> {
  const modules = {
    'main.js': `import('./lazy.js').then(({ print }) => print());`,
    'lazy.js': `import { OUTPUT as text } from './index.js';\nexport function print() { process.stdout.write(text); }`,
    'index.js': `export { TEXT as OUTPUT } from './text.js';`,
    'text.js': `export const TEXT = '${output}';`,
  };
  for (const [name, source] of Object.entries(modules))
    writeFileSync(path.join(root, 'dist', 'src', name), source);
  await run(process.execPath, ['esbuild.config.mjs'], { workingDirectory: root });
}

beforeAll(async () => {
  copyFileSync(path.join(repository, 'esbuild.config.mjs'), path.join(root, 'esbuild.config.mjs'));
  symlinkSync(path.join(repository, 'node_modules'), path.join(root, 'node_modules'));
  mkdirSync(path.join(root, 'dist', 'src'), { recursive: true });
  mkdirSync(path.join(root, 'src', 'dashboard', 'styles'), { recursive: true });
  for (const file of ['src/launcher.cjs', 'src/check-node.cjs'])
    copyFileSync(path.join(repository, file), path.join(root, file));
  for (const folder of ['protocols', 'storage']) mkdirSync(path.join(root, folder));
  for (const file of ['main.tsx', 'styles/app.css', 'index.html', 'icon.svg'])
    writeFileSync(path.join(root, 'src', 'dashboard', file), '');
  await build('first');
});
afterAll(() => directory.remove());

it('produces the executable, one bundle and its source map', async () => {
  expect(readdirSync(path.dirname(command))).toEqual(['command.cjs', 'command.cjs.map', 'main.cjs']);
  expect(`${await run(executable, [])}`).toBe('first');
});

it('declares the constants of a lazily loaded module where it initializes them', () => {
  expect(readFileSync(command, 'utf8')).toMatch(/(var|const)\sTEXT=/);
});

it('destructures the first import of a module too', () => {
  expect(readFileSync(command, 'utf8')).toMatch(/\{\s*OUTPUT:\s*text\s*\}\s*=/);
});

it('replaces the command only when its content changes', async () => {
  const { ino } = statSync(command);
  await build('first');
  expect(statSync(command).ino).toBe(ino);
  await build('second');
  expect(`${await run(executable, [])}`).toBe('second');
});

it('refuses a character that would double the size of the script in memory', async () => {
  await build('＠');
  await expect(build("' + /＠/.exec(process.title) + '")).rejects.toThrow('contains "＠"');
});

it('maps a position in the real command to its TypeScript file and line', () => {
  const built = path.join(repository, 'dist', 'command', 'command.cjs');
  const source = path.join(repository, 'src', 'main.ts');
  const locate = (file) => {
    const lines = readFileSync(file, 'utf8')
      .split(/(?<=function\s)failUnfinished/)[0]
      .split('\n');
    return [lines.length - 1, lines.at(-1).length];
  };
  const entry = new SourceMap(JSON.parse(readFileSync(`${built}.map`, 'utf8'))).findEntry(...locate(built));
  expect(path.resolve(path.dirname(built), entry.originalSource)).toBe(source);
  expect(entry.originalLine).toBe(locate(source)[0]);
});
