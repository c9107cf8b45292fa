// Type-checks the manual's JavaScript and TypeScript examples as a strict application that has installed the package.
import { spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { expect, inject, it, onTestFinished } from 'vitest';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { MANUAL_PAGES } from './pages.ts';

const root = join(import.meta.dirname, '../..');

it('the examples compile with strict TypeScript', { timeout: 120_000 }, () => {
  expect(inject('buildError')).toBe('');
  const project = temporaryDirectory();
  onTestFinished(project.remove);
  const modules = join(project.path, 'node_modules');
  mkdirSync(modules);
  symlinkSync(root, join(modules, 'polylog'));
  for (const name of ['@types', 'aedes', 'kafkajs', 'mqtt'])
    symlinkSync(join(root, 'node_modules', name), join(modules, name));

  const files = ['README.md', ...MANUAL_PAGES].flatMap((page) => {
    const examples = [...readFileSync(join(root, page), 'utf8').matchAll(/^```[jt]s\n([\s\S]*?)^```$/gm)];
    return examples.map(([, code], index) => {
      const file = `${basename(page, '.md')}-${index + 1}.mts`;
      writeFileSync(join(project.path, file), code!);
      return file;
    });
  });
  expect(files).toContain('embedding-1.mts');
  const compilerOptions = {
    strict: true,
    noEmit: true,
    skipLibCheck: true,
    module: 'nodenext',
    target: 'es2022',
    lib: ['es2023', 'esnext.disposable'],
    types: ['node'],
  };
  writeFileSync(join(project.path, 'tsconfig.json'), JSON.stringify({ compilerOptions, files }));
  const compiler = join(root, 'node_modules/typescript/bin/tsc');
  const { status, stdout } = spawnSync(process.execPath, [compiler, '--pretty', 'false'], {
    cwd: project.path,
    encoding: 'utf8',
  });
  expect([stdout, status]).toEqual(['', 0]);
});
