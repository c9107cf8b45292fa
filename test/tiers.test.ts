// No test may silently stop running because of its file's name or folder.
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, matchesGlob } from 'node:path/posix';
import { expect, it } from 'vitest';
import { selectTiers, TIERS } from './tiers.ts';

const sources = readdirSync('test', { recursive: true })
  .filter((file) => /\.[cm]?[jt]sx?$/.test(file))
  .map((file) => [join('test', file), readFileSync(join('test', file), 'utf8')]);

function tiersOf(file) {
  const matches = (patterns = []) => patterns.some((pattern) => matchesGlob(file, pattern));
  return Object.keys(TIERS).filter((tier) => matches(TIERS[tier].include) && !matches(TIERS[tier].exclude));
}

it('gives every file of tests exactly one tier, unless another file imports it', () => {
  const imported = new Set(
    sources.flatMap(([file, text]) =>
      [...text.matchAll(/(?:from |import\(?) ?'(\.[^']+)'/g)].map(([, name]) => join(dirname(file), name)),
    ),
  );
  const tests = sources
    .filter(([file, text]) => file.includes('.test.') || /^\s*(it|test|describe)(\.\w+)*\(/m.test(text))
    .map(([file]) => file)
    .filter((file) => !imported.has(file));
  expect(tests).toContain('test/limits/http.limits.ts');
  expect(tests.filter((file) => tiersOf(file).length !== 1)).toEqual([]);
});

it('isolates the files that measure their own process', () => {
  const measures = /process\.(memoryUsage|getActiveResourcesInfo)\(|\bcreateHook\(|String\('--expose-gc/;
  const shared = sources.filter(
    ([file, text]) =>
      measures.test(text) && tiersOf(file).some((tier) => ['quick', 'slow', 'long'].includes(tier)),
  );
  expect(shared.map(([file]) => file)).toEqual([]);
});

it('has no test whose random choices cannot be repeated', () => {
  expect(sources.filter(([, text]) => /Math\.random/.test(text)).map(([file]) => file)).toEqual([]);
});

it('has a README that lists every variable that sets a number of runs', () => {
  const rows = readFileSync('test/README.md', 'utf8')
    .match(/^\| `POLYLOG_.*? \|/gm)
    .join();
  const used = sources.flatMap(([, text]) => text.match(/\bPOLYLOG_[A-Z_]+_(?:RUNS|ROUNDS|KILLS)\b/g) ?? []);
  expect(used.filter((name) => !rows.includes(name))).toEqual([]);
});

it.each(['test/a.slwo.test.ts', 'test/src/a.cluster.ts', 'test/a.spec.ts'])('gives %s no tier', (file) => {
  expect(tiersOf(file)).toEqual([]);
});

it.each([
  [[], [], []],
  [[], ['test/cluster', 'cluster', 'test/limits/', 'open.browser'], []],
  [['*'], ['eras'], ['cluster', 'limits', 'browser', 'habits', 'comparison', 'controllers']],
  [['habits'], ['slow-links'], ['habits']],
  [[], ['test/cluster/upgrade.cluster.ts', 'open.browser.ts:12'], ['cluster', 'browser']],
])('adds to the projects %j and the filters %j only the long suites %j', (projects, filters, suites) => {
  expect(selectTiers(projects, filters)).toEqual(['quick', 'slow', 'isolated', 'long', ...suites]);
});
