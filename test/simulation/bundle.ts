// Bundles the simulation, optionally without one safety rule. The sources on disk are never changed.
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { compileFunction } from 'node:vm';
import { build } from 'esbuild';
import type { runHistory } from './history.ts';
import type { SafetyRule } from './rules.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));

/** An unhandled rejection fails the history even if the caller catches the error, or logs it as an expected event. */
const REPORT_FAILED_ASSERTIONS = [
  'storage/base/assert.ts',
  'if (!condition) throw',
  "if (!condition) void Promise.reject(new Error('assertion failed: ' + invariant)); if (!condition) throw",
] as const;

/** Returns the edited sources by path. Throws if an edit no longer matches the code. */
export function applyEdits(edits: SafetyRule['edits']): Map<string, string> {
  const sources = new Map<string, string>();
  for (const [file, text, replacement] of edits) {
    const filePath = path.join(ROOT, file);
    const pattern = new RegExp(text.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&').replace(/\s+/g, '\\s+'));
    const parts = (sources.get(filePath) ?? readFileSync(filePath, 'utf8')).split(pattern);
    if (parts.length !== 2)
      throw new Error(
        `${file} contains "${text}" ${parts.length - 1} times; update test/simulation/rules.ts`,
      );
    sources.set(filePath, parts.join(replacement));
  }
  return sources;
}

export async function loadSimulation(edits: SafetyRule['edits'] = []): Promise<typeof runHistory> {
  const sources = applyEdits([REPORT_FAILED_ASSERTIONS, ...edits]);
  const { outputFiles } = await build({
    entryPoints: [path.join(ROOT, 'test/simulation/history.ts')],
    bundle: true,
    write: false,
    platform: 'node',
    format: 'cjs',
    target: 'node26',
    packages: 'external',
    // An ES module's default export does not survive require().
    alias: { 'p-map': fileURLToPath(import.meta.resolve('p-map')) },
    supported: { 'dynamic-import': false },
    define: { 'import.meta.url': JSON.stringify(import.meta.url), 'import.meta.dirname': 'undefined' },
    plugins: [
      {
        name: 'remove-rule',
        setup(bundler) {
          for (const [file, contents] of sources)
            bundler.onLoad({ filter: new RegExp(path.basename(file)) }, (loaded) =>
              loaded.path === file ? { contents, loader: 'ts' } : undefined,
            );
        },
      },
    ],
  });
  const module = { exports: {} as { runHistory: typeof runHistory } };
  compileFunction(`'use strict';${outputFiles[0]!.text}`, ['module', 'require'], { filename: 'simulation' })(
    module,
    createRequire(import.meta.url),
  );
  return module.exports.runHistory;
}
